"""Deadlines: as `asyncio.timeout`, by one timer."""

import asyncio
import time

import pytest

from daemon.aio.deadlines import STEP_S, Deadlines


async def test_what_takes_too_long_is_ended_and_the_task_goes_on() -> None:
    deadlines, begun = Deadlines(), time.monotonic()
    with pytest.raises(TimeoutError):
        with deadlines.within(0.05):
            await asyncio.Event().wait()
    assert 0.05 <= time.monotonic() - begun < 5
    task = asyncio.current_task()
    assert task is not None and task.cancelling() == 0
    with deadlines.within(30):
        await asyncio.sleep(0)


async def test_the_earliest_passes_first_whatever_the_order_of_their_making() -> None:
    deadlines, ended = Deadlines(), list[float]()

    async def wait(seconds: float) -> None:
        try:
            with deadlines.within(seconds):
                await asyncio.Event().wait()
        except TimeoutError:
            ended.append(seconds)

    limits = [4 * STEP_S, STEP_S, 7 * STEP_S, 2 * STEP_S]
    async with asyncio.timeout(10):
        await asyncio.gather(*map(wait, limits))
    assert ended == sorted(limits)


async def test_without_a_limit_and_for_who_is_done_in_time_nothing_happens() -> None:
    deadlines = Deadlines()
    with deadlines.within(None):
        await asyncio.sleep(0)
    with deadlines.within(STEP_S / 2):
        await asyncio.sleep(0)
    # that moment passes before this one does.
    with pytest.raises(TimeoutError):
        with deadlines.within(3 * STEP_S):
            await asyncio.Event().wait()


async def test_an_error_and_somebody_elses_cancellation_stay_what_they_are() -> None:
    deadlines = Deadlines()
    with pytest.raises(KeyError):
        with deadlines.within(30):
            raise KeyError("x")

    async def wait() -> None:
        with deadlines.within(30):
            await asyncio.Event().wait()

    task = asyncio.create_task(wait())
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_a_cancellation_that_comes_with_the_deadline_counts() -> None:
    deadlines = Deadlines()

    async def wait() -> None:
        limit = deadlines.within(30)
        with limit:
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                limit.expire()
                raise

    task = asyncio.create_task(wait())
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
