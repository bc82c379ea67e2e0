"""Version 0.5 has created a volume for each service of a project with backups. Those without data stay out of sight."""

from collections.abc import Iterable

from daemon.api.volumes import VOLUME_SUMMARIES
from daemon.cli.session import Session
from daemon.model.errors import InvalidInput, PermissionDenied
from daemon.model.volume import ANONYMOUS_SUFFIX


def vacant_ids(session: Session, names: Iterable[str], namespace: str) -> set[str]:
    """The servers are asked only if one of these names could belong to such a volume."""
    if not any(name.endswith(ANONYMOUS_SUFFIX) for name in names):
        return set()
    try:
        pages = list(session.pages(VOLUME_SUMMARIES, namespace=namespace))
    except InvalidInput, PermissionDenied:
        # older servers, or a token that may only list backups
        return set()
    return {summary.volume.id for page in pages for summary in page.summaries if summary.is_vacant}
