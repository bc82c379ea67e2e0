"""The test of script checks that the contract of every driver with a shell includes."""

import asyncio
import uuid

import psutil

from daemon.model.networking.service import Health
from daemon.node.services.probes import Probe
from daemon.node.services.script import run_script
from tests.support.nodekit import until


def _sleepers(seconds):
    return [each for each in psutil.process_iter(["cmdline"]) if each.info["cmdline"] == ["sleep", seconds]]


class ScriptChecks:
    def test_a_script_check_that_hangs_ends_with_its_children(self, tmp_path):
        seconds = str(uuid.uuid4().int % 10**8 + 1000)
        # an orphan, a child in a session of its own, and a plain child
        hang = f"(sleep {seconds} &); setsid sleep {seconds} & sleep {seconds}; true"

        async def story(bench):
            task = bench.task(self.sleeping())
            await bench.driver.start(task)

            def run(script, timeout_s=60):
                argv = ("/bin/sh", "-c", script)
                probe = Probe(type="script", host="", port=0, interval_s=1, timeout_s=timeout_s, argv=argv)
                return run_script(lambda _: (bench.driver, task.id), lambda _, argv: [*argv], probe)

            hanging = asyncio.ensure_future(run(hang))
            await until(lambda: len(_sleepers(seconds)) == 3)
            # on a busy machine, the exec driver removes this file before the supervisor has read it
            for pid_file in tmp_path.rglob("exec-????????????"):
                pid_file.unlink()
            hanging.cancel()  # as the timeout does
            await asyncio.wait([hanging])
            await until(lambda: not _sleepers(seconds))
            warning = await run("echo low on space; exit 1")
            assert (warning.status, warning.output) == (Health.WARNING, "low on space\n")
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)
