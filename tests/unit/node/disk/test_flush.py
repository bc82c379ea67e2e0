"""Tasks that complete together share a flush, but never one that began before their last write."""

import asyncio
import threading

import pytest

from daemon.node.disk.flush import Flusher


async def test_callers_that_arrive_during_a_flush_share_the_next_one(tmp_path):
    flushes = []
    begun = threading.Event()
    may_end = threading.Event()

    def sync(directory):
        begun.set()
        may_end.wait(30)
        flushes.append(directory)

    flusher = Flusher(sync)
    first = asyncio.ensure_future(flusher.flush(tmp_path))
    await asyncio.to_thread(begun.wait, 30)
    others = [asyncio.ensure_future(flusher.flush(tmp_path)) for _ in range(20)]
    asyncio.get_running_loop().call_soon(may_end.set)
    await asyncio.gather(first, *others)
    assert flushes == [tmp_path] * 2


async def test_a_failure_reaches_its_caller_and_is_not_remembered(tmp_path):
    errors = [OSError("the disk is gone")]

    def sync(directory):
        if errors:
            raise errors.pop()

    flusher = Flusher(sync)
    with pytest.raises(OSError, match="the disk is gone"):
        await flusher.flush(tmp_path)
    await flusher.flush(tmp_path)
