"""Executes the effects of a task's core on the driver, in order, and returns the answers to the core.

Theory: one worker executes one effect after the other, so that a new attempt never starts while the last one is being
destroyed. Only an Abort overtakes other effects: it cancels the launch in progress. A second asyncio task waits for the
end of the current attempt. If a driver cannot do something now (its engine is down), the worker retries for ever, with
backoff. The allocation keeps its resources until the node knows that no process is left of it.

A driver may know that without its engine (`Stranded`). The task has then ended, and its next attempt waits for the
engine's return. If that takes long and another node can run the allocation, the task fails whatever its restart policy.
"""

import asyncio
import logging
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, TypeGuard

from msgspec.structs import replace

from daemon.aio.retry import backoff_s
from daemon.aio.scope import Scope
from daemon.model.errors import EncampError, NotFound
from daemon.model.releases.recipes import spliced
from daemon.model.storage.volume import source_of
from daemon.node.drivers.remote import NoInput, RemoteDriver
from daemon.node.drivers.starts import EndedAgent
from daemon.node.runner import inputs as i
from daemon.node.runner import last_lines, task_events
from daemon.node.runner.alloc_core import AllocCore
from daemon.node.runner.attached import AttachedRun
from daemon.node.runner.effects import Abort, Destroy, Launch, Recover, RunPreStop, StopTask, TaskEffect
from daemon.node.runner.elsewhere import DRIVER_GRACE_S, may_run_elsewhere
from daemon.node.runner.hooks.base import HookError, Running, TaskContext
from daemon.node.runner.hooks.chain import HookChain
from daemon.node.runner.output import flush_output
from daemon.node.runner.patient_stop import stop_patiently
from daemon.node.runner.records import After, Phase
from daemon.node.runner.specs import Role, role_of, runs_for_ever
from daemon.node.runner.taskconfig import Placed, Start, build, task_id
from daemon.node.serve.logs import Place
from plugins.driver import (
    ConfigError,
    DriverError,
    ExitResult,
    Stranded,
    TaskConfig,
    TaskHandle,
    TaskNotFound,
    TaskStats,
)
from plugins.signals import signal_text

log = logging.getLogger("encamp.node")

_RETRY_FIRST_S = 0.2
_RETRY_MAX_S = 15.0
#: if an attempt ended longer ago than this, the agent was down at that time.
_MISSED_NS = 1_000_000_000
#: a task whose end is known so soon after a boot has ended before it. One of a remote engine may have gone on.
_FOUND_ENDED_NS = 15_000_000_000
#: the most effects in the queue. The core never has more than a few in progress.
_QUEUE_MAX = 64
#: how long a start waits for disk space. Then it fails, so that the allocation can move to another node.
SPACE_WAIT_S = 60.0
#: how long a start waits for a server to confirm that a restored batch allocation has not completed already.
_CONFIRM_WAIT_S = 30.0
#: a task that has not ended this long after it was found has survived the boot.
_SURVIVAL_S = 10.0
#: how often a stranded task asks whether its engine is back.
_STRANDED_POLL_S = 1.0
#: how long the end of a task that may have completed its work waits for the engine, which alone has its exit code.
_EXIT_CODE_WAIT_S = 300.0


def _is_container(handle: TaskHandle | None) -> TypeGuard[TaskHandle]:
    return handle is not None and handle.driver in ("docker", "podman")


class TaskRunner:
    """Owned by the allocation's runner. Its asyncio tasks run in the runner's scope."""

    def __init__(
        self,
        context: TaskContext,
        scope: Scope,
        confirmed: asyncio.Event,
        core: AllocCore,
        attached: AttachedRun | None = None,
    ) -> None:
        """It only reads the `core`."""
        self._attached = attached
        self._confirmed = confirmed
        self.context = context
        self._alloc_core = core
        self._core = core.tasks[context.name]
        #: an earlier agent may have started the attempts up to this one.
        self._inherited_attempt = self._core.record.attempt
        self._name = context.name
        self._layout = context.layout
        self._deps = context.deps
        self._scope = scope
        self.hooks = HookChain(context, scope)
        self._queue: asyncio.Queue[TaskEffect] = asyncio.Queue(_QUEUE_MAX)
        self._launch: asyncio.Task[None] | None = None
        self._waiter: asyncio.Task[None] | None = None
        #: end of the standard error log when the attempt started; None: the whole log may belong to the attempt.
        self._stderr_start: Place | None = None
        #: the attempt whose launch has been answered.
        self._answered_attempt = 0
        #: the last attempt that the driver was told to start.
        self.begun_attempt = self._inherited_attempt
        #: the last attempt that was called off.
        self._aborted_attempt = 0
        scope.spawn(self._work(), f"{context.name}/effects")

    def do(self, effect: TaskEffect) -> None:
        """Execute this effect after all earlier ones."""
        if isinstance(effect, Abort):
            self._aborted_attempt = effect.attempt
            if self._launch is not None:
                self._launch.cancel()
        self._queue.put_nowait(effect)

    @property
    def is_attached(self) -> bool:
        """Whether the driver has the current attempt, which after a restart of the agent takes a moment."""
        return self._waiter is not None

    def driver(self) -> RemoteDriver:
        """The task's driver, whatever its health. Raises DriverError when the node does not have it (any more)."""
        name = self.context.task.driver
        driver = self._deps.drivers.held(name)
        if driver is None:
            raise DriverError(f"this node has no driver {name!r} (any more)")
        return driver

    def action(self, name: str) -> list[str]:
        """The command of one of the task's actions. Raises: NotFound."""
        task = self.context.task
        action = next((each for each in task.actions if each.name == name), None)
        if action is None:
            known = ", ".join(sorted(each.name for each in task.actions)) or "none"
            raise NotFound(f"task {self._name!r} has no action {name!r}; it has: {known}", reason="no_action")
        return self.expanded((action.command, *action.args))

    def expanded(self, argv: Iterable[str]) -> list[str]:
        """A command line that runs inside the task, with the task's own variables and paths."""
        delivered = self.context.delivered
        names = self.context.interpolator(self.driver().capabilities, delivered)
        names = names.with_env({**delivered.tokens, **delivered.env})
        return list(spliced([names.text(arg) for arg in argv]))

    def id_of(self, attempt: int) -> str:
        """The driver's id of an attempt."""
        return task_id(self.context.placed().alloc.id, self._name, attempt)

    async def _work(self) -> None:
        pre_stop: asyncio.Task[None] | None = None
        while True:
            effect = await self._queue.get()
            if pre_stop is not None:
                pre_stop.cancel()
            match effect:
                case Launch() if effect.attempt == self._aborted_attempt:
                    pass  # called off while it was still in the queue
                case Launch():
                    self._launch = self._scope.spawn(self._start(effect), f"{self._name}/launch")
                    await asyncio.wait([self._launch])
                    self._launch = None
                case Abort():
                    if self._answered_attempt != effect.attempt:
                        await self._destroy(effect.attempt)
                        self._post(i.Aborted(attempt=effect.attempt))
                case Recover():
                    await self._recover(effect)
                case RunPreStop():
                    pre_stop = self._scope.spawn(self._pre_stop(effect.attempt), f"{self._name}/pre_stop")
                case StopTask():
                    await self._stop(effect)
                case Destroy():
                    if await self._stays(effect):
                        self._stop_watching()
                    else:
                        await self._destroy(effect.attempt)
                    self._post(i.Destroyed(attempt=effect.attempt))
                case _:
                    raise TypeError(f"unknown effect {type(effect).__name__}")

    async def _stays(self, effect: Destroy) -> bool:
        """Whether the attempt's container is kept, with its files, its image and its anonymous volumes."""
        id_ = self.id_of(effect.attempt)
        if not _is_container(effect.kept) or effect.kept.task_id != id_:
            return False
        if self._core.record.paused is not None:
            return True
        self._deps.usage.end(id_, ExitResult())
        try:
            return not await self.driver().confirm_running(id_)
        except DriverError, EncampError, TimeoutError:
            return False  # only its removal makes sure that nothing runs there, and waits for the engine

    async def release(self, kept: TaskHandle | None) -> None:
        """Destroy a container that was kept, when the next attempt runs in another or the allocation ends."""
        if not _is_container(kept):
            return
        try:
            # a restarted agent knows it only by its origin
            for id_ in dict.fromkeys((kept.task_id, kept.origin)):
                with suppress(Stranded):  # the driver removes it when its engine is back
                    await self.driver().destroy(id_)
        except (DriverError, EncampError, TimeoutError) as error:
            log.warning(
                "the stopped container of task %s stays until the agent restarts: %s", kept.task_id, error
            )

    # launch

    async def _start(self, effect: Launch) -> None:
        """Launch an attempt, and tell the core how that went."""
        attempt = effect.attempt
        placed = self.context.placed()
        # restored batch work may have completed already, so give the servers time to say so
        if placed.is_batch and not self._confirmed.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(_CONFIRM_WAIT_S):
                    await self._confirmed.wait()
        try:
            answer = await self._try_start(attempt, effect.resumes)
        except asyncio.CancelledError:
            raise
        except Exception as error:
            # a bug in the driver or in encamp must not leave the task waiting for ever
            log.exception("start of task %s failed", self.id_of(attempt))
            answer = self._failed(attempt, f"unexpected {type(error).__name__}: {error}")
        if isinstance(answer, i.LaunchFailed):
            # a full disk makes any error recoverable, whatever the driver says
            is_recoverable = answer.recoverable or bool(await self.context.lack_of_space())
            if is_recoverable:
                answer = replace(answer, recoverable=True, is_cut_off=await self._is_cut_off())
        self._answered_attempt = attempt
        if isinstance(answer, i.Launched):
            self._start_watching(attempt)
            self._on_running(attempt, recovered=False)
            if _is_container(effect.resumes) and effect.resumes.origin != answer.handle.origin:
                self._scope.spawn(self.release(effect.resumes), f"{self._name}/release")
        self._post(answer)

    async def _is_cut_off(self) -> bool:
        """Whether only the servers could replace the failed task, and no leader responds.

        The leader is asked now, because contact may have been lost only a moment ago.
        """
        return self._core.needs_leader() and not await self._deps.reaches_leader()

    def _on_running(self, attempt: int, *, recovered: bool) -> None:
        driver = self.driver()
        id_ = self.id_of(attempt)
        self.hooks.poststart(Running(driver, id_, recovered=recovered))

        def on_oom(stats: TaskStats) -> None:
            self._post(
                i.OomKills(attempt=attempt, count=stats.oom_kills, peak_bytes=stats.memory_max_usage_bytes)
            )

        self._deps.usage.begin(
            id_, driver, self.context.placed(), self._name, is_new=not recovered, on_oom=on_oom
        )

    async def _try_start(self, attempt: int, resumes: TaskHandle | None) -> i.Launched | i.LaunchFailed:
        """Run the prestart hooks, build the configuration, and call the driver."""
        # the first attempt normally skips this wait: the allocation's directories were just written, so there is space
        if attempt > 1 or self.context.unstored:
            with suppress(TimeoutError):
                async with asyncio.timeout(SPACE_WAIT_S):
                    await self.context.wait_for_space("the start")
            if why := self.context.unstored:
                return self._failed(
                    attempt, f"{why}; free space on the agent's data disk", recoverable=True, setup=True
                )
        await self._deps.drivers.await_detection(self.context.task.driver)
        placed = self.context.placed()
        try:
            driver = self._deps.drivers.get(placed.task(self._name).driver)
        except DriverError as error:
            return self._failed(attempt, error.message, recoverable=error.recoverable)
        if why := self._refusal_of_run(driver, attempt):
            return self._failed(attempt, why, setup=True)
        try:
            start = await self.hooks.prestart(driver.capabilities)
            start.has_run = "image" in self.context.task.config and self._deps.has_run(placed, self._name)
            start.resumes = resumes
            if placed.group.volumes:
                await self._check_volumes_mounted(placed, start)
            config = await asyncio.to_thread(
                build, placed, self._name, attempt, start, layout=self._layout, node=self._deps.view()
            )
        except HookError as error:
            return self._failed(
                attempt, str(error), recoverable=error.recoverable, setup=True, event_type=error.event_type
            )
        except (OSError, EncampError, DriverError) as error:
            recoverable = isinstance(error, OSError) or (isinstance(error, DriverError) and error.recoverable)
            return self._failed(attempt, str(error), recoverable=recoverable, setup=True)
        # output of earlier attempts does not belong to this one
        self._stderr_start = (
            await asyncio.to_thread(last_lines.end, self._layout.root, self._name) if attempt > 1 else None
        )
        config = replace(config, is_first_start=attempt > self._inherited_attempt)
        answer = await self._start_in_driver(driver, config, attempt)
        if isinstance(answer, i.LaunchFailed) and start.lacks_credentials:
            # the registry may refuse the pull only until the servers are back
            return replace(answer, recoverable=True)
        return answer

    def _refusal_of_run(self, driver: RemoteDriver, attempt: int) -> str:
        """Why the task of a run must not start; "" if it may, and for any other task."""
        run = self.context.placed().job.run
        if run is None:
            return ""
        if attempt > 1:
            return "a run is never repeated"
        if self._deps.is_exec_disabled and not run.is_scheduled:
            return "one-off runs are disabled on this node (client.disable_remote_exec)"
        if (run.command or run.is_attached) and not driver.takes_one_off_runs:
            return (
                f"the driver {driver.name!r} can only run a task's own command, with -detach; `encamp exec` runs "
                "a command in a running task"
            )
        return ""

    async def _check_volumes_mounted(self, placed: Placed, start: Start) -> None:
        """Raises OSError if the disk of one of the group's host volumes is no longer mounted."""
        volumes = {**start.volumes, **self._deps.view().host_volumes}
        sources = {source_of(each, placed.alloc.index) for each in placed.group.volumes.values()}
        paths = [volume.path for name, volume in volumes.items() if name in sources]
        await asyncio.to_thread(self._deps.check_mounted, paths)

    async def _start_in_driver(
        self, driver: RemoteDriver, config: TaskConfig, attempt: int
    ) -> i.Launched | i.LaunchFailed:
        self.begun_attempt = attempt
        try:
            if self._attached is None:
                handle = await driver.start(config)
            else:
                handle = await self._attached.start(driver, config)
            return i.Launched(attempt=attempt, handle=handle, stderr_start=self._stderr_start)
        except DriverError as error:
            ended = isinstance(error, EndedAgent)
            return self._failed(attempt, error.message, recoverable=error.recoverable, ended_agent=ended)
        except ConfigError as error:
            return self._failed(attempt, f"the task's config is invalid: {error}")
        except TimeoutError as error:
            return self._failed(attempt, f"the start took too long: {error}", recoverable=True)
        except EncampError as error:
            return self._failed(attempt, error.message, recoverable=True)

    def _failed(self, attempt: int, message: str, **fields: Any) -> i.LaunchFailed:
        return i.LaunchFailed(
            attempt=attempt,
            message=self.context.redact(message),
            jitter=self._deps.random_.random(),
            **fields,
        )

    # end

    def _start_watching(self, attempt: int, *, rebooted: bool = False) -> asyncio.Task[None]:
        self._stop_watching()
        self._waiter = self._scope.spawn(self._watch(attempt, rebooted), f"{self._name}/wait")
        return self._waiter

    def _stop_watching(self) -> None:
        self.hooks.cancel_poststart()
        if self._waiter is not None:
            self._waiter.cancel()
            self._waiter = None

    async def _watch(self, attempt: int, rebooted: bool) -> None:
        """Wait for the end of an attempt, and post `Exited`."""
        began_ns = self._deps.now_ns()
        result = await self._exit_result(attempt)
        if rebooted and result.successful and self._deps.now_ns() - began_ns < _FOUND_ENDED_NS:
            # An exit that is known so soon has happened before the reboot. It is not trusted as a success: the
            # shutdown's signal may have caused it, and the task's files were not flushed.
            result = ExitResult(
                error="it exited with 0, but the machine went down before the agent had seen that"
            )
        if result.oom_kills and self.context.task.fails_on_oom:
            result = replace(result, oom_killed=True)
        ago_ns = time.monotonic_ns() - result.ended_mono_ns if result.ended_mono_ns else 0
        self._deps.usage.end(self.id_of(attempt), result, max(0, ago_ns) / 1e9)
        ended_ns = self._deps.now_ns() - ago_ns if ago_ns > _MISSED_NS else 0  # 0: just now
        placed = self.context.placed()
        if result.successful and not runs_for_ever(placed.job, placed.group, role_of(self.context.task)):
            result = await self._complete(result)
        stderr = "" if result.successful else await self._last_lines()
        resources = placed.alloc.allocated_resources.tasks.get(self._name)
        memory_limit_mb = 0
        if resources is not None:
            memory_limit_mb = resources.memory_max_mb or resources.memory_mb
        self._post(
            i.Exited(
                attempt=attempt,
                result=result,
                ended_ns=ended_ns,
                stderr=stderr,
                memory_limit_mb=memory_limit_mb,
                rebooted=rebooted,
                is_cut_off=await self._is_cut_off(),
                jitter=self._deps.random_.random(),
            )
        )

    async def _complete(self, result: ExitResult) -> ExitResult:
        """Make the work of a task that has exited with 0 durable, because it does not run again."""
        await flush_output(self.context)
        if self.context.task.workspace is not None:
            self.context.post(i.WorkDone())
        why = await self.hooks.complete(lambda: self._core.record.phase is Phase.RUNNING)
        return replace(result, error=why) if why else result

    async def _exit_result(self, attempt: int) -> ExitResult:
        """Wait until the driver reports the end of an attempt. Retries after its errors."""
        tries = 0
        stranded_since_ns = 0
        while True:
            try:
                return await self.driver().wait(self.id_of(attempt))
            except Stranded as error:
                stranded_since_ns = stranded_since_ns or self._deps.now_ns()
                if not self._needs_exit_code() or self._seconds_since(stranded_since_ns) >= _EXIT_CODE_WAIT_S:
                    return ExitResult(error=f"its process has ended, with an unknown status: {error.message}")
            except TaskNotFound as error:
                return ExitResult(error=f"exit status unknown: {error.message}")
            except Exception as error:
                tries += 1
                await self._back_off(f"waiting for the end of {self.id_of(attempt)}", error, tries)

    def _needs_exit_code(self) -> bool:
        """Whether the exit code decides if the task runs again."""
        return self._core.record.phase is Phase.RUNNING and not self._core.spec.on_success

    def _seconds_since(self, time_ns: int) -> float:
        return (self._deps.now_ns() - time_ns) / 1e9

    async def _last_lines(self) -> str:
        """The last lines that the attempt wrote to standard error; "" if the job forbids reporting them, or if its
        secrets cannot be redacted."""
        if not self.context.task.log_config.quote or not self.hooks.can_redact:
            return ""
        delivered = self.context.delivered
        redact = self.context.redact if delivered.first or delivered.later else None
        try:
            return await asyncio.to_thread(
                last_lines.read, self._layout.root, self._name, self._stderr_start, redact
            )
        except (OSError, EncampError) as error:
            log.warning("task %s: its standard error cannot be read: %s", self._name, error)
            return ""

    async def _recover(self, effect: Recover) -> None:
        """Reattach to an attempt of an earlier agent. Retries until the driver can say whether it exists."""
        attempt = effect.attempt
        self._answered_attempt = attempt
        self._stderr_start = Place(*effect.stderr_start) if effect.stderr_start else None
        tries = 0
        while True:
            try:
                await self.driver().recover(effect.handle)
                break
            except (DriverError, TimeoutError, EncampError) as error:
                if isinstance(error, DriverError) and not error.recoverable and self._is_conclusive(error):
                    self._lost(attempt, error.message)
                    return
                tries += 1
                if tries == 1:
                    self._note(f"The driver cannot reattach to the task yet: {error}")
                await self._back_off(f"reattaching to {self.id_of(attempt)}", error, tries)
            except Exception as error:
                log.exception("recovering task %s failed", self.id_of(attempt))
                self._lost(attempt, f"unexpected {type(error).__name__}: {error}")
                return
        waiter = self._start_watching(attempt, rebooted=self._deps.rebooted)
        self._on_running(attempt, recovered=True)
        if self._deps.rebooted:
            # An engine also reattaches to dead containers, and only a task on another machine survives a reboot.
            # So wait briefly for the exit before the task is reported as running.
            await asyncio.wait([waiter], timeout=_SURVIVAL_S)
        if not waiter.done():
            self._post(i.Recovered(attempt=attempt))

    def _is_conclusive(self, error: DriverError) -> bool:
        """Whether the driver's answer is reliable. It is not while the driver cannot work (no supervisor, no
        engine)."""
        name = self.context.task.driver
        info = self._deps.drivers.infos.get(name)
        has_driver = self._deps.drivers.held(name) is not None
        return isinstance(error, TaskNotFound) or not has_driver or (info is not None and info.healthy)

    def _lost(self, attempt: int, why: str) -> None:
        rebooted = self._deps.rebooted
        message = (
            task_events.REBOOTED
            if rebooted
            else f"exit status unknown: the task was gone when the agent restarted ({why})"
        )
        self._post(
            i.Lost(attempt=attempt, message=message, rebooted=rebooted, jitter=self._deps.random_.random())
        )

    async def _pre_stop(self, attempt: int) -> None:
        """Run the `pre_stop` command; the core enforces its timeout.

        Its output is discarded, because users who may not read logs could read it in an event.
        """
        problem = ""
        try:
            # an update may have removed it since
            if (hook := self.context.task.pre_stop) is not None:
                argv = self.expanded((hook.command, *hook.args))
                ended = await self.driver().exec(self.id_of(attempt), argv, tty=False, io=NoInput())
                if not ended.successful:
                    status = signal_text(ended.signal) if ended.signal else f"exit code {ended.exit_code}"
                    problem = ended.error or status
        except (DriverError, EncampError, OSError) as error:
            problem = str(error) or type(error).__name__
        self._post(i.PreStopEnded(attempt=attempt, problem=self.context.redact(problem)))

    async def _stop(self, effect: StopTask) -> None:
        id_ = self.id_of(effect.attempt)
        timeout_s = effect.timeout_ns / 1e9
        busy_timeout_s = effect.busy_timeout_ns / 1e9
        tries = 0
        while self._waiter is not None and not self._waiter.done():
            try:
                if 0 < timeout_s < busy_timeout_s:
                    await stop_patiently(self.driver(), id_, effect.signal, timeout_s, busy_timeout_s)
                else:
                    await self.driver().stop(id_, effect.signal, timeout_s)
                return
            except Exception as error:
                tries += 1
                if tries == 1:
                    self._note(f"The driver could not stop the task and will retry: {error}")
                await self._back_off(f"stopping {id_}", error, tries)

    async def _destroy(self, attempt: int) -> None:
        self._stop_watching()
        self._deps.usage.end(self.id_of(attempt), ExitResult())
        tries = 0
        stranded_since_ns = 0
        while True:
            try:
                await self.driver().destroy(self.id_of(attempt))
                return
            except TaskNotFound:
                return
            except Stranded as error:
                if not self._will_start_again():
                    return
                if not stranded_since_ns:
                    stranded_since_ns = self._deps.now_ns()
                    self._note(f"The task cannot start again until its engine is back: {error.message}")
                if self._seconds_since(stranded_since_ns) >= DRIVER_GRACE_S and await self._should_give_up():
                    self._fail_for_good(
                        f"The task has ended, and its engine has not come back: {error.message}"
                    )
                    return
                await asyncio.sleep(_STRANDED_POLL_S)
            except Exception as error:
                if self._deps.drivers.held(self.context.task.driver) is None:
                    log.error("task %s: %s; the driver cannot clean up after it", self.id_of(attempt), error)
                    return
                tries += 1
                if tries == 1:
                    self._note(f"The driver could not clean up after the task and will retry: {error}")
                await self._back_off(f"removing {self.id_of(attempt)}", error, tries)

    def _will_start_again(self) -> bool:
        """False also during a shutdown or a volume operation, which wait until the task is at rest."""
        record = self._core.record
        is_over = record.killed or record.after is After.DEAD
        return not is_over and self._alloc_core.may_start_tasks

    async def _should_give_up(self) -> bool:
        """Whether a failure now serves the job better than waiting for the engine."""
        if self._core.spec.role is Role.POSTSTOP:
            return True  # it keeps its allocation from ending
        if not await may_run_elsewhere(self.context.placed(), self._deps):
            return False
        return await self._deps.reaches_leader()

    def _fail_for_good(self, message: str) -> None:
        self._post(i.Kill(reason=task_events.driver_failure(self._deps.now_ns(), message), fails=True))

    def _note(self, text: str) -> None:
        self.context.emit(task_events.driver_note(self._deps.now_ns(), text))

    def _post(self, input: i.TaskInput) -> None:
        self.context.post(i.ForTask(task=self._name, input=input))

    async def _back_off(self, what: str, error: BaseException, tries: int) -> None:
        wait_s = backoff_s(tries, first_s=_RETRY_FIRST_S, max_s=_RETRY_MAX_S, random_=self._deps.random_)
        log.warning("%s failed (try %d): %s; retrying in %.1f s", what, tries, error, wait_s)
        await asyncio.sleep(wait_s)
