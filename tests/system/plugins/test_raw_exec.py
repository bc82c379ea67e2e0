"""Users, OOM scores and cgroups of raw_exec tasks."""

import os
from pathlib import Path

import pytest

from plugins.driver import DriverError
from tests.support.contracts import output, play, shell


@pytest.mark.root
def test_user_is_honoured_and_may_be_denied(tmp_path):
    async def story(bench):
        for parent in (tmp_path, *tmp_path.parents):
            if str(parent).startswith("/tmp/"):
                parent.chmod(parent.stat().st_mode | 0o055)
        assert await output(bench, shell("id -un; id -gn"), user="nobody") == "nobody\nnogroup\n"
        assert await output(bench, shell("id -u; id -g"), user="12345:54321") == "12345\n54321\n"
        with pytest.raises(DriverError, match="denied_host_uids"):
            await bench.driver.start(bench.task(shell("id"), user="daemon"))
        with pytest.raises(DriverError, match="denied_host_gids"):
            await bench.driver.start(bench.task(shell("id"), user="nobody:bin"))
        with pytest.raises(DriverError, match="'nobody-knows' does not exist"):
            await bench.driver.start(bench.task(shell("id"), user="nobody-knows"))

    play(tmp_path, story, denied_host_uids="1-1", denied_host_gids="2")


@pytest.mark.root
def test_oom_score_and_cgroups(tmp_path):
    async def story(bench):
        machine, why = bench.supervisor.cgroups()
        if why:
            pytest.skip(why)
        script = "cat /proc/self/oom_score_adj; cat /proc/self/cgroup"
        text = await output(bench, shell(script, oom_score_adj=321))
        assert text.startswith("321\n") and f"/{bench.supervisor.cgroup_parent}/" in text
        if machine.version == 1:
            own = Path(machine.roots["pids"]) / f"encamp-override-{os.getpid()}"
            own.mkdir()
            try:
                text = await output(bench, shell(script, cgroup_v1_override={"pids": own.name}))
                assert f"pids:/{own.name}\n" in text and bench.supervisor.cgroup_parent not in text
                assert own.exists(), "a group that is not ours is never removed"
                with pytest.raises(DriverError, match="not a cgroup"):
                    await bench.driver.start(
                        bench.task(shell("true", cgroup_v1_override={"pids": "nowhere"}))
                    )
                with pytest.raises(DriverError, match="'colours' is not mounted"):
                    await bench.driver.start(bench.task(shell("true", cgroup_v1_override={"colours": "x"})))
            finally:
                own.rmdir()

    play(tmp_path, story)
