"""Commands in the folder of a project with environments."""

import json

import pytest

from daemon.cli.connection import connect
from tests.support.cli.repository import commit, git
from tests.support.cli.two_regions import regions

__all__ = ["regions"]

ENVIRONMENTS = {"production": {"name": "shop", "branch": "main"}, "staging": {}, "far": {"context": "abroad"}}


@pytest.fixture
def folder(tmp_path, monkeypatch):
    (folder := tmp_path / "store").mkdir()
    monkeypatch.chdir(folder)
    services = {"web": {"image": "web:1", "restart": "always"}}
    (folder / "compose.yaml").write_text(
        json.dumps({"x-encamp": {"environments": ENVIRONMENTS}, "services": services})
    )
    return folder


@pytest.mark.parametrize("command", [("deploy",), ("job", "run", ".")])
def test_a_branch_is_released_only_as_it_is_committed(encamp, regions, folder, command):
    def release(*words):
        result = encamp(*command, "-detach", "-to", "production", *words)
        return result.err if result.code else "released"

    assert "no git checkout" in release()
    commit(folder, "Begin")
    (folder / "notes").write_text("new")
    assert "uncommitted changes" in release()
    git(folder, "checkout", "-b", "idea")
    commit(folder, "Try it")
    assert "another one is checked out" in release() and regions.job("shop") is None
    git(folder, "checkout", "--detach", "main")
    assert release() == "released"
    git(folder, "checkout", "idea")
    assert release("-any-branch") == "released"


@pytest.mark.parametrize(
    "command",
    ["releases", "job why", "job history", "job inspect", "job status", "job deployments", "job failures"],
)
def test_commands_that_read_need_no_name_in_the_folder(encamp, regions, folder, command):
    encamp("deploy", "-detach", "-to", "staging")
    regions.sleep(1)
    named = encamp(*command.split(), "store-staging")
    assert encamp(*command.split(), "-to", "staging").out == named.out != ""
    if command != "job status":
        assert "`-to staging`" in encamp(*command.split()).err


def test_without_environments_the_folder_alone_names_the_job(encamp, regions, folder):
    (folder / "compose.yaml").write_text(json.dumps({"services": {"web": {"image": "web:1"}}}))
    (folder / ".env").write_text("COMPOSE_PROJECT_NAME=blog\n")
    encamp("deploy", "-detach")
    assert encamp("job", "allocs", "/web").code == 0
    assert '"blog"' in encamp("job", "inspect").out
    assert "prefix" not in encamp("logs", "-tail", "20").err


@pytest.mark.parametrize("command", [("deploy", "-detach"), ("releases",)])
def test_an_environment_selects_its_context(encamp, regions, folder, command, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(folder.parent))
    addresses = []
    monkeypatch.setattr(connect, "connect", lambda address, _: addresses.append(address) or regions)
    assert "abroad" in encamp(*command, "-to", "far").err and not addresses
    assert encamp("context", "set", "abroad", "-address", "tcp://192.0.2.1:4647").code == 0
    encamp(*command, "-to", "far")
    assert addresses[-1] == "tcp://192.0.2.1:4647"
