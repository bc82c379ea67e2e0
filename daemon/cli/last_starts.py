"""For `volume backups`: asks which snapshots have started in rehearsals."""

from collections.abc import Sequence

from daemon.api.rehearsals import REHEARSAL_LIST
from daemon.cli.session import Session
from daemon.cli.text import Report
from daemon.cli.views.rehearsals import last_starts
from daemon.model.backup import BackupRepository
from daemon.model.errors import Unavailable


def rehearsed_starts(session: Session, repositories: Sequence[BackupRepository], now_ns: int) -> Report:
    """Older servers have no rehearsals."""
    try:
        jobs = session.call(REHEARSAL_LIST).jobs
    except Unavailable as error:
        if not error.details.get("too_old"):
            raise
        return []
    return last_starts(jobs, repositories, now_ns)
