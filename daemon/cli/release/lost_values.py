"""The user's consent to a release that would remove or empty a value, or bring a doubtful one."""

from daemon.cli.framework import option, option_group
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import clean
from daemon.model.errors import Conflict
from daemon.model.job import Job
from daemon.model.releases.wishes import with_meant, with_unset

value_options = option_group(
    option("-unset", multiple=True, metavar="NAME", help="Let this stored value go. Can be repeated."),
    option("-mine", multiple=True, metavar="NAME", help="Release your own value. Can be repeated."),
)


def with_consent(console: Console, job: Job, refusal: Conflict, *, may_ask: bool) -> Job:
    """The job that the servers accept. Raises the refusal if it is about something else, or nobody can be asked."""
    if refusal.details.get("reason") != "lost_values" or not may_ask:
        raise refusal
    console.warn(clean(refusal.details["harm"]))
    confirm()
    return with_unset(with_meant(job, refusal.details["doubtful"]), refusal.details["names"])
