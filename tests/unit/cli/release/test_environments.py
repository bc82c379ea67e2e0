"""Commands in the folder of a project with environments."""

import json

import pytest

from daemon.cli.connection import connect
from daemon.cli.git import commit_of
from daemon.cli.release.environments import require_branch, require_files_of
from daemon.compose.environments import Environment
from daemon.compose.project import Options
from daemon.compose.read import read_compose
from daemon.model.errors import Conflict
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


def test_a_checkout_that_is_behind_the_images_is_told_to_catch_up(folder):
    commit(folder, "Begin")
    with pytest.raises(Conflict, match=r"check that commit out .*`git pull`; or add -any-branch"):
        require_branch(Environment("production", "shop", branch="main"), folder, "a" * 40)


def test_a_secret_reaches_no_other_environment_unasked(encamp, regions, folder):
    project = json.loads((folder / "compose.yaml").read_text()) | {"secrets": {"key": {"file": "key.txt"}}}
    project["services"]["web"]["secrets"] = ["key"]
    (folder / "compose.yaml").write_text(json.dumps(project))
    release = ("deploy", "-detach", "-now", "-to", "staging")
    for content in ("of staging", "of production"):
        (folder / "key.txt").write_text(content)
        assert "add -mine key" in encamp(*release, "-yes").err
        assert encamp(*release, "-mine", "key").code == encamp(*release).code == 0


@pytest.mark.parametrize("file", ["compose.yaml", "app.json"])
def test_a_promotion_takes_no_files_of_a_later_commit(folder, file):
    write(folder, {}, volumes=["./app.json:/app.json:ro"])
    (folder / "app.json").write_text("{}")
    commit(folder, "Begin")
    tried = commit_of(folder)
    plan = read_compose((folder / "compose.yaml").read_bytes(), "compose.yaml", Options(to="staging")).plan
    (folder / "main.js").write_text("only in the image")
    commit(folder, "Go on")
    require_files_of(tried, folder, plan)
    (folder / file).write_text("# untried")
    with pytest.raises(Conflict, match=f"{file} has changed since"):
        require_files_of(tried, folder, plan)


def write(folder, staging, **web):
    project = {"x-encamp": {"environments": {"staging": staging}}, "services": {"web": {"image": "a"} | web}}
    (folder / "compose.yaml").write_text(json.dumps(project))


@pytest.mark.parametrize("command", [("deploy",), ("job", "run", ".")])
@pytest.mark.parametrize("web", [{"env_file": ".env"}, {"environment": {"URL": "a:${KEY}"}}])
def test_no_release_goes_without_the_values_of_development_unasked(encamp, regions, folder, command, web):
    write(folder, {}, **web)
    (folder / ".env").write_text("KEY=development\n")
    refused = encamp(*command, "-detach", "-to", "staging")
    assert refused.code == 1 and regions.job("store-staging") is None
    for words in (".env is not read for environments", "`env_file:`", "env set -new store-staging"):
        assert words in refused.err
    encamp("env", "set", "-new", "store-staging", "KEY=own")
    assert encamp(*command, "-detach", "-to", "staging").code == 0


def test_a_variable_that_shapes_the_job_needs_a_value(encamp, regions, folder):
    write(folder, {}, image="web:1${SUFFIX}")
    assert "SUFFIX has no value" in encamp("deploy", "-detach", "-to", "staging").err
    assert regions.job("store-staging") is None


@pytest.mark.parametrize("origin", ["purge", "env set"])
def test_a_fresh_clone_deploys_with_values_that_wait_in_the_cluster(encamp, regions, folder, origin):
    write(folder, {"env_file": "staging.env"}, env_file=".env", environment={"URL": "a:${KEY}"})
    deploy = ("deploy", "-detach", "-to", "staging")
    refusal = encamp(*deploy).err
    assert '"store-staging" is deployed for the first time' in refusal and "`name:`" in refusal
    if origin == "purge":
        (folder / "staging.env").write_text("KEY=hunter1\nOTHER=hunter2\n")
        encamp(*deploy)
        (folder / "staging.env").unlink()
        encamp("job", "stop", "-purge", "-yes", "-detach", "store-staging")
        regions.sleep(5)
    else:
        encamp("env", "set", "-new", "store-staging", "KEY=hunter1", "OTHER=hunter2")
    assert regions.job("store-staging") is None
    result = encamp(*deploy)
    assert result.code == 0 and "warning" not in result.err
    values = encamp("env", "list", "-values", "store-staging").out
    assert "a:hunter1" in values and "hunter2" in values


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
