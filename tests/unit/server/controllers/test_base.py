"""The loop that all controllers share: when it reconciles, pauses and retries."""

import asyncio

import pytest

from daemon.model.errors import Unavailable
from daemon.server.controllers.base import Controller
from tests.support.serverkit import Kit, cancelled


class Scripted(Controller):
    """Each pass takes the next outcome, and records its time."""

    work = "scripts"
    failure = "it did not work"
    retry_s = 5.0

    def __init__(self, kit: Kit, *outcomes: object) -> None:
        super().__init__(kit.server.context)
        self.outcomes = list(outcomes)
        self.began_s = asyncio.get_running_loop().time()
        self.passes: list[float] = []

    async def reconcile(self) -> float | None:
        self.passes.append(round(asyncio.get_running_loop().time() - self.began_s, 1))
        outcome = self.outcomes.pop(0) if self.outcomes else None
        if isinstance(outcome, Exception):
            raise outcome
        return await outcome() if callable(outcome) else outcome


async def run_for(controller: Controller, seconds: float) -> None:
    task = asyncio.create_task(controller.run())
    await asyncio.wait([task], timeout=seconds)
    await cancelled(task)


async def test_it_waits_as_long_as_a_pass_says_or_until_it_is_woken(kit: Kit) -> None:
    controller = Scripted(kit, 2.0, 30.0, None)
    asyncio.get_running_loop().call_later(10, controller.wake)
    await run_for(controller, 100)
    assert controller.passes == [0, 2, 10]


async def test_a_failed_pass_is_retried_and_logged_once(kit: Kit, caplog: pytest.LogCaptureFixture) -> None:
    controller = Scripted(
        kit, Unavailable("no quorum"), Unavailable("no quorum"), 1.0, Unavailable("no quorum")
    )
    await run_for(controller, 100)
    assert controller.passes == [0, 5, 10, 11, 16]
    assert caplog.text.count("it did not work: no quorum") == 2


async def test_a_change_during_a_pass_is_not_missed_and_slow_passes_pause_longer(kit: Kit) -> None:
    async def slow() -> None:
        controller.wake()
        await asyncio.sleep(0.5)

    async def quick() -> None:
        controller.wake()

    controller = Scripted(kit, quick, slow)
    controller.pause_s = 0.2
    await run_for(controller, 100)
    assert controller.passes == [0, 0.2, 2.7]
