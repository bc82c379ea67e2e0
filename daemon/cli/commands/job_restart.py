"""`encamp job restart`: restarts the allocations of a job in batches."""

from __future__ import annotations

import shlex
import time
from typing import Any

import click

from daemon.api.allocs import ALLOC_LIST, ALLOC_RESTART, ALLOC_STOP
from daemon.api.jobs import JOB_GET
from daemon.cli import complete, resolve
from daemon.cli.durations import DURATION
from daemon.cli.following.follow import Follower
from daemon.cli.following.watch import Line
from daemon.cli.framework import command, option, verbose_option
from daemon.cli.restart_plan import batches, replaced_by, restarted, sidecars
from daemon.cli.session import Session
from daemon.cli.text import many
from daemon.cli.with_session import with_session
from daemon.model.alloc import Allocation
from daemon.model.errors import EncampError, InvalidInput, Unavailable
from daemon.model.job import Job

ACT_S = 60.0


@command(
    "restart",
    example="encamp job restart -batch-size 2 web\nencamp job restart -reschedule -on-error continue web",
)
@click.argument("job", shell_complete=complete.jobs)
@option(
    "-batch-size",
    default="1",
    metavar="N|N%",
    help="Number or percentage of allocations to restart at a time. Default: 1.",
)
@option(
    "-batch-wait",
    "batch_wait_s",
    type=DURATION,
    default=0.0,
    metavar="TIME",
    help="Pause between two batches. Default: none.",
)
@option(
    "-timeout",
    "timeout_s",
    type=DURATION,
    default=300.0,
    metavar="TIME",
    help="Timeout for a batch to be running again. Default: 5m.",
)
@option("-group", default="", help="Restart only allocations of this group.")
@option("-task", default="", help="Restart only this task of each allocation.")
@option("-all-tasks", is_flag=True, help="Restart all tasks, including sidecars and finished tasks.")
@option("-all", "everything", is_flag=True, help="Restart all allocations at once.")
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
    """Restart the running allocations of a job in batches. Waits after each batch until it runs again."""
    if task and all_tasks:
        raise InvalidInput("-task and -all-tasks are mutually exclusive")
    stub = resolve.job(session, job)
    pages = session.pages(ALLOC_LIST, job=stub.id, namespace=stub.namespace)
    running = [
        each
        for page in pages
        for each in page.allocations
        if each.client_status == "running"
        and not each.server_terminal
        and (not group or each.task_group == group)
    ]
    if not running:
        raise InvalidInput(
            f'job "{stub.id}" has no running allocation to restart; `encamp job why {shlex.quote(stub.id)}` says why'
        )
    follower = Follower(session, stub.namespace, verbose=verbose)
    spec = session.call(JOB_GET, id=stub.id, namespace=stub.namespace).job
    work = batches(running, "100%" if everything else batch_size)
    failed = 0
    for number, batch in enumerate(work, 1):
        follower.say([Line(f"Batch {number} of {len(work)}: {many(len(batch), 'allocation')}", info=True)])
        one = _Batch(session, follower, spec, batch, task, all_tasks, reschedule)
        try:
            one.act()
            one.wait(timeout_s)
        except EncampError as error:
            failed += 1
            if on_error == "fail":
                raise
            session.console.warn(str(error))
        if number < len(work) and batch_wait_s:
            time.sleep(batch_wait_s)
    if failed:
        follower.say(
            [Line(f"{failed} of {len(work)} {'batch' if len(work) == 1 else 'batches'} failed", info=True)]
        )
        return 1
    follower.say([Line(f'Job "{stub.id}": {many(len(running), "allocation")} restarted', info=True)])
    return 0


class _Batch:
    """Allocations that are restarted at the same time."""

    def __init__(
        self,
        session: Session,
        follower: Follower,
        job: Job,
        allocs: list[Allocation],
        task: str,
        all_tasks: bool,
        reschedule: bool,
    ) -> None:
        self._session, self._follower, self._job = session, follower, job
        self._allocs, self._task, self._all_tasks, self._reschedule = allocs, task, all_tasks, reschedule

    def act(self) -> None:
        """Request the restart of all allocations in the batch."""
        for alloc in self._allocs:
            at: dict[str, Any] = {"id": alloc.id, "namespace": alloc.namespace}
            if self._reschedule:
                self._session.call(ALLOC_STOP, **at)
            else:
                self._session.call(
                    ALLOC_RESTART, task=self._task, all_tasks=self._all_tasks, timeout_s=ACT_S, **at
                )
            self._follower.say([Line(f'Allocation "{alloc.id[:8]}" is restarting')])

    def wait(self, timeout_s: float) -> None:
        """Wait until all allocations run again.

        Raises: Unavailable with the ids of those that do not.
        """
        until = time.monotonic() + timeout_s
        left = list(self._allocs)
        while True:
            now = {each.id: each for each in self._follower.changed(ALLOC_LIST, job=self._job.id).allocations}
            for before in list(left):
                after = replaced_by(before, now) if self._reschedule else now.get(before.id)
                spared = frozenset[str]() if self._all_tasks else sidecars(self._job, before.task_group)
                if after is not None and restarted(before, after, self._task, self._reschedule, spared):
                    left.remove(before)
                    self._follower.say([Line(f'Allocation "{after.id[:8]}" is running')])
            if not left:
                return
            if time.monotonic() > until:
                names = ", ".join(each.id[:8] for each in left)
                raise Unavailable(
                    f"not running again after {timeout_s:g} s: allocation {names}; see `encamp alloc status`"
                )
