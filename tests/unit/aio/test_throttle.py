"""Bursts of work do not stall the loop. The clock moves only when somebody works."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from daemon.aio.scope import Scope
from daemon.aio.throttle import BUDGET_S, Throttle


class Clock:
    """The time of the running loop; `work` takes some of it, as a handler does before its first await."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now_s = 100.0
        monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: self.now_s)

    def work(self, seconds: float) -> None:
        self.now_s += seconds


async def longest_iteration_s(clock: Clock, scope: Scope, jobs: list[Callable[[], Awaitable[None]]]) -> float:
    """Start all jobs at once; the longest time that the loop kept somebody else waiting until all were done."""
    for job in jobs:
        scope.spawn(job(), "job")
    longest_s = 0.0
    while len(scope):
        before_s = clock.now_s
        await asyncio.sleep(0)
        longest_s = max(longest_s, clock.now_s - before_s)
    return longest_s


@pytest.mark.parametrize("each_s", [0.0001, 0.001, 0.015, 0.05])
async def test_a_burst_does_not_stall_the_loop(monkeypatch: pytest.MonkeyPatch, each_s: float) -> None:
    clock, throttle, begun = Clock(monkeypatch), Throttle(), list[int]()

    def job(number: int) -> Callable[[], Awaitable[None]]:
        async def handle() -> None:
            await throttle.admit()
            begun.append(number)
            clock.work(each_s)

        return handle

    async with Scope("test") as scope:
        longest_s = await longest_iteration_s(clock, scope, [job(number) for number in range(1000)])
    assert begun == list(range(1000))
    assert longest_s <= max(2 * BUDGET_S, BUDGET_S + each_s) + 1e-9


async def test_slow_work_after_much_quick_work(monkeypatch: pytest.MonkeyPatch) -> None:
    """What the quick ones were allowed is not what the slow ones get."""
    clock, throttle = Clock(monkeypatch), Throttle()

    async def quick() -> None:
        await throttle.admit()
        clock.work(0.00001)

    async def slow() -> None:
        await throttle.admit()
        clock.work(0.015)

    async with Scope("test") as scope:
        await longest_iteration_s(clock, scope, [quick] * 5000)
        assert await longest_iteration_s(clock, scope, [slow] * 50) <= 2 * BUDGET_S


async def test_who_gives_up_waiting_is_passed_over(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, throttle, begun = Clock(monkeypatch), Throttle(), list[int]()

    async def handle(number: int) -> None:
        await throttle.admit()
        begun.append(number)
        clock.work(BUDGET_S)

    async with Scope("test") as scope:
        tasks = [scope.spawn(handle(number), "job") for number in range(4)]
        await asyncio.sleep(0)
        tasks[2].cancel()
        await scope.drain()
    assert begun == [0, 1, 3]


async def test_without_a_crowd_nobody_waits() -> None:
    throttle = Throttle()
    for _ in range(100):
        waiting = asyncio.ensure_future(throttle.admit())
        await asyncio.sleep(0)
        assert waiting.done()


async def test_other_work_that_fills_each_iteration_does_not_starve_the_queue(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock, throttle = Clock(monkeypatch), Throttle()

    async def handle() -> None:
        await throttle.admit()
        clock.work(BUDGET_S / 100)

    async with Scope("test") as scope:
        for _ in range(1000):
            scope.spawn(handle(), "job")
        for _ in range(40):
            clock.work(2 * BUDGET_S)
            await asyncio.sleep(0)
        assert not len(scope)
