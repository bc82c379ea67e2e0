"""Repeats the checks of all allocations, in a thread with an event loop of its own.

Theory: checks must never delay the node's heartbeats, so they do not run in the agent's loop. The thread starts with
the first check. Each check has a task, which goes on as long as its probe stays the same: an allocation that is updated
in place keeps its checks. A failure counts only after half an interval, so that a new allocation has time to start.
Until a check first passes, it is also tried between its intervals, where only a success counts.
Only a script is started from the agent's loop, which owns the tasks.
"""

import asyncio
import threading
from collections.abc import Callable, Collection, Coroutine, Mapping

from msgspec.structs import replace

from daemon.node.services import connections
from daemon.node.services.probes import Probe, Result
lazy from daemon.node.services.probe import run

#: called in the agent's loop with the id of a check and its result.
OnResult = Callable[[str, Result], None]
#: runs a script check, in the agent's loop. It is told whether the try is an early one.
RunScript = Callable[[Probe, bool], Coroutine[None, None, Result]]
#: seconds until the thread has ended.
_END_S = 5.0
#: the pause before an early try is this part of the time since the start, so a slow program is not tried in vain.
_EARLY_SHARE = 0.15
#: its least length; and that between two tries of a script, which costs a process, with Docker 50 ms of CPU time.
_EARLY_S, _EARLY_SCRIPT_S = 0.05, 0.2
#: what applications respond to a `Host` header that they do not know.
_UNKNOWN_HOST = (400, 403, 404, 421)


class Prober:
    """Owned by the node agent. `set_checks` may be called as long as it is not closed."""

    def __init__(self) -> None:
        self._agent_loop: asyncio.AbstractEventLoop | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        #: allocation -> check -> its probe and its task. Only the thread uses it.
        self._running: dict[str, dict[str, tuple[Probe, asyncio.Task[None]]]] = {}

    def set_checks(
        self, alloc_id: str, probes: Mapping[str, Probe], on_result: OnResult, run_script: RunScript
    ) -> None:
        """Replace the running checks of an allocation."""
        if self._loop is None:
            if not probes:
                return
            self._start()
        assert self._loop is not None
        self._loop.call_soon_threadsafe(self._apply, alloc_id, dict(probes), on_result, run_script)

    def _start(self) -> None:
        self._agent_loop = asyncio.get_running_loop()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(
            target=self._run_thread, args=(self._loop,), name="checks", daemon=True
        )
        self._thread.start()

    @staticmethod
    def _run_thread(loop: asyncio.AbstractEventLoop) -> None:
        asyncio.set_event_loop(loop)
        loop.run_forever()
        left = asyncio.all_tasks(loop)
        for task in left:
            task.cancel()
        loop.run_until_complete(asyncio.gather(*left, return_exceptions=True))
        loop.close()

    # in the thread

    def _apply(
        self, alloc_id: str, probes: dict[str, Probe], on_result: OnResult, run_script: RunScript
    ) -> None:
        running = self._running.setdefault(alloc_id, {})
        for check_id, (probe, task) in list(running.items()):
            if probes.get(check_id) != probe:
                task.cancel()
                del running[check_id]
        for check_id, probe in probes.items():
            if check_id not in running:
                running[check_id] = (
                    probe,
                    asyncio.ensure_future(self._repeat(check_id, probe, on_result, run_script)),
                )
        if not running:
            del self._running[alloc_id]

    async def _repeat(self, check_id: str, probe: Probe, on_result: OnResult, run_script: RunScript) -> None:
        assert self._agent_loop is not None
        now_s = asyncio.get_running_loop().time
        starting_s = probe.start_period_s
        began_s, has_passed = now_s(), False
        due_s = now_s() + (probe.start_interval_s or probe.interval_s) / 2
        least_s = _EARLY_S
        while True:
            early_s = max(least_s, _EARLY_SHARE * (now_s() - began_s))
            is_early = not has_passed and now_s() + early_s < due_s
            await asyncio.sleep(early_s if is_early else due_s - now_s())
            least_s = _EARLY_SCRIPT_S if probe.type == "script" else _EARLY_S
            result = await self._run(probe, run_script, is_early)
            if probe.route_host and result.code in _UNKNOWN_HOST:
                named = replace(probe, header=(*probe.header, ("Host", probe.route_host)), route_host="")
                second = await self._run(named, run_script, is_early)
                if second.code and second.code not in _UNKNOWN_HOST:
                    probe, result = named, second
            if is_early and not result.good:
                continue
            try:
                self._agent_loop.call_soon_threadsafe(on_result, check_id, result)
            except RuntimeError:
                return  # the agent's loop is closed
            starting_s -= probe.start_interval_s
            if result.good:
                starting_s, has_passed = 0.0, True
            due_s = now_s() + (probe.start_interval_s if starting_s > 0 else probe.interval_s)

    async def _run(self, probe: Probe, run_script: RunScript, is_early: bool) -> Result:
        assert self._agent_loop is not None
        try:
            if probe.type == "script":
                return await asyncio.wrap_future(
                    asyncio.run_coroutine_threadsafe(run_script(probe, is_early), self._agent_loop)
                )
            return await run(probe)
        except Exception as error:
            # a check that stopped running would keep its last result for ever
            return Result(good=False, output=f"the check could not be run: {error!r}", is_inconclusive=True)

    # in the agent's loop

    async def has_connections(self, listeners: Collection[connections.Listener]) -> bool:
        """Whether a client is connected to any of these ports."""
        return await connections.has_connections(listeners)

    def close(self) -> None:
        """End all checks. Idempotent."""
        loop, thread, self._loop = self._loop, self._thread, None
        if loop is not None and thread is not None:
            loop.call_soon_threadsafe(loop.stop)
            thread.join(_END_S)
