"""The allocations of a node: gives each one a runner, and tells the runners what servers and drivers say."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial

from daemon.aio.faults import Faults
from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, JobType
from daemon.model.errors import EncampError, NotFound
from daemon.model.job import KILL_TIMEOUT_MAX_S, Job
from daemon.model.monitoring.fault import Subject
from daemon.model.networking.route_changes import shared_resource
from daemon.model.networking.service import ServiceInstance
from daemon.model.storage.host_paths import may_be_bound
from daemon.model.storage.volume import DynamicVolume
from daemon.node import ordering, succession
from daemon.node.collector import Collector
from daemon.node.report import Reporter
from daemon.node.run_holds import RunHolds
from daemon.node.runner import inputs as i
from daemon.node.runner import task_events
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.deps import Awaited, RunnerDeps
from daemon.node.runner.exclusive import allocs_to_await, exclusive
from daemon.node.runner.records import AllocRecord
from daemon.node.runner.taskconfig import Placed
from daemon.node.store import Stored
from daemon.node.volumes.manager import asks_for
from plugins.driver import DriverEvent

log = logging.getLogger("encamp.node")


#: time for drivers to clean up, after the longest kill timeout.
_END_GRACE_S = 15.0
_FLUSH_S = 3.0
#: for the shutdown delay and the poststop tasks of an allocation that no server counts, and no operator can reach.
FORGOTTEN_GRACE_S = 60.0
_FORGOTTEN = "The servers do not know this allocation any more"
_REPORTED_ENDS = (ClientStatus.COMPLETE, ClientStatus.FAILED)


class Allocations:
    """Owned by the node agent, and the owner of all runners."""

    def __init__(
        self, runners: dict[str, AllocRunner], reporter: Reporter, collector: Collector, faults: Faults
    ) -> None:
        self.runners = runners
        self.handover = Handover()
        #: raised for each new runner.
        self.arrivals = Signal()
        #: set before the first allocation comes; some of its parts need this object.
        self.deps: RunnerDeps
        self._reporter = reporter
        self._collector = collector
        self._isolate = faults.work("changes of allocations")
        self._scope = Scope("runners", on_failure=self._runner_failed)
        self._is_ending = False
        self._is_closed = False
        #: stops that wait for the allocations that depend on theirs.
        self._stops: dict[str, Placed] = {}
        #: allocations that are stopping because the servers do not know them.
        self._forgotten: set[str] = set()
        self._run_holds = RunHolds()
        #: the changes whose handling has failed.
        self._unhandled: dict[str, tuple[Allocation, Job | None]] = {}

    def restore(self, known: Sequence[Stored]) -> None:
        """Take over the allocations of the local state. They do nothing until `resume`."""
        for stored in known:
            try:
                self._add(Placed.of(stored.alloc, stored.job), stored.record)
            except EncampError as error:
                log.error("stored allocation %s cannot be restored: %s", stored.alloc.id, error)
            except Exception as error:
                self._isolate.fail(Subject.allocation(stored.alloc.id), error)

    def resume(self) -> None:
        """Let the restored allocations go on."""
        for runner in self.runners.values():
            self._start(runner, partial(self._await_resumption, runner, self.deps.now_ns()))

    def _start(self, runner: AllocRunner, await_turn: Callable[[], Awaitable[None]]) -> None:
        async def run() -> None:
            await self._isolate.repeat(Subject.allocation(runner.alloc_id), await_turn)
            await runner.run()
            self.deps.csi.wake()
            self._collector.wake()

        self._scope.spawn(run(), runner.alloc_id)

    async def _await_resumption(self, runner: AllocRunner, now_ns: int) -> None:
        if self.deps.rebooted:
            await self._await_siblings(runner, now_ns)
        elif any(task.record.paused for task in runner.core.tasks.values()):
            await self._await_siblings(runner)

    async def _await_siblings(self, runner: AllocRunner, since_ns: int = 0) -> None:
        """Only those of its dependencies count as ready that have started since that time."""
        if others := ordering.siblings(runner, self.runners.values()):
            await ordering.await_dependencies(runner, others, since_ns)

    async def _await_first_start(self, runner: AllocRunner) -> None:
        """The servers do not look past a dependency that has completed, such as a migration."""
        if runner.placed.job.colocate and runner.placed.alloc.previous_allocation:
            others = ordering.siblings(runner, self.runners.values())
            starting = [each for each in others if each.core.record.healthy is None]
            await ordering.await_dependencies(runner, starting, 0)
        elif runner.placed.job.is_colocated_run:
            await self._run_holds.await_release(runner)

    def _add(self, placed: Placed, record: AllocRecord | None) -> AllocRunner:
        runner = AllocRunner(placed, self.deps, record)
        self.runners[runner.alloc_id] = runner
        self.arrivals.notify()
        return runner

    def holds(self, driver_id: str) -> bool:
        """Whether this id of a driver's task belongs to an attempt in the node's state."""
        alloc_id, _, rest = driver_id.partition("/")
        task, _, attempt = rest.rpartition("/")
        runner = self.runners.get(alloc_id)
        core = runner.core.tasks.get(task) if runner is not None else None
        if core is None:
            return False
        origins = (handle.origin for handle in (core.record.handle, core.kept) if handle is not None)
        return str(core.record.attempt) == attempt or driver_id in origins

    def predecessors(self, placed: Placed) -> list[Awaited]:
        """Events that must be set before the allocation may start."""
        alloc = placed.alloc
        living = (runner for runner in self.runners.values() if not runner.done.is_set())
        if not (alloc.previous_allocation or exclusive(alloc)):
            # only a namesake can precede it, and a node may have thousands of others
            living = (runner for runner in living if runner.placed.alloc.name == alloc.name)
        ids = allocs_to_await(
            alloc, ((each.placed.alloc, each.is_leaving or each.alloc_id in self._stops) for each in living)
        )
        here = [self._leave_of(self.runners[alloc_id], placed) for alloc_id in ids]
        if may_be_bound(placed.group):
            here += [
                runner.done for runner in self.runners.values() if _shares_database(runner.placed, placed)
            ]
            here += [runner.done for runner in self.runners.values() if self._is_renamed_to(runner, placed)]
        return [*here, *self.handover.wait_events(alloc.id, placed.group.stop_limit_ns / NS_PER_S)]

    def _leave_of(self, old: AllocRunner, new: Placed) -> Awaited:
        """Set when the old allocation is no longer in the way of the new one."""
        if not succession.may_run_beside(new, old.placed):
            return old.done

        def fits() -> bool:
            return succession.has_room(new.alloc, self.runners.values(), self.deps.view().memory_for_tasks_mb)

        return succession.Finishing(old, fits)

    def _is_renamed_to(self, runner: AllocRunner, new: Placed) -> bool:
        """Whether it is stopping because the job no longer has its group, and still uses the new group's data."""
        old = runner.placed
        if runner.done.is_set() or not (runner.is_leaving or runner.alloc_id in self._stops):
            return False
        is_older = old.job.key == new.job.key and old.job.version < new.job.version
        return (
            is_older
            and new.job.group(old.group.name) is None
            and bool(shared_resource(old.group, [new.group]))
        )

    def of_job(self, job: Job) -> list[AllocRunner]:
        return [runner for runner in self.runners.values() if runner.placed.job.key == job.key]

    def has_run(self, placed: Placed, task: str) -> bool:
        """Whether this version of the job was deployed, or the task has started in it on this node."""

        def version(each: Placed) -> tuple[object, ...]:
            return each.job.key, each.job.create_index, each.job.version, each.group.name

        same = (runner for runner in self.runners.values() if version(runner.placed) == version(placed))
        return placed.job.stable or any(runner.core.tasks[task].record.state.started_at_ns for runner in same)

    def instances(self) -> list[ServiceInstance]:
        """The instances of all services on this node."""
        return [instance for runner in self.runners.values() for instance in runner.instances]

    def drained_namesake(self, placed: Placed) -> str:
        """For a system job, whose new allocations name no predecessor: its last one here, if a drain ended that."""
        if placed.job.type is not JobType.SYSTEM:
            return ""
        ended = (runner.placed for runner in self.runners.values() if runner.done.is_set())
        of_job = (
            each.alloc
            for each in ended
            if each.job.key == placed.job.key and each.job.create_index == placed.job.create_index
        )
        namesakes = [alloc for alloc in of_job if alloc.name == placed.alloc.name]
        last = max(namesakes, key=lambda alloc: alloc.create_index, default=None)
        return last.id if last is not None and last.desired_transition.migrate else ""

    def lives(self, alloc_id: str) -> bool:
        """Whether an allocation is on this node and has not ended."""
        return alloc_id in self.runners and not self.runners[alloc_id].done.is_set()

    def users_of(self, volume: DynamicVolume) -> list[AllocRunner]:
        """The allocations that have this volume and have not ended."""
        return [each for each in self._active() if asks_for(each.placed.alloc, each.placed.group, volume)]

    def _active(self) -> list[AllocRunner]:
        """The allocations that have not ended, except for runs that wait for the end of a pause."""
        held = self._run_holds.held
        return [runner for runner in self.runners.values() if not runner.done.is_set() and runner not in held]

    def first_to_stop(self, runners: Sequence[AllocRunner]) -> list[AllocRunner]:
        return ordering.first_to_pause(runners)

    def colocated_with(self, runners: Sequence[AllocRunner]) -> list[AllocRunner]:
        """The other allocations of those jobs that stay on one node."""
        keys = {each.placed.job.key for each in runners if each.placed.job.colocate}
        others = (each for each in self.runners.values() if each not in runners and not each.done.is_set())
        return [each for each in others if each.placed.job.key in keys]

    def scheduled_runs_of(self, runners: Sequence[AllocRunner]) -> list[AllocRunner]:
        """The scheduled runs of their colocated jobs that are at work."""
        keys = {runner.placed.job.key for runner in runners}
        runs = []
        for runner in self._active():
            job = runner.placed.job
            if job.is_colocated_run and not job.is_one_off and (job.namespace, job.parent_id) in keys:
                runs.append(runner)
        return runs

    def hold_runs(self, runners: Sequence[AllocRunner], key: str) -> None:
        """No run of their colocated jobs starts until they are back from this pause."""
        self._run_holds.begin(key, runners)

    def paused_with(self, runners: Sequence[AllocRunner], *, is_move: bool) -> list[AllocRunner]:
        return ordering.paused_with(runners, self.colocated_with(runners), is_move=is_move)

    def resume_paused(self, runners: Sequence[AllocRunner], key: str) -> None:
        """End a pause. Each allocation first waits for the paused ones that it depends on."""
        if self._is_closed:
            return
        paused = [each for each in self.runners.values() if each.core.pauses]
        for runner in runners:
            unpause = partial(
                self._unpause, runner, ordering.siblings(runner, paused), key, self.deps.now_ns()
            )
            resuming = self._isolate.repeat(Subject.allocation(runner.alloc_id), unpause)
            self._scope.spawn(resuming, f"pause of {runner.alloc_id}")
        self._scope.spawn(self._run_holds.end(key, runners, self.deps.now_ns()), f"runs of pause {key}")

    async def _unpause(self, runner: AllocRunner, others: list[AllocRunner], key: str, now_ns: int) -> None:
        await ordering.await_dependencies(runner, others, now_ns)
        runner.post(i.Unpause(key=key))

    def driver_event(self, event: DriverEvent) -> None:
        """Add a driver's message to the events of its task."""
        alloc_id, _, rest = event.task_id.partition("/")
        task = rest.partition("/")[0]
        runner = self.runners.get(alloc_id)
        if runner is not None and task in runner.core.tasks:
            note = task_events.driver_note(self.deps.now_ns(), event.message, event.details)
            runner.post(i.ForTask(task=task, input=i.Note(event=note)))

    # changes from the servers

    def known(self) -> dict[str, int]:
        """The index of the servers' last change of each allocation; 0 for those that must be fetched in any case."""
        return {
            id_: runner.placed.alloc.alloc_modify_index
            if runner.confirmed.is_set() or runner.done.is_set()
            else 0
            for id_, runner in self.runners.items()
        } | {id_: alloc.alloc_modify_index for id_, (alloc, _) in self._unhandled.items()}

    async def arrived(self, alloc: Allocation, job: Job | None) -> None:
        """Handle an allocation that is new or has changed. After a fault, its latest form is handled again later."""
        subject = Subject.allocation(alloc.id)
        if alloc.id not in self._unhandled:
            self._isolate(subject, self._handle, alloc, job)
            if not self._isolate.is_failing(subject):
                return
            self._scope.spawn(self._handle_later(subject), f"change of {alloc.id}")
        self._unhandled[alloc.id] = alloc, job

    async def _handle_later(self, subject: Subject) -> None:
        while self._isolate.is_failing(subject):
            await asyncio.sleep(self._isolate.wait_s(subject))
            if (change := self._unhandled.get(subject.id)) is None:
                return
            self._isolate(subject, self._handle, *change)
        self._unhandled.pop(subject.id, None)

    def _handle(self, alloc: Allocation, job: Job | None) -> None:
        runner = self.runners.get(alloc.id)
        if runner is not None:
            if alloc.client_status in _REPORTED_ENDS and not runner.confirmed.is_set():
                runner.stop("The allocation had terminated before the agent restarted", force=True)
            else:
                runner.confirmed.set()
            if alloc.alloc_modify_index > runner.placed.alloc.alloc_modify_index:
                self._changed(runner, alloc, job)
            return
        if alloc.client_terminal or self._is_ending or self._reporter.is_mute:
            return
        if alloc.server_terminal:
            self._reporter.refuse(
                alloc, "The allocation was stopped before this node received it", status=ClientStatus.COMPLETE
            )
            return
        try:
            if job is None:
                raise NotFound(f"version {alloc.job_version} of job {alloc.job_id!r} does not exist any more")
            placed = Placed.of(alloc, job)
        except EncampError as error:
            log.error("allocation %s cannot run: %s", alloc.id, error)
            self._reporter.refuse(alloc, error.message)
            return
        runner = self._add(placed, None)
        self._start(runner, partial(self._await_first_start, runner))
        self._collector.wake()

    def _changed(self, runner: AllocRunner, alloc: Allocation, job: Job | None) -> None:
        # if the job was purged, only the node still has it; the change tells it to stop the allocation
        placed = Placed.of(alloc, job if job is not None else runner.placed.job)
        if runner.done.is_set():
            runner.placed = placed
            runner.report_again()
        elif self._must_stop_in_order(runner, alloc):
            if alloc.id not in self._stops:
                stopping = self._isolate.repeat(
                    Subject.allocation(alloc.id), partial(self._stop_in_order, runner)
                )
                self._scope.spawn(stopping, f"stop of {alloc.id}")
            self._stops[alloc.id] = placed
        else:
            self._stops.pop(alloc.id, None)
            runner.post(placed)
            if not alloc.server_terminal:
                # it may have been revived or restored, and then the servers lack its status and its services
                runner.report_again()

    def _must_stop_in_order(self, runner: AllocRunner, alloc: Allocation) -> bool:
        if not alloc.server_terminal or alloc.client_terminal or alloc.desired_transition.no_shutdown_delay:
            return False
        return not runner.is_leaving and bool(ordering.siblings(runner, self.runners.values()))

    async def _stop_in_order(self, runner: AllocRunner) -> None:
        """This task begins after the other changes of the same response were handled."""
        others = ordering.siblings(runner, self.runners.values())
        # the successor of such a one will use the successor of this one, so neither may wait for its work
        unsucceeded = [each for each in others if not succession.is_succeeded(each, others)]
        await ordering.await_dependents(
            runner, unsucceeded, lambda each: each.is_leaving or each.alloc_id in self._stops
        )
        if (placed := self._stops.pop(runner.alloc_id, None)) is not None:
            runner.post(placed)

    async def vanished(self, alloc_ids: list[str]) -> None:
        """End and remove allocations that the servers do not know any more."""
        for alloc_id in alloc_ids:
            self._unhandled.pop(alloc_id, None)
            runner = self.runners.get(alloc_id)
            if runner is not None and not runner.done.is_set() and alloc_id not in self._forgotten:
                self._forgotten.add(alloc_id)
                # a purge after a stop is the way to end tasks that do not end by themselves
                runner.stop(_FORGOTTEN, force=runner.is_leaving)
                self._scope.spawn(self._limit_stop(runner), f"end of {alloc_id}")
            self._collector.vanished(alloc_id)

    async def _limit_stop(self, runner: AllocRunner) -> None:
        try:
            async with asyncio.timeout(FORGOTTEN_GRACE_S):
                await runner.done.wait()
        except TimeoutError:
            runner.stop(_FORGOTTEN, force=True)
        self._forgotten.discard(runner.alloc_id)

    # end

    def _runner_failed(self, name: str, error: BaseException) -> None:
        log.critical("the runner of %s has failed; its tasks are left running", name, exc_info=error)

    async def end_tasks(self) -> None:
        """End all tasks, take no new ones, and tell the servers. Takes a limited time."""
        self._is_ending = True
        if not self.runners:
            return
        # CSI plugins end last, because they unmount the volumes of the others
        if any(runner.placed.group.csi_plugin_ids for runner in self.runners.values()):
            await self._end(
                [runner for runner in self.runners.values() if not runner.placed.group.csi_plugin_ids]
            )
            await self.deps.csi.unmounted(_END_GRACE_S)
        await self._end(list(self.runners.values()))
        await self.report_ends()

    async def report_ends(self) -> None:
        """Tell the servers of the last states, if they respond in time."""
        try:
            await asyncio.wait_for(self._reporter.flush(), _FLUSH_S)
        except TimeoutError:
            log.warning("the final task states were not reported to the servers")

    async def _end(self, runners: list[AllocRunner]) -> None:
        if not runners:
            return
        for runner in runners:
            runner.stop("The agent is shutting down", force=True)
        # the tasks of an allocation may stop one after the other
        longest_ns = max(sum(task.kill_timeout_ns for task in each.core.spec.tasks) for each in runners)
        limit_s = max(longest_ns / NS_PER_S, KILL_TIMEOUT_MAX_S) + _END_GRACE_S
        waiting = [asyncio.ensure_future(runner.done.wait()) for runner in runners]
        _, late = await asyncio.wait(waiting, timeout=limit_s)
        for wait in late:
            wait.cancel()
        if late:
            left = [runner.alloc_id for runner in runners if not runner.done.is_set()]
            log.error("allocations have not terminated within %g s: %s", limit_s, ", ".join(left))

    async def close(self) -> None:
        """End the runners, and leave their tasks as they are."""
        self._is_closed = True
        await self._scope.close()


class Handover:
    """Owned by the node agent. The servers say which allocations must wait."""

    def __init__(self) -> None:
        #: id of an allocation that must not start yet -> event that is set when it may start.
        self._released: dict[str, asyncio.Event] = {}

    def update(self, held: Collection[str]) -> None:
        """Handle the servers' list of allocations that must wait. All others may start."""
        for alloc_id in [alloc_id for alloc_id in self._released if alloc_id not in held]:
            self._released.pop(alloc_id).set()
        for alloc_id in held:
            self._released.setdefault(alloc_id, asyncio.Event())

    def wait_events(self, alloc_id: str, limit_s: float) -> list[asyncio.Event]:
        """The events that the allocation has to wait for. They are set after `limit_s` at the latest, because the other
        allocation may never end."""
        released = self._released.get(alloc_id)
        if released is None:
            return []
        asyncio.get_running_loop().call_later(limit_s, released.set)
        return [released]


def _shares_database(old: Placed, new: Placed) -> bool:
    """The instances of a database are not bound to their volumes, so any earlier one may still be using this node's."""
    is_earlier = old.job.key == new.job.key and old.alloc.create_index < new.alloc.create_index
    return is_earlier and old.group.name == new.group.name and bool(old.group.postgres or new.group.postgres)
