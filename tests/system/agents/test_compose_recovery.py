"""What a Compose project needs for a recovery: volumes with backups, its files, and the settings of a node."""

import shlex
import shutil
import subprocess
from contextlib import closing

import pytest

from tests.support.engine import api
from tests.support.images import BUSYBOX, busybox_tar, import_image
from tests.system.agents.test_compose_mounts import IDLE, Project
from tests.system.docs.test_compose_page import (
    agent,
    make_agent,
    private_engine,
    private_runtime_directory,
    pytestmark,
)

__all__ = ["agent", "make_agent", "private_engine", "private_runtime_directory", "pytestmark"]


def backed_up(agent):
    return {volume["Name"]: bool(volume["Backup"]) for volume in agent.json("volume", "list", "-json")}


@pytest.mark.parametrize("command", [("job", "run"), pytest.param(("apply", "-yes"), marks=pytest.mark.long)])
def test_a_service_gets_a_volume_with_the_first_image_that_has_one(agent, private_engine, tmp_path, command):
    (tmp_path / "backups").mkdir()
    agent.run(
        "backup-target", "apply", agent.job(f'name = "nas"\nrepository = "{tmp_path}/backups"\nlocal = true')
    )
    project = Project(agent, private_engine, tmp_path / "stacks/shop", ["./empty:/empty"])
    project.settings = {"backup": {"target": "nas"}, "directory": str(project.folder)}
    project.file()
    agent.run(*command, str(project.folder), limit_s=120)
    assert backed_up(agent) == {"shop..folder": True}
    with closing(api(private_engine.endpoint)) as client:
        import_image(client, "store:1", busybox_tar(), ["VOLUME /data"])
    project.others = {"store": IDLE | {"image": "store:1"}}
    project.file()
    agent.run(*command, str(project.folder), limit_s=120)
    assert backed_up(agent) == {"shop..folder": True, "shop.store.anonymous": True}


def test_the_files_of_a_project_come_back_and_make_the_same_job(agent, private_engine, tmp_path):
    project = Project(agent, private_engine, tmp_path / "shop", ["named:/named"])
    project.others = {"db": IDLE | {"environment": {"PASSWORD": "$PASSWORD"}}}
    (project.folder / "live.env").write_text("PASSWORD=hunter2 # from the manager")
    project.run("-env-file", str(project.folder / "live.env"))
    shutil.rmtree(project.folder)
    agent.stop()
    agent.start()
    said = agent.run("job", "source", "shop", str(tmp_path / "back")).stdout
    assert (tmp_path / "back/live.env").read_text() == "PASSWORD=hunter2 # from the manager"
    planned = agent.run(*shlex.split(said.partition("run: encamp ")[2]))
    assert "+/-" not in planned.stdout


def test_an_adopted_folder_below_the_allowed_paths_stays_in_place(
    agent, private_engine, tmp_path, monkeypatch
):
    monkeypatch.setenv("DOCKER_HOST", private_engine.endpoint)
    project = Project(
        agent, private_engine, tmp_path / "stacks/shop", ["./settings:/settings", "named:/named"]
    )
    labels = {"project": "shop", "service": "app", "oneoff": "False"}
    (override := project.folder / "compose.override.yaml").write_text("services: {}")
    labels["project.config_files"] = f"{project.file()},{override}"
    words = ["docker", "run", "--network=none", "--env=VERSION=0", "--volume=shop_named:/named"]
    words += [f"--label=com.docker.compose.{key}={value}" for key, value in labels.items()]
    words += [
        f"--volume={project.folder}/settings:/settings",
        BUSYBOX,
        "sh",
        "-c",
        "echo -n old, >/named/log; echo >/notes; echo >/tmp/scratch",
    ]
    subprocess.run(words, check=True, timeout=60)
    assert f"add `-f {override}`" in agent.run("job", "run", "-adopt", project.file(), check=False).stderr
    said = project.run("-adopt", "-f", str(override)).stdout
    assert f"keep using {project.folder}/settings in place" in said and "copy shop_named" in said
    assert "because no mount has them: /notes. " in said
    (project.folder / "settings/app.conf").write_text("edited")
    assert project.shell("cat /named/log /settings/app.conf") == "old,edited"
    assert backed_up(agent).keys() == {"shop..folder", "shop-named"}
    assert "Warning" not in project.run().stderr


def test_a_plan_names_the_node_and_promises_no_success_before_a_refusal(agent, private_engine, tmp_path):
    project = Project(agent, private_engine, tmp_path / "shop", ["named:/named"])
    [node] = agent.json("node", "status", "-json")
    planned = agent.run("job", "plan", project.file(), check=False)
    assert f"on node {node['Name']}." in planned.stdout and f"on node {node['Name']}." in planned.stderr
    assert "successfully" in planned.stdout
    project.mounts.append("/etc/localtime:/etc/localtime:ro")
    planned = agent.run("job", "plan", project.file(), check=False)
    assert f"`sudo encamp node allow {project.file()}`" in planned.stderr and planned.returncode == 1
    assert "successfully" not in planned.stdout and "would fail" in planned.stdout.splitlines()[-1]
