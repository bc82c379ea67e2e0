"""The step of admission that keeps a Compose project in its edition."""

from daemon.model.editions import RELEASES_EDITION, edition_of
from daemon.model.errors import InvalidInput
from daemon.server.submission import Submission


def require_edition(submission: Submission) -> None:
    """An older command takes an edition that it does not know for the first one. Raises: InvalidInput."""
    current = submission.current
    if current is None or submission.enclosure.lowers_edition:
        return
    stored = edition_of(current)
    submitted = edition_of(submission.job)
    if stored < RELEASES_EDITION or submitted >= stored:
        return
    raise InvalidInput(
        f'the job "{current.id}" is a Compose project of edition {stored}, and this version would have edition '
        f"{submitted}; upgrade the command `encamp`, and run the Compose file again. To leave edition {stored}, set "
        f"`x-encamp: {{edition: {RELEASES_EDITION - 1}}}` in that file, and run it with the upgraded command",
        edition=stored,
    )
