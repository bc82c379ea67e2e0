"""`encamp backup-target test|take-over`. The group's other commands are those of every plain resource."""

from daemon.api.backups import BACKUP_TARGETS, TARGET_TAKE_OVER, TARGET_TEST
from daemon.cli import resources
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command


@command("test", example="encamp backup-target test offsite")
@resources.name_argument(BACKUP_TARGETS)
@with_session
def test(session: Session, name: str) -> None:
    """Let the leader write to a backup target with its credentials, as `backup-target apply` does."""
    session.call(TARGET_TEST, name=name, timeout_s=resources.TEST_S)
    session.console.line(f'The leader can write to backup target "{name}".')


@command("take-over", example="encamp backup-target take-over offsite")
@resources.name_argument(BACKUP_TARGETS)
@with_session
def take_over(session: Session, name: str) -> None:
    """Declare that the other clusters which have written to a target are gone.

    Restores then need no -cluster. If this cluster was recovered from another's state, its `keep` rules also remove
    that cluster's old snapshots. Never run it on a copy of a cluster that is still in use.
    """
    session.call(TARGET_TAKE_OVER, name=name)
    session.console.line(f'This cluster has taken over backup target "{name}".')
