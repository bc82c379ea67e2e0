"""A deadline for another process that leaves out the time in which that process has waited for a CPU.

On an overloaded machine a correct plugin can miss any fixed deadline. Killing it would blame the plugin, and its
restart would add to the load.

Source: the kernel's documentation of scheduler statistics, /proc/PID/schedstat.
"""

import asyncio
from collections.abc import Awaitable
from pathlib import Path

#: a plugin that loops for ever waits for a CPU too, so a deadline is extended to this multiple at most.
EXTENDED_MAX = 4


def run_queue_s(pid: int) -> float:
    """How long the main thread of a process has waited for a CPU so far; 0 if the kernel does not say."""
    try:
        return int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) / 1e9
    except OSError, ValueError, IndexError:
        return 0.0


async def answer_within[T](limit_s: float, pid: int, call: Awaitable[T]) -> T:
    """The result of a call to the process `pid`. Raises: TimeoutError, and what the call raises."""
    now = asyncio.get_running_loop().time
    began_s, queued_before_s = now(), run_queue_s(pid)
    answer = asyncio.ensure_future(call)
    try:
        while not answer.done():
            allowed_s = limit_s + max(0.0, run_queue_s(pid) - queued_before_s)
            left_s = began_s + min(allowed_s, EXTENDED_MAX * limit_s) - now()
            if left_s <= 0:
                raise TimeoutError
            await asyncio.wait([answer], timeout=left_s)
        return answer.result()
    finally:
        answer.cancel()
