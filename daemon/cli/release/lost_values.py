"""The user's consent to a release that would remove or empty a value, or replace a colleague's."""

from collections.abc import Iterable

from msgspec.structs import replace

from daemon.cli.framework import option
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import clean
from daemon.model.errors import Conflict
from daemon.model.job import Job
from daemon.model.releases.enclosure import Enclosure

unset_option = option(
    "-unset", multiple=True, metavar="NAME", help="Let the stored value of this variable go. Can be repeated."
)


def unset_in(job: Job) -> tuple[str, ...]:
    return (job.enclosure or Enclosure()).unset or ()


def with_unset(job: Job, names: Iterable[str]) -> Job:
    unset = tuple(sorted({*unset_in(job), *names}))
    return replace(job, enclosure=replace(job.enclosure or Enclosure(), unset=unset)) if unset else job


def with_consent(console: Console, job: Job, refusal: Conflict, *, may_ask: bool) -> Job:
    """The job that the servers accept. Raises the refusal if it is about something else, or nobody can be asked."""
    if refusal.details.get("reason") != "lost_values" or not may_ask:
        raise refusal
    console.warn(clean(refusal.details["harm"]))
    confirm()
    return with_unset(job, refusal.details["names"])
