"""Blocking work for many callers at once."""

import asyncio
import threading

import pytest

from daemon.aio.batches import Batches


class Doubler:
    """Doubles numbers once its gate is open, and cannot do it with 13."""

    def __init__(self, lock=None, most=3):
        self.seen, self.began, self.gate = [], threading.Event(), threading.Event()
        self.batches = Batches(self._work, lock or asyncio.Lock(), most=most)

    def _work(self, items):
        self.seen.append(items)
        self.began.set()
        assert self.gate.wait(10)
        if 13 in items:
            raise ValueError("unlucky")
        return [2 * each for each in items]

    async def ask(self, *items):
        """Queue these; the first of all is at work when it returns."""
        tasks = [asyncio.ensure_future(self.batches.do(each)) for each in items]
        assert await asyncio.to_thread(self.began.wait, 10)
        return tasks


async def test_the_first_caller_goes_alone_and_those_that_wait_go_together_in_their_order():
    doubler = Doubler()
    tasks = await doubler.ask(1, 2, 3, 4, 5)
    doubler.gate.set()
    assert await asyncio.gather(*tasks) == [2, 4, 6, 8, 10]
    assert doubler.seen == [[1], [2, 3, 4], [5]]


async def test_only_the_caller_at_fault_gets_the_error():
    doubler = Doubler()
    tasks = await doubler.ask(1, 2, 13, 4)
    doubler.gate.set()
    results = await asyncio.gather(*tasks, return_exceptions=True)
    assert [str(each) for each in results] == ["2", "4", "unlucky", "8"]


async def test_the_item_of_a_cancelled_caller_is_left_out():
    doubler = Doubler()
    first, second, third = await doubler.ask(1, 2, 3)
    second.cancel()
    doubler.gate.set()
    assert (await first, await third) == (2, 6)
    assert doubler.seen == [[1], [3]]


async def test_others_get_their_results_when_the_caller_that_works_for_them_is_cancelled():
    lock = asyncio.Lock()
    doubler = Doubler(lock)
    async with lock:
        first, second = (asyncio.ensure_future(doubler.batches.do(each)) for each in (1, 2))
        await asyncio.sleep(0)
    await doubler.ask()
    first.cancel()
    await asyncio.sleep(0)
    assert lock.locked() and not first.done()
    doubler.gate.set()
    assert await second == 4
    with pytest.raises(asyncio.CancelledError):
        await first
    assert doubler.seen == [[1, 2]]
