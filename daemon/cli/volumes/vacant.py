"""Version 0.5 has created a volume for each service of a project with backups. Those without data stay out of sight."""

from collections.abc import Iterable

from daemon.api.volumes import VOLUME_SUMMARIES
from daemon.cli.connection.session import Session
from daemon.model.errors import PermissionDenied
from daemon.model.storage.volume import VolumeKind


def vacant_ids(session: Session, names: Iterable[str], namespace: str) -> set[str]:
    """The servers are asked only if one of these names could belong to such a volume."""
    if not any(VolumeKind.of_name(name) is VolumeKind.ANONYMOUS for name in names):
        return set()
    try:
        pages = list(session.pages(VOLUME_SUMMARIES, namespace=namespace))
    except PermissionDenied:
        # a token that may only list backups
        return set()
    return {summary.volume.id for page in pages for summary in page.summaries if summary.is_vacant}
