"""`encamp job restart`: restarts the allocations of a job in batches."""

import math
import time
from dataclasses import dataclass

import click
from msgspec.structs import replace

from daemon.api.restarts import JOB_RESTART, JobRestartRequest, JobRestartResponse
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.following.follow import Follower
from daemon.cli.following.watch import Line
from daemon.cli.framework import command, option, verbose_option
from daemon.cli.lookup import complete, targets
from daemon.cli.terminal.text import clean, many
from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.restart import ALL_AT_ONCE, read_batch_size

ACT_S = 60.0
#: the session fills in the other fields of a request.
_FIELDS = ("job_id", "cursor", "skip_batch", "batch_size", "group", "task", "all_tasks", "reschedule")


@command(
    "restart",
    example="encamp job restart -batch-size 2 shop/web\nencamp job restart -reschedule -on-error continue web",
)
@click.argument("job", metavar="JOB[/GROUP]", shell_complete=complete.jobs)
@option(
    "-batch-size",
    default="1",
    metavar="N|N%",
    help="Number or percentage of allocations to restart at a time. Default: 1.",
)
@duration_option("-batch-wait", "Pause between two batches. Default: none.", default_s=0.0)
@duration_option(
    "-timeout",
    "Timeout for a batch to pass its checks again, and for the disruption budget to allow the next. Default: 5m.",
    default_s=300.0,
)
@option("-group", default="", help="Restart only allocations of this group.")
@option("-task", default="", help="Restart only this task of each allocation.")
@option("-all-tasks", is_flag=True, help="Restart all tasks, including sidecars and finished tasks.")
@option(
    "-all",
    "everything",
    is_flag=True,
    help="Restart all allocations at once, whatever the disruption budget allows.",
)
@option(
    "-reschedule",
    is_flag=True,
    help="Replace each allocation with a new one, possibly on another node.",
)
@option(
    "-on-error",
    type=click.Choice(["fail", "continue"]),
    default="fail",
    help="After a failed batch: stop (fail, the default), or continue and exit 1 at the end.",
)
@option(
    "-yes",
    is_flag=True,
    expose_value=False,
    help="Accepted for Nomad compatibility: this command never prompts.",
)
@verbose_option
@with_session
def restart(
    session: Session,
    job: str,
    batch_size: str,
    batch_wait_s: float,
    timeout_s: float,
    group: str,
    task: str,
    all_tasks: bool,
    everything: bool,
    reschedule: bool,
    on_error: str,
    verbose: bool,
) -> int:
    """Restart the running allocations of a job in batches. Waits after each batch until its checks pass again.

    A batch begins only if its group keeps at least its count minus the batch size available. Failing instances go
    first, and their checks are not awaited. Ctrl-C prevents further batches.

    A replacement that waits for its reschedule delay starts now, and so does a task that waits for its restart delay.
    """
    if task and all_tasks:
        raise InvalidInput("-task and -all-tasks are mutually exclusive")
    stub, group = targets.locate(session, job, group)
    request = JobRestartRequest(
        job_id=stub.id,
        namespace=stub.namespace,
        batch_size=ALL_AT_ONCE if everything else batch_size,
        group=group,
        task=task,
        all_tasks=all_tasks,
        reschedule=reschedule,
    )
    follower = Follower(session, stub.namespace, verbose=verbose)
    steps = _Steps(session, follower, request, timeout_s)
    failed = 0
    while True:
        if failure := steps.run_batch():
            if on_error == "fail":
                raise Unavailable(failure)
            session.console.warn(failure)
            failed += 1
        if not steps.request.cursor:
            break
        time.sleep(batch_wait_s)
    if failed:
        noun = "batch" if steps.batches == 1 else "batches"
        follower.say([Line(f"{failed} of {steps.batches} {noun} failed", info=True)])
        return 1
    follower.say([Line(f'Job "{stub.id}": {many(steps.restarted, "allocation")} restarted', info=True)])
    return 0


@dataclass
class _Steps:
    """Asks the servers for one step after the other, and prints what they have done."""

    session: Session
    follower: Follower
    request: JobRestartRequest
    timeout_s: float
    batches: int = 0
    restarted: int = 0

    def run_batch(self) -> str:
        """Returns why the batch has failed, or "". Raises: Unavailable, if the budget allows none in time."""
        answer = self._begin()
        until_s = time.monotonic() + self.timeout_s
        while answer.pending:
            answer = self._step()
            self.follower.say(Line(f'Allocation "{alloc_id[:8]}" is running') for alloc_id in answer.finished)
            for warning in answer.warnings:
                self.session.console.warn(clean(warning))
            if answer.pending and time.monotonic() > until_s:
                self._step(skip_batch=True)
                names = ", ".join(alloc_id[:8] for alloc_id in answer.pending)
                return (
                    f"not running again with passing checks after {self.timeout_s:g} s: allocation {names}; "
                    "see `encamp alloc status`"
                )
        return answer.failure

    def _begin(self) -> JobRestartResponse:
        until_s = time.monotonic() + self.timeout_s
        said = ""
        answer = self._step()
        while answer.cursor and not answer.begun:
            if answer.waiting and time.monotonic() > until_s:
                left = many(answer.remaining, "allocation")
                raise Unavailable(f"{left} not restarted after {self.timeout_s:g} s. {clean(answer.waiting)}")
            if answer.waiting not in ("", said):
                said = answer.waiting
                self.follower.say([Line(clean(said))])
            answer = self._step()
        if answer.begun:
            self._announce(answer)
        return answer

    def _announce(self, answer: JobRestartResponse) -> None:
        self.batches += 1
        self.restarted += len(answer.begun)
        later = math.ceil(answer.remaining / read_batch_size(self.request.batch_size, answer.total))
        title = f"Batch {self.batches} of {self.batches + later}: {many(len(answer.begun), 'allocation')}"
        self.follower.say([Line(title, info=True)])
        if not answer.failure:
            self.follower.say(Line(f'Allocation "{alloc_id[:8]}" is restarting') for alloc_id in answer.begun)

    def _step(self, *, skip_batch: bool = False) -> JobRestartResponse:
        request = replace(self.request, skip_batch=skip_batch)
        fields = {name: getattr(request, name) for name in _FIELDS}
        if request.cursor:
            answer = self.follower.fetch(JOB_RESTART, timeout_s=ACT_S, **fields)
        else:
            answer = self.session.call(JOB_RESTART, namespace=request.namespace, timeout_s=ACT_S, **fields)
        self.request = replace(self.request, cursor=answer.cursor)
        return answer
