"""A helper process that hangs is killed, and one that is slow is not."""

import asyncio
import signal
import sys
from contextlib import closing

import pytest

from plugins.helpers import hangs, watchdog
from plugins.helpers.hangs import Activity, Silence
from plugins.helpers.kinds import PROXY
from plugins.helpers.pings import Pings


def seconds_until_hung(share, *, is_working):
    silence = Silence()
    for second in range(1, 301):
        silence.add(Activity(cpu_s=1000 + second * share, is_working=is_working))
        if silence.hang:
            return second
    return None


@pytest.mark.parametrize(
    ("share", "is_working", "seconds"),
    [
        pytest.param(0, False, 8, id="stopped"),
        pytest.param(0.01, False, 8, id="deadlocked, with a timer"),
        pytest.param(1, True, 21, id="spinning"),
        pytest.param(16, True, 21, id="spinning on many cores"),
        pytest.param(0.05, True, None, id="beside 40 busy loops on two cores"),
        pytest.param(0, True, None, id="waiting for a disk"),
    ],
)
def test_silence_counts_only_while_a_process_could_respond(share, is_working, seconds):
    assert seconds_until_hung(share, is_working=is_working) == seconds


HELPER = """
import asyncio, os, signal, sys, threading
from plugins.helpers.pings import answer_pings

async def main():
    answer_pings()
    exec(await asyncio.to_thread(sys.stdin.readline))

asyncio.run(main())
"""


@pytest.mark.parametrize(
    "hang", ["os.kill(os.getpid(), signal.SIGSTOP)", "threading.Event().wait()", "while True: pass"]
)
async def test_a_process_lives_while_it_responds_and_is_killed_when_it_hangs(hang, monkeypatch):
    for module, name, seconds in (
        (watchdog, "_INTERVAL_S", 0.01),
        (watchdog, "SAMPLE_S", 0.02),
        (hangs, "BUSY_MAX_S", 0.3),
    ):
        monkeypatch.setattr(module, name, seconds)
    with closing(Pings()) as pings:
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-c",
            HELPER,
            stdin=asyncio.subprocess.PIPE,
            env=pings.env,
            pass_fds=[pings.fd],
            # the kernel sends SIGHUP to a process group that is orphaned while it has a stopped member
            start_new_session=True,
        )
        await pings.ping()
        responses = asyncio.Semaphore(0)

        async def ping():
            await pings.ping()
            responses.release()

        with closing(watchdog.Watchdog(PROXY, process.pid, ping)):
            for _ in range(30):
                await responses.acquire()
            assert process.returncode is None
            await process.communicate(hang.encode())
        assert process.returncode == -signal.SIGKILL
