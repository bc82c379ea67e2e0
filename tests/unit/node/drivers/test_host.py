"""Calls to the drivers' thread end promptly, whenever they are cancelled."""

import asyncio
import inspect
import threading

import pytest

from daemon.node.drivers.host import DriverHost


@pytest.fixture
async def host():
    host = DriverHost()
    host.start()
    yield host
    await host.stop()


async def test_a_call_that_is_cancelled_before_it_begins_ends_at_once(host):
    is_free = threading.Event()
    host.loop.call_soon_threadsafe(is_free.wait)
    work = asyncio.Event().wait()
    call = asyncio.create_task(host.call(work))
    # sleep: one turn of the loop each, for the call to be sent and for its cancellation
    await asyncio.sleep(0)
    call.cancel()
    await asyncio.sleep(0)
    is_free.set()
    await asyncio.wait([call], timeout=10)
    assert call.cancelled()
    assert inspect.getcoroutinestate(work) == inspect.CORO_CLOSED


async def test_a_cancelled_call_waits_for_the_cleanup_of_the_driver(host):
    has_begun = threading.Event()
    steps = []

    async def work():
        try:
            has_begun.set()
            await asyncio.Event().wait()
        finally:
            await asyncio.to_thread(steps.append, "cleaned up")

    call = asyncio.create_task(host.call(work()))
    await asyncio.to_thread(has_begun.wait)
    call.cancel()
    with pytest.raises(asyncio.CancelledError):
        await call
    assert steps == ["cleaned up"]
