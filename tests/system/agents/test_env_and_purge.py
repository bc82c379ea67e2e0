"""`env` and `job stop -purge -volumes` on a Compose project with real containers."""

import subprocess
import sys

import pytest

from tests.support.harness import environment, wait_for
from tests.support.images import BUSYBOX
from tests.support.shipping import IDLE, make_site

__all__ = ["make_site"]
pytestmark = [pytest.mark.root, pytest.mark.docker, pytest.mark.timeout(400)]

SERVICE = IDLE | {"image": BUSYBOX}


def shell(site, group, line):
    return site.run("alloc", "exec", "-job", "shop", "-group", group, "sh", "-c", line)


def piped(site, text, *words):
    command = [sys.executable, "-m", "daemon.cli.main", *words]
    env = environment() | {"ENCAMP_ADDR": f"ipc://{site.agent.socket}"}
    subprocess.run(command, input=text, text=True, env=env, check=True, capture_output=True)


def test_a_secret_is_set_changed_and_undone(make_site):
    site = make_site()
    picky = {"env_file": ".env", "command": ["sh", "-c", 'test "$$KEY" != bad && exec sleep 9999']}
    site.write("", {"web": SERVICE | picky, "db": SERVICE})
    (site.project / ".env").write_text("KEY=file\nOTHER=file\n")
    piped(site, "line one\n$line two\n", "env", "set", "-new", "shop", "PEM")
    piped(site, "KEY='fir$t'\n", "env", "set", "-file", "-", "shop")
    assert "new value of KEY has no effect" in site.run("deploy")
    assert shell(site, "web", 'echo "$KEY|$OTHER|$PEM"') == "fir$t|file|line one\n$line two\n\n"
    assert shell(site, "db", 'echo "$KEY"') == "\n"

    # the second command follows the rollout that the first has begun
    site.run("env", "set", "-detach", "shop", "KEY=bad")
    output = site.run("env", "set", "shop", "KEY=bad", code=1)
    assert "The change was undone: the job has its earlier values of KEY again" in output
    assert shell(site, "web", "echo $KEY") == "fir$t\n"
    assert "fir$t" not in site.run("env", "list", "shop") + site.run("job", "history", "-p", "shop")
    assert "fir$t" in site.run("env", "list", "-values", "shop/web")
    site.run("env", "unset", "shop", "KEY")
    assert shell(site, "web", "echo $KEY") == "file\n"
    assert 'Did you mean "shop"' in site.run("env", "set", "shpo", "KEY=1", code=1)


@pytest.mark.long
def test_a_change_is_judged_without_the_service_that_was_crashing(make_site):
    site = make_site()
    fragile = {"command": ["sh", "-c", "until test -e /data/broken; do sleep 0.2; done; exit 3"]}
    web = SERVICE | {"command": ["sh", "-c", 'test "$$A" != bad && exec sleep 9999']}
    report = SERVICE | {"command": ["sh", "-c", "echo A=$$A"], "x-encamp": {"cron": "@yearly"}}
    worker = SERVICE | fragile | {"volumes": ["data:/data"]}
    optional = {"env_file": [{"path": ".env", "required": False}]}
    site.write(
        "", {"web": web | optional, "report": report | optional, "worker": worker}, volumes={"data": {}}
    )
    site.run("deploy")
    site.run("exec", "shop/worker", "touch", "/data/broken", code=None)
    wait_for("the crashes", lambda: "keeps restarting" in site.run("job", "why", "shop", code=None), 120)
    assert "worker is still failing" in site.run("env", "set", "shop", "A=good")
    site.run("job", "periodic", "force", "-wait", "shop/report")
    assert "A=good" in site.run("logs", "shop/report")
    output = site.run("env", "set", "shop/web", "A=bad", code=1)
    assert "The change was undone" in output and "worker is still failing" in output


@pytest.mark.long
def test_a_failed_change_is_kept_if_there_is_no_version_to_return_to(make_site):
    site = make_site()
    site.write("", {"web": SERVICE | {"command": ["false"]}})
    site.run("deploy", code=1)
    assert "The change is kept, although" in site.run("env", "set", "shop/web", "A=1", code=1)
    assert "A" in site.run("env", "list", "shop").split()


def test_a_purge_deletes_only_the_volumes_that_the_project_has_made_for_itself(make_site):
    site = make_site()

    def names():
        return sorted(line.split()[1] for line in site.run("volume", "list").splitlines() if "ready" in line)

    site.agent.run(
        "volume", "create", site.agent.job('type = "host"\nname = "shop-given"\nplugin_id = "mkdir"')
    )
    mounts = ["own:/own", "shared:/shared", "given:/given", "/anonymous"]
    volumes = {"own": {}, "shared": {}, "given": {"external": True, "name": "shop-given"}}
    site.write("", {"db": SERVICE | {"volumes": mounts}}, volumes=volumes)
    site.run("deploy")
    shell(site, "db", "touch /own/row /anonymous/row /shared/row")
    file = (site.project / "compose.yaml").read_text()
    shared = {"shared": {"external": True, "name": "shop-shared"}}
    site.write("", {"report": SERVICE | {"volumes": ["shared:/shared:ro"]}}, volumes=shared)
    site.run("deploy", "-name", "reports")
    site.run("job", "stop", "reports")
    (site.project / "compose.yaml").write_text(file)

    assert "takes no prefix" in site.run("job", "stop", "-purge", "-volumes", "-yes", "sho", code=1)
    question = site.run("job", "stop", "-purge", "-volumes", "shop", code=1)
    assert 'delete the volume "shop-own"' in question and 'job "reports" names it too' in question
    assert len(names()) == 4 and shell(site, "db", "ls /own") == "row\n"

    site.run("job", "stop", "-purge", "-volumes", "-yes", "shop")
    assert names() == ["shop-given", "shop-shared"]
    site.run("deploy")
    assert shell(site, "db", "ls /own/* /anonymous/* /shared/* 2>/dev/null; true") == "/shared/row\n"
