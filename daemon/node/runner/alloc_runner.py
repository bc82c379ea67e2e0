"""The shell around an allocation's core: stores its record, executes its effects, reports its state.

Theory: one loop handles the inputs in order. It passes all queued inputs to the core, stores the record, and only then
executes the effects and reports to the servers. If the record cannot be stored (the disk is full), no new task starts:
its launch waits. Stopping and removing tasks continues, because repeating that does no harm. After an internal error
the runner resumes from its record, as it does after a restart of the agent.
"""

import asyncio
import logging
import sqlite3
from collections import deque
from collections.abc import Callable

from daemon.aio.scope import Scope
from daemon.api.rehearsals import ActionProgress
from daemon.model.alloc import Allocation
from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound
from daemon.model.monitoring.fault import Subject
from daemon.model.networking.service import ServiceInstance
from daemon.model.storage.volume import ends_before_move
from daemon.model.task_paths import CHROOT_DRIVERS
from daemon.model.tasks import EventType
from daemon.node.disk.layout import AllocLayout
from daemon.node.disk.prepare import explain
from daemon.node.drivers.remote import RemoteDriver
from daemon.node.network.programs import NetworkProblem
from daemon.node.runner import inputs as i
from daemon.node.runner import task_events
from daemon.node.runner.alloc_core import AllocCore
from daemon.node.runner.attached import AttachedRun
from daemon.node.runner.deps import RunnerDeps
from daemon.node.runner.effects import (
    AwaitPredecessor,
    CancelTimer,
    Effect,
    Prepare,
    SetTimer,
    TaskEffect,
    TearDown,
    Timer,
)
from daemon.node.runner.hooks.alloc_setup import AllocSetupHook
from daemon.node.runner.hooks.base import TaskContext
from daemon.node.runner.hooks.services import ServiceHook
from daemon.node.runner.records import AllocPhase, AllocRecord, Phase
from daemon.node.runner.specs import AllocSpec, Role, alloc_spec, writes_volumes
from daemon.node.runner.status import changes_to_log, client_update
from daemon.node.runner.task_runner import TaskRunner
from daemon.node.runner.taskconfig import Placed
from daemon.node.services.checks import Checks
from plugins.driver import IMAGE_PORT, DriverError
lazy from daemon.node.runner.rehearsed_action import run_action

log = logging.getLogger("encamp.node")

#: interval of retries when the record could not be stored.
_DIRTY_S = 1.0
_CONFIRM_AGAIN_S = 1.0
#: the most driver messages in the queue. Further ones are dropped, since they are only information.
_NOTES_MAX = 256
#: the phases in which a task can get signals and run commands.
_ALIVE = (Phase.RUNNING, Phase.DELAYING, Phase.STOPPING, Phase.RESTARTING)
#: the inputs that come from servers and users, and are no answers to effects.
_REQUESTS = (Placed, i.Stop, i.RestartTasks, i.Suspend, i.Unsuspend, i.Pause, i.Unpause)


class AllocRunner:
    """Runs one allocation until nothing of it is left on the node."""

    def __init__(self, placed: Placed, deps: RunnerDeps, record: AllocRecord | None = None) -> None:
        self.placed = placed
        self._deps = deps
        chrooted = frozenset(task.name for task in placed.group.tasks if task.driver in CHROOT_DRIVERS)
        self.layout = AllocLayout(deps.alloc_dir, placed.alloc.id, chrooted)
        self.core = AllocCore(self._spec(placed), record)
        self._restored = record is not None
        self._has_rebooted = self._restored and deps.rebooted
        is_attached = placed.job.run is not None and placed.job.run.is_attached
        self.attached = AttachedRun(is_restored=self._restored) if is_attached else None
        self._inputs: deque[i.AllocInput | Placed] = deque()
        self._woken = asyncio.Event()
        self._timers = Timers(self._on_timer)
        #: ends the freeze of its tasks; None: there is none.
        self._thaw: Callable[[], None] | None = None
        self._make_parts()
        self._reported: tuple[Allocation, tuple[ServiceInstance, ...] | None] | None = None
        #: the last state that was written to the agent's log. For a restored allocation, an earlier agent has logged
        #: it.
        self._logged = client_update(self.core, placed.alloc) if record is not None else None
        #: the core's record is newer than the one on disk.
        self._dirty = False
        #: the allocation itself must be stored too, and not only its record.
        self._must_store_alloc = record is None
        #: set when the allocation is done.
        self.done = asyncio.Event()
        if self.core.record.phase == AllocPhase.DONE:
            self.done.set()
        self._stop_requested = placed.alloc.server_terminal
        #: set when the servers have said that the allocation has not ended. An earlier agent may have reported an end
        #: that it could not store.
        self.confirmed = asyncio.Event()
        if record is None or self.is_leaving:
            self.confirmed.set()

    def _make_parts(self) -> None:
        self._scope = Scope(f"alloc {self.alloc_id[:8]}", on_failure=self._part_failed)
        self._failure: BaseException | None = None
        self._task_runners: dict[str, TaskRunner] = {}
        self._action: asyncio.Task[ActionProgress] | None = None
        self._setup = AllocSetupHook(self.layout, self._deps, self.post)
        self._services = ServiceHook(
            self.core,
            self._deps,
            self.post,
            self._driver_of,
            lambda task, argv: self._task_runners[task].expanded(argv),
        )

    def _part_failed(self, _name: str, error: BaseException) -> None:
        self._failure = error
        self._woken.set()

    @property
    def alloc_id(self) -> str:
        return self.placed.alloc.id

    @property
    def is_leaving(self) -> bool:
        """True when the allocation is stopping, or shall stop. Its name is free for the next one as soon as it is
        done."""
        return self._stop_requested or self.core.ending

    @property
    def is_failing(self) -> bool:
        """True when a task has crashed or a check has failed, and it has not recovered."""
        condition = self.core.record.condition
        return condition is not None and condition.is_failing

    @property
    def is_at_rest(self) -> bool:
        """True when none of its tasks runs, and none will start."""
        return self.done.is_set() or (self.core.is_suspended and self._is_idle)

    @property
    def _is_idle(self) -> bool:
        tasks = self.core.tasks.values()
        return not self.core.ending and all(
            task.record.phase in (Phase.WAITING, Phase.DEAD) for task in tasks
        )

    @property
    def is_unstored(self) -> bool:
        """True while its record cannot be written."""
        return self._dirty

    def _spec(self, placed: Placed) -> AllocSpec:
        return alloc_spec(
            placed.alloc, placed.job, placed.group, max_kill_timeout_ns=self._deps.max_kill_timeout_ns
        )

    # inputs

    def post(self, input: i.AllocInput | Placed) -> None:
        """Queue an input. A Placed is an update of the allocation by the servers."""
        is_note = isinstance(input, i.ForTask) and isinstance(input.input, i.Note)
        if is_note and len(self._inputs) >= _NOTES_MAX:
            return
        if isinstance(input, i.Stop) or (isinstance(input, Placed) and input.alloc.server_terminal):
            self._stop_requested = True
        self._inputs.append(input)
        self._woken.set()

    def stop(self, reason: str, *, no_delay: bool = False, force: bool = False) -> None:
        """Request the end of the allocation."""
        self.post(i.Stop(reason=reason, no_delay=no_delay, force=force))

    def suspend(self, *, force: bool = False) -> None:
        """Stop its tasks for a shutdown."""
        self.post(i.Suspend(is_batch=self.placed.is_batch, force=force))

    def unsuspend(self) -> None:
        if not self.done.is_set():
            self.post(i.Unsuspend())

    @property
    def runs_prestart_task(self) -> bool:
        tasks = self.core.tasks.values()
        return any(task.spec.role is Role.PRESTART and task.record.phase is Phase.RUNNING for task in tasks)

    @property
    def killed_writers(self) -> list[str]:
        """The paused tasks with a writable volume that did not end in time."""
        group = self.placed.group
        return [
            task.name
            for task in group.tasks
            if writes_volumes(group, task) and self.core.tasks[task.name].was_killed_for_pause
        ]

    def can_pause(self, *, is_move: bool) -> bool:
        """Whether a volume operation may pause it. Otherwise the operation waits for its end."""
        if self.placed.is_batch:
            return False  # its work would start over
        return not (is_move and ends_before_move(self.placed.group))

    def pause(self, key: str, *, starts_over: bool) -> None:
        """Stop its tasks for a volume operation."""
        self.post(i.Pause(key=key, starts_over=starts_over))

    @property
    def has_pause_request(self) -> bool:
        """A pause waits for the runner, which has not looked at its inputs yet."""
        return any(isinstance(input, i.Pause) for input in self._inputs)

    def is_paused_by(self, key: str) -> bool:
        return key in self.core.pauses and self._is_idle

    @property
    def live_attempts(self) -> dict[str, int]:
        """The current attempt of each task that runs."""
        records = {name: task.record for name, task in self.core.tasks.items()}
        return {name: record.attempt for name, record in records.items() if record.phase in _ALIVE}

    @property
    def is_in_transition(self) -> bool:
        """Whether a task may have processes that its driver cannot name now."""
        return any(map(self._is_in_transition, self.core.tasks))

    def _is_in_transition(self, task: str) -> bool:
        record = self.core.tasks[task].record
        runner = self._task_runners.get(task)
        if record.phase in _ALIVE:
            return runner is None or not runner.is_attached
        if record.phase is Phase.STARTING:
            return runner is None or runner.begun_attempt == record.attempt
        return record.phase in (Phase.ABORTING, Phase.ENDING)

    @property
    def is_frozen(self) -> bool:
        return self._thaw is not None

    def note_freeze(self, thaw: Callable[[], None]) -> None:
        """A backup freezes its tasks. `thaw` is called before anything is done to one of them."""
        self._thaw = thaw
        self.checks.suspend()

    def note_thaw(self) -> None:
        self._thaw = None
        self.checks.resume(self._deps.now_ns())

    def _on_timer(self, task: str, timer: Timer) -> None:
        if timer is Timer.GROUP_DELAY and self.core.spec.drains_requests:
            self._scope.spawn(self._services.drain_requests(self.placed), "request draining")
            return
        if timer is Timer.HEALTHY and (tasks := self._unchecked_containers()):
            self._scope.spawn(self._confirm_health(tasks, self.core.healthy_timer_ns), "health confirmation")
            return
        inputs: dict[Timer, i.AllocInput] = {
            Timer.RESTART: i.ForTask(task=task, input=i.RestartDue()),
            Timer.SHUTDOWN_DELAY: i.ForTask(task=task, input=i.ShutdownDelayOver()),
            Timer.GROUP_DELAY: i.GroupDelayOver(),
            Timer.HEALTHY: i.HealthyLongEnough(),
            Timer.HEALTH_DEADLINE: i.HealthDeadline(),
            Timer.MAX_RUN: i.RunTooLong(),
        }
        self.post(inputs[timer])

    def _unchecked_containers(self) -> list[str]:
        """The tasks that count as running only because their container engine has reported no exit."""
        if self.core.spec.health is None or self.core.spec.health.needs_checks:
            return []
        containers = (task.name for task in self.placed.group.tasks if "image" in task.config)
        return [name for name in containers if self.core.tasks[name].is_running]

    async def _confirm_health(self, tasks: list[str], timer_ns: int) -> None:
        """End `min_healthy_time` when the drivers confirm that these tasks run, unless the timer changes first."""
        while True:
            confirmed = [await self._confirm_running(task) for task in tasks]
            if self.core.healthy_timer_ns != timer_ns:
                return
            if all(confirmed):
                self.post(i.HealthyLongEnough())
                return
            await asyncio.sleep(_CONFIRM_AGAIN_S)

    async def _confirm_running(self, task: str) -> bool:
        try:
            driver, id_ = self._driver_of(task)
            return await driver.confirm_running(id_)
        except DriverError, EncampError, TimeoutError:
            return False

    # main loop

    async def run(self) -> None:
        """Run until the allocation is done. If cancelled, it leaves its tasks running."""
        await self._deps.faults.repeat(Subject.allocation(self.alloc_id), self._run, on_fault=self._reset)

    def _reset(self, error: Exception) -> None:
        """Prepare to resume from the record after an internal error.

        Queued requests of servers and users are kept. Queued answers to effects are dropped, because `Resume` repeats
        those effects.
        """
        requests = [input for input in self._inputs if isinstance(input, _REQUESTS)]
        self._inputs = deque((self.placed, *requests))
        self._restored = True
        self._make_parts()
        text = (
            f"Internal error ({type(error).__name__}); see the agent's log. The agent reattaches to the task"
        )
        note = i.Note(event=task_events.note(EventType.TASK_SETUP, self._deps.now_ns(), text))
        for name in self.core.tasks:
            self.post(i.ForTask(task=name, input=note))

    async def _run(self) -> None:
        try:
            if self.done.is_set():
                # an older agent may have left the directory open to other users
                await self._setup.tear_down(self.placed)
            else:
                for name in self.core.tasks:
                    context = TaskContext(name, lambda: self.placed, self.layout, self._deps, self.post)
                    self._task_runners[name] = TaskRunner(
                        context, self._scope, self.confirmed, self.core, self.attached
                    )
                if self.attached is not None:
                    self._scope.spawn(self.attached.watch(self.stop), "client")
                self._inputs.appendleft(self._first_input())
                self._woken.set()
                while not self.done.is_set():
                    await self._step()
            self._report()
        finally:
            self._timers.close()
            self._services.close()
            try:
                await self._setup.close()
            finally:
                await self._scope.close()
                if self.attached is not None:
                    await self.attached.close()

    def _first_input(self) -> i.AllocInput:
        if self._restored:
            rebooted, self._has_rebooted = self._has_rebooted, False
            return i.Resume(rebooted=rebooted)
        return i.Begin(waits=self._setup.must_wait(self.placed))

    async def _step(self) -> None:
        """One iteration: wait for inputs, pass them to the core, store the record, execute the effects, report."""
        try:
            async with asyncio.timeout(_DIRTY_S if self._dirty else None):
                await self._woken.wait()
        except TimeoutError:
            pass  # retry to store the record
        self._woken.clear()
        if self._failure is not None:
            raise self._failure
        effects: list[Effect] = []
        before = self.core.record
        while self._inputs:
            input = self._inputs.popleft()
            if isinstance(input, Placed):
                effects += self._update(input)
                self._must_store_alloc = True
            else:
                effects += self.core.step(input, self._deps.now_ns())
        if self._must_store_alloc or self._dirty or self.core.record is not before:
            await self._store()
        for effect in effects:
            await self._do(effect)
        self._report()
        if self.core.record.phase == AllocPhase.DONE and not self._dirty:
            self.done.set()

    def _update(self, placed: Placed) -> list[Effect]:
        """Take the servers' new version of the allocation, which may stop it, or give it another address."""
        has_new_address = not self.placed.addresses.issubset(placed.addresses)
        # keep the allocation's own network, whose address the servers may not know yet
        self.placed = placed.connected(self.placed.network) if self.placed.network else placed
        alloc = placed.alloc
        effects = self.core.update(
            self._services.with_former_routes(self._spec(placed), placed), self._deps.now_ns()
        )
        if alloc.server_terminal:
            if placed.is_batch and alloc.desired_transition.is_cut_off:
                effects += self.core.step(i.Suspend(is_batch=True), self._deps.now_ns())
            reason = (
                alloc.desired_description or f"The servers set the desired status to {alloc.desired_status}"
            )
            stop = i.Stop(reason=reason, no_delay=alloc.desired_transition.no_shutdown_delay)
            effects += self.core.step(stop, self._deps.now_ns())
        elif has_new_address and self.core.record.phase in (AllocPhase.PREPARING, AllocPhase.RUNNING):
            effects.append(Prepare(again=True))
            # Tasks may listen at the old address, or have told it to their peers, so they restart.
            # Batch tasks do not, because they would lose their progress.
            if not placed.is_batch:
                restart = i.RestartTasks(reason="The node has a new address", with_sidecars=True)
                effects += self.core.step(restart, self._deps.now_ns())
        return effects

    async def _store(self) -> None:
        """Store the record, and tell the tasks whether they may start."""
        problem = ""
        try:
            if self._must_store_alloc:
                await self._deps.store.put_alloc(self.placed.alloc, self.placed.job, self.core.record)
            else:
                await self._deps.store.put_record(self.alloc_id, self.core.record)
            self._dirty = self._must_store_alloc = False
        except (sqlite3.Error, EncampError) as error:
            if not self._dirty:
                log.error("allocation %s: its state cannot be stored: %s", self.alloc_id, error)
            self._dirty = True
            problem = f"The node's local state cannot be written ({error})"
        for runner in self._task_runners.values():
            runner.context.unstored = problem

    # effects

    async def _do(self, effect: Effect) -> None:
        match effect:
            case TaskEffect():
                if self._thaw is not None:
                    self._thaw()
                self._task_runners[effect.task].do(effect)
            case SetTimer():
                self._timers.set(effect.task, effect.timer, (effect.at_ns - self._deps.now_ns()) / 1e9)
                if effect.timer is Timer.GROUP_DELAY and self._services.may_shorten_delay:
                    self._scope.spawn(self._services.shorten_delay(self.placed), "release from the routes")
            case CancelTimer():
                self._timers.cancel(effect.task, effect.timer)
            case AwaitPredecessor():
                self._setup.wait(self.placed)
            case Prepare():
                await self._prepare(again=effect.again)
            case TearDown():
                lacked_space = await self._has_failed_on_low_disk()
                for name, runner in self._task_runners.items():
                    await runner.release(self.core.tasks[name].kept)
                    await runner.hooks.stop()
                await self._setup.tear_down(self.placed)
                self.post(i.TornDown(lacked_space=lacked_space))
            case _:
                raise TypeError(f"unknown effect {type(effect).__name__}")

    async def _has_failed_on_low_disk(self) -> bool:
        if not (self.core.spec.has_workspace and self.core.failed):
            return False
        try:
            use = await asyncio.to_thread(self._deps.disk.use)
        except OSError:
            return False
        return use.is_low

    async def _prepare(self, *, again: bool) -> None:
        """Set up directories and network, and post the result. `again`: it is a repetition, which posts no result."""
        try:
            if network := await self._setup.prepare(self.placed, again=again):
                self.placed = self.placed.connected(network)
                for text in network.warnings:
                    event = task_events.note(EventType.TASK_SETUP, self._deps.now_ns(), text)
                    self.post(i.ForTask(task=self.placed.group.tasks[0].name, input=i.Note(event=event)))
        except (OSError, LookupError, NetworkProblem, DriverError) as error:
            message = str(error) if isinstance(error, DriverError) else explain(error, self.layout)
            if again:
                log.error("allocation %s: %s", self.alloc_id, message)
            else:
                self.post(i.PrepareFailed(message=message))
            return
        if not again:
            self.post(i.Prepared())

    def _report(self) -> None:
        """Bring the services up to date, and report them and the allocation's state if either has changed."""
        update = client_update(self.core, self.placed.alloc)
        if update != self._logged:
            self._log(update)
        instances = self._services.sync(self.placed, self._service_variables())
        if (update, instances) != self._reported:
            self._reported = update, instances
            self._deps.report(update, instances)

    def _service_variables(self) -> dict[str, dict[str, str]]:
        """By task, the variables that its services may use: its delivered environment, and its image's port."""
        variables = {name: runner.context.delivered.env for name, runner in self._task_runners.items()}
        for name in variables:
            handle = self.core.tasks[name].record.handle
            if handle is not None and handle.port:
                variables[name] = {**variables[name], IMAGE_PORT: str(handle.port)}
        return variables

    def _log(self, update: Allocation) -> None:
        status, events = changes_to_log(self._logged, update)
        self._logged = update
        for event in events:
            log.debug("allocation %s (%s): %s", self.alloc_id, update.name, event)
        if status:
            log.info("allocation %s (%s) is %s", self.alloc_id, update.name, status)

    def report_again(self) -> None:
        """Report the current state again, even if it has not changed."""
        self._reported = None
        self._report()

    # requests of users

    @property
    def instances(self) -> tuple[ServiceInstance, ...]:
        """The service instances that it has registered."""
        if self._reported is None:
            return ()
        _, instances = self._reported
        return instances or ()

    @property
    def checks(self) -> Checks:
        """The checks of the allocation's services."""
        return self._services.checks

    def is_running(self, task: str) -> bool:
        core = self.core.tasks.get(task)
        return core is not None and core.record.phase is Phase.RUNNING

    def running(self, task: str) -> tuple[TaskRunner, str]:
        """The runner of a running task, and the driver's id of its current attempt. Raises NotFound, Conflict."""
        core = self.core.tasks.get(task)
        if core is None:
            known = ", ".join(sorted(self.core.tasks))
            raise NotFound(
                f"allocation {self.alloc_id} has no task {task!r} (it has: {known})",
                reason="no_task",
                task=task,
            )
        runner = self._task_runners.get(task)
        if runner is None or core.record.phase not in _ALIVE:
            raise Conflict(f"task {task!r} of allocation {self.alloc_id} is not running")
        return runner, runner.id_of(core.record.attempt)

    def _driver_of(self, task: str) -> tuple[RemoteDriver, str]:
        runner, id_ = self.running(task)
        return runner.driver(), id_

    async def images(self) -> dict[str, tuple[str, ...]]:
        """The digests of its running containers' images, by their names in the job. Raises: DriverError."""
        digests = {}
        for task in self.placed.group.tasks:
            if "image" in task.config and self.core.tasks[task.name].is_running:
                driver, id_ = self._driver_of(task.name)
                digests[str(task.config["image"])] = await driver.image_digests(id_)
        return digests

    async def check_replaceable(self) -> None:
        """Raises Conflict if a replacement could not start, e.g. because a secret or an artifact is gone by now."""
        for name, runner in list(self._task_runners.items()):
            if self.is_leaving or self.placed.job.run or not self.core.tasks[name].record.state.started_at_ns:
                continue
            if why := await runner.hooks.obstacle(runner.driver().capabilities):
                raise Conflict(f'job "{self.placed.job.id}" could not start on another node. {why}')

    async def check_space(self) -> None:
        """Raises Conflict if a task that is stopped now could not start again."""
        runner = next(iter(self._task_runners.values()), None)
        if runner is None:
            return
        if why := await runner.context.lack_of_space():
            raise Conflict(
                f"allocation {self.alloc_id} was not restarted, because it could not start again. {why}; free some "
                "space, or replace it with `encamp alloc stop`"
            )

    def restart(self, task: str, *, all_tasks: bool, reason: str) -> None:
        """Restart one task, all but ended tasks and running sidecars (""), or all tasks. Raises NotFound, Conflict."""
        if self.core.ending:
            raise Conflict(
                f"allocation {self.alloc_id} is stopping or has terminated; it cannot be restarted"
            )
        if self.placed.job.run is not None:
            raise Conflict(f"allocation {self.alloc_id} belongs to a run, which is never repeated")
        is_in_backoff = task in self.core.tasks and self.core.tasks[task].is_in_backoff
        if task and not is_in_backoff:
            self.running(task)  # raises unless it runs
        self.post(i.RestartTasks(reason=reason, task=task, all_tasks=all_tasks, is_staggered=True))

    def rehearse_action(self) -> ActionProgress:
        """Start the action of its rehearsal, unless that has happened, and say how far it is. Raises: Conflict."""
        copy_of = self.placed.job.rehearsal
        if copy_of is None or not copy_of.action:
            raise Conflict(f"allocation {self.alloc_id} belongs to no rehearsal with an action")
        if self._action is None and not self.core.ending:
            self._action = self._scope.spawn(
                run_action(self.placed.group, self.running, copy_of.action), "action"
            )
        if self._action is None or self._action.cancelled():
            return ActionProgress(has_ended=True, failure="its allocation has ended")
        return self._action.result() if self._action.done() else ActionProgress()

    async def signal(self, task: str, signal: str, reason: str) -> None:
        """Send a signal to one running task, or to all. Raises NotFound, Conflict, InvalidInput."""
        if task:
            names = [task]
        else:
            names = [name for name, core in self.core.tasks.items() if core.record.phase in _ALIVE]
        if not names:
            raise Conflict(f"no task of allocation {self.alloc_id} is running")
        for name in names:
            runner, id_ = self.running(name)
            if not runner.driver().capabilities.send_signals:
                raise InvalidInput(f"driver {runner.driver().name!r} of task {name!r} cannot send signals")
            try:
                await runner.driver().signal(id_, signal)
            except DriverError as error:
                raise InvalidInput(
                    f"signal {signal} was not sent to task {name!r}: {error.message}"
                ) from error
            event = task_events.signaling(self._deps.now_ns(), signal, reason)
            self.post(i.ForTask(task=name, input=i.Note(event=event)))


class Timers:
    """Each (task, timer) is set at most once. Setting it again replaces it."""

    def __init__(self, fire: Callable[[str, Timer], None]) -> None:
        self._fire = fire
        self._armed: dict[tuple[str, Timer], asyncio.TimerHandle] = {}

    def set(self, task: str, timer: Timer, delay_s: float) -> None:
        """Set a timer. A time in the past fires at once."""
        self.cancel(task, timer)
        loop = asyncio.get_running_loop()
        self._armed[task, timer] = loop.call_later(max(0.0, delay_s), self._due, task, timer)

    def _due(self, task: str, timer: Timer) -> None:
        self._armed.pop((task, timer), None)
        self._fire(task, timer)

    def cancel(self, task: str, timer: Timer) -> None:
        """Cancel a timer, if it is set."""
        handle = self._armed.pop((task, timer), None)
        if handle is not None:
            handle.cancel()

    def close(self) -> None:
        for handle in self._armed.values():
            handle.cancel()
        self._armed.clear()
