"""The backup schedule of a Compose project follows its file."""

import shutil

import pytest

from tests.system.agents.test_compose_mounts import Project
from tests.system.docs.test_compose_page import (
    agent,
    make_agent,
    private_engine,
    private_runtime_directory,
    pytestmark,
)

__all__ = ["agent", "make_agent", "private_engine", "private_runtime_directory", "pytestmark"]


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")
def test_a_removed_key_ends_only_its_own_schedules_and_only_with_consent(agent, private_engine, tmp_path):
    def schedules():
        names = ("shop-named", "shop.app.anonymous", "shop-newer")
        return [agent.json("volume", "status", "-json", name)["Backup"]["Cron"] for name in names]

    (tmp_path / "backups").mkdir()
    target = f'name = "nas"\nrepository = "{tmp_path}/backups"\nlocal = true'
    agent.run("backup-target", "apply", agent.job(target))
    project = Project(agent, private_engine, tmp_path / "shop", ["named:/named", "/anonymous"])
    project.mounts.append("newer:/newer")
    project.settings = {"backup": {"target": "nas", "cron": "@yearly"}}
    project.run()
    project.check_and_write("saved")
    agent.run("volume", "backup", "-job", "shop", limit_s=300)
    own_block = 'name = "shop-newer"\nbackup {\ntarget = "nas"\ncron = "@monthly"\n}'
    agent.run("volume", "create", "-id", "shop-newer", agent.job(own_block))

    project.settings = {}
    assert "cron: never" in project.run(check=False).stderr
    assert "cron: never" in agent.run("deploy", "-f", project.file(), check=False).stderr
    assert schedules() == ["@yearly", "@yearly", "@monthly"]
    assert (
        "ends the scheduled backups" in agent.run("deploy", "-yes", "-f", project.file(), limit_s=120).stderr
    )
    assert schedules() == ["", "", "@monthly"]
    assert "backup" not in project.run().stderr

    project.shell("rm /named/log")
    agent.run("volume", "restore", "-yes", "-job", "shop", limit_s=300)
    project.check_and_write("restored")
