"""Behind a proxy, the run of a vanished client ends, and that of a client that is only blocked goes on."""

import asyncio
import re
import subprocess
import sys

import pytest

from tests.support.harness import environment, wait_for, with_word
from tests.support.silent_proxy import silent_proxy
from tests.system.agents.test_once import JOB

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.real_time, pytest.mark.timeout(300)]

OUTPUT_BYTES = 50_000_000


async def once_through(proxy, script):
    words = ("once", "-no-i", "shop", "sh", "-c", f"echo up; {script}")
    env = environment() | {"ENCAMP_ADDR": f"http://127.0.0.1:{proxy.port}"}
    client = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "daemon.cli.main", *words, env=env, stdout=subprocess.PIPE
    )
    assert await client.stdout.readline() == b"up\n"
    return client


async def test_only_the_run_of_the_vanished_client_ends(make_agent):
    agent = make_agent().start()
    port = int(re.findall(r"HTTP API listening on http://127.0.0.1:(\d+)", agent.log.read_text())[-1])
    agent.run("job", "run", "-detach", agent.job(JOB % ("raw_exec", "")))
    async with silent_proxy(port) as lost, silent_proxy(port) as working:
        blocked = await once_through(working, f"head -c {OUTPUT_BYTES} /dev/zero")
        vanished = await once_through(lost, "exec sleep 86399")
        lost.is_silent = True
        vanished.kill()
        await vanished.wait()
        try:
            await asyncio.wait_for(lost.closed_by_server.wait(), 45)
            assert with_word("86399", agent.relatives())
            await asyncio.to_thread(
                wait_for, "its end", lambda: not with_word("86399", agent.relatives()), 90
            )
        finally:
            output, _ = await blocked.communicate()
        assert (len(output), blocked.returncode) == (OUTPUT_BYTES, 0)
