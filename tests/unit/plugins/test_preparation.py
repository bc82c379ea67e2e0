"""The preparations of a driver's tasks are independent of each other."""

import asyncio
import threading

from plugins.preparation import Preparation


async def test_many_slow_preparations_do_not_hold_back_another():
    release = threading.Event()
    slow = [asyncio.create_task(Preparation(print).run(release.wait)) for _ in range(100)]
    await asyncio.sleep(0)
    try:
        await asyncio.wait_for(Preparation(print).run(lambda: None), 30)
    finally:
        release.set()
        await asyncio.gather(*slow)
