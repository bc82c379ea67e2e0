"""A plugin is blamed only for the time in which it could have answered."""

import asyncio
import os
import subprocess
import sys

import pytest

from plugins.hosts import deadline
from plugins.kit_bench import eventually
from tests.support.virtual_time import TestLoop as VirtualLoop


def outcome(monkeypatch, *, answers_after_s, share_queued):
    """The result of a call with a limit of 10 s, and when it came."""

    async def call():
        now = asyncio.get_running_loop().time
        began = now()
        monkeypatch.setattr(deadline, "run_queue_s", lambda pid: 7 + share_queued * (now() - began))
        try:
            # sleep: virtual time
            result = await deadline.answer_within(10, 1, asyncio.sleep(answers_after_s, "answer"))
        except TimeoutError:
            result = "timeout"
        return result, round(now() - began)

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(call())


@pytest.mark.parametrize(
    ("answers_after_s", "share_queued", "expected"),
    [
        (9, 0.0, ("answer", 9)),
        (11, 0.0, ("timeout", 10)),
        (30, 0.9, ("answer", 30)),
        (30, 0.5, ("timeout", 20)),
        (1000, 1.0, ("timeout", 40)),
    ],
)
def test_time_in_the_run_queue_extends_the_deadline(monkeypatch, answers_after_s, share_queued, expected):
    assert outcome(monkeypatch, answers_after_s=answers_after_s, share_queued=share_queued) == expected


@pytest.mark.skipif(
    not os.path.exists("/proc/self/schedstat"), reason="the kernel has no scheduler statistics"
)
async def test_the_kernel_reports_the_time_in_the_run_queue():
    code = f"import os\nos.sched_setaffinity(0, [{min(os.sched_getaffinity(0))}])\nwhile True: pass"
    rivals = [subprocess.Popen([sys.executable, "-c", code]) for _ in range(2)]
    try:
        await eventually(lambda: deadline.run_queue_s(rivals[0].pid) > 0.05, "time in the run queue", 60)
    finally:
        for rival in rivals:
            rival.kill()
            rival.wait()
    assert deadline.run_queue_s(rivals[0].pid) == 0
