"""How late the event loop is, and for how long the garbage collector stops it."""

import asyncio
import gc
import time

import pytest

from daemon.agent.loop_lag import WINDOW_S, LoopLag, Peak
from tests.support.clusterkit import until


def test_a_peak_is_remembered_for_one_to_two_minutes() -> None:
    peak = Peak()
    peak.add(3.0, 100.0)
    peak.add(1.0, 101.0)
    assert (peak.total_s, peak.count, peak.recent_s(101.0)) == (4.0, 2, 3.0)
    peak.add(0.5, 100.0 + WINDOW_S)
    assert peak.recent_s(100.0 + WINDOW_S) == 3.0
    assert peak.recent_s(100.0 + 2 * WINDOW_S) == 0.5
    assert peak.recent_s(100.0 + 9 * WINDOW_S) == 0.0


@pytest.mark.thorough
async def test_what_blocks_the_loop_is_seen() -> None:
    beats = []
    loop_lag = LoopLag(lambda: beats.append(time.monotonic()))
    task = asyncio.create_task(loop_lag.run())
    await until("a beat", lambda: beats)
    busy_until = time.monotonic() + 0.6
    while time.monotonic() < busy_until:
        pass
    gc.collect()
    await until("the delay to be seen", lambda: loop_lag.lag.recent_s(time.monotonic()) > 0.2)
    assert loop_lag.collections.count >= 1 and loop_lag.collections.total_s > 0
    task.cancel()
    await asyncio.wait([task])
    assert loop_lag._collecting not in gc.callbacks
