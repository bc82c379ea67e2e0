"""`python -m tests.meta.bench.tui_screen NODES`: the terminal UI with many nodes, measured from inside."""

import asyncio
import gc
import json
import sys
import time
from pathlib import Path
from typing import Any

#: keys that are measured, again and again: lines, screens, ends.
KEYS = ("j", "j", "k", "pagedown", "pageup", "G", "g")
ROUNDS = 30
REST_S = 5.0


async def measure(nodes: int) -> dict[str, float]:
    """Keys, rest."""
    from contrib.pictures.stage import StageTui

    app = StageTui(nodes=nodes, first="nodes")
    app.meter.runner.answers.varies = True
    painted = asyncio.Event()
    real = app._display

    def display(screen: Any, renderable: Any) -> None:
        """As in a terminal: the bytes are made, and written nowhere."""
        if hasattr(renderable, "render_segments"):
            renderable.render_segments(app.console)
        real(screen, renderable)
        painted.set()

    app._display = display  # type: ignore[method-assign]
    async with app.run_test(size=(120, 40)) as pilot:
        await painted.wait()
        await pilot.pause(1.0)
        times = []
        for number in range(ROUNDS * len(KEYS)):
            painted.clear()
            at = time.perf_counter()
            app.simulate_key(KEYS[number % len(KEYS)])
            await asyncio.wait_for(painted.wait(), 5)
            times.append(1000 * (time.perf_counter() - at))
            await asyncio.sleep(0.01)
        used = time.process_time()
        await asyncio.sleep(REST_S)
        rest = 100 * (time.process_time() - used) / REST_S
    times.sort()
    status = Path("/proc/self/status").read_text()
    return {
        "key_ms": times[len(times) // 2],
        "key_95_ms": times[int(len(times) * 0.95)],
        "rest_percent": rest,
        "memory_mb": int(status.partition("VmHWM:")[2].split()[0]) / 1000,
    }


if __name__ == "__main__":
    # as every command does (daemon/cli/main.py)
    gc.set_threshold(50_000, 10, 10)
    print(json.dumps(asyncio.run(measure(int(sys.argv[1])))))
