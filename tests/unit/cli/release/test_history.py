"""What the cluster records of releases, and how that keeps colleagues from undoing each other's work."""

import json
import shutil
import socket
import uuid

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.jobspec.diff import diff_jobs
from daemon.jobspec.render import render_diff
from daemon.model.errors import Conflict
from daemon.model.job import MigrationBasis
from daemon.model.storage.volume import DynamicVolume
from tests.support.cli.repository import commit, git
from tests.support.cli.two_regions import job_text, regions

__all__ = ["regions"]

PROJECT = json.dumps({"services": {"web": {"image": "web:1", "restart": "always"}}})


class Shop:
    def __init__(self, encamp, regions, folder):
        self.encamp, self.regions, self.folder = encamp, regions, folder
        folder.mkdir()

    def write(self, code, folder=None):
        top = f'meta {{ code = "{code}" }}\nupdate {{ auto_revert = true }}'
        text = job_text("shop", top, end="failed" if code == "crash" else "")
        ((folder or self.folder) / "shop.nomad.hcl").write_text(text)

    def run(self, *words):
        """A command, and the time that its rollout needs."""
        result = self.encamp(*words)
        self.regions.sleep(5)
        return result

    def deploy(self, code, *words):
        self.write(code)
        return self.run("deploy", "-detach", *words, str(self.folder))

    @property
    def code(self):
        return self.regions.job("shop").meta["code"]

    def lines(self):
        versions = json.loads(self.encamp("releases", "-json", "shop").out)["Versions"]
        return [(each["Record"]["Cause"], each["Record"]["Release"]) for each in reversed(versions)]


@pytest.fixture
def shop(encamp, regions, tmp_path):
    shop = Shop(encamp, regions, tmp_path / "shop")
    assert shop.deploy("one").code == 0
    return shop


def test_only_new_code_gets_a_new_number(shop):
    shop.run("job", "scale", "-detach", "shop", "2")
    shop.run("env", "set", "-detach", "shop", "MODE=fast")
    shop.write("two")
    commit(shop.folder, "Greet visitors")
    shop.deploy("two")
    shop.run("rollback", "-detach", "shop")
    shop.run("job", "stop", "-detach", "shop")
    shop.run("job", "start", "-detach", "shop")
    shop.deploy("three")
    assert shop.lines() == [
        ("deploy", 1), ("scale", 1), ("values", 1), ("deploy", 2), ("revert", 1), ("stop", 1), ("start", 1),
        ("deploy", 3),
    ]  # fmt: skip
    listed = shop.encamp("releases", "shop").out.splitlines()
    assert len(listed) == 9 and "Greet visitors" in listed[5] and "values: MODE" in listed[6]


@pytest.mark.parametrize("bad", ["wrong", "crash"])
def test_a_second_rollback_changes_nothing_and_names_the_way_on(shop, bad):
    shop.deploy("two")
    shop.deploy(bad)
    if bad == "wrong":
        shop.run("rollback", "-detach", "shop")
    shop.run("job", "scale", "-detach", "shop", "2")
    again = shop.run("rollback", "-detach", "-yes", "shop")
    assert (again.code, shop.code) == (0, "two")
    assert "rolled back already" in again.err and "`encamp job revert shop 0`" in again.err


def test_a_rollback_never_returns_to_a_release_that_was_left(shop):
    shop.deploy("wrong")
    shop.encamp("rollback", "-detach", "shop")
    shop.deploy("also wrong", "-now")
    shop.run("rollback", "-detach", "shop")
    assert shop.code == "one"


def test_values_return_only_if_nothing_else_has_changed(shop):
    def value():
        return shop.encamp("env", "list", "-values", "shop").out

    shop.run("env", "set", "-detach", "shop", "KEY=first")
    shop.run("env", "set", "-detach", "shop", "KEY=second")
    assert "add -yes" in shop.run("rollback", "-detach", "shop").err
    shop.run("rollback", "-detach", "-yes", "shop")
    assert "first" in value()

    before = shop.regions.job("shop").version
    shop.deploy("two")
    shop.run("env", "set", "-detach", "shop", "KEY=third")
    for said in ("is restored as", "nothing was changed"):
        done = shop.run("job", "revert", "-detach", "shop", str(before))
        assert done.code == 0 and said in done.out
        assert shop.code == "one" and "third" in value()


def test_a_lock_refuses_releases_on_every_path_but_no_recovery(shop):
    shop.deploy("two")
    assert shop.encamp("lock", "shop", "-m", "incident").code == 0
    shop.write("three")
    for words in (("deploy", "-now"), ("job", "run"), ("apply", "-yes")):
        refused = shop.encamp(
            *words, "-detach", str(shop.folder if "apply" in words else shop.folder / "shop.nomad.hcl")
        )
        assert refused.code == 1 and "(incident)" in refused.err and "encamp unlock shop" in refused.err, (
            words
        )
    assert "(incident)" in shop.encamp("env", "set", "-detach", "shop", "A=b").err
    older = shop.regions.hosts["east"].log.state.job_version("default", "shop", 0)
    with pytest.raises(Conflict, match="incident"):
        shop.regions.call(api.JOB_REGISTER, api.JobRegisterRequest(job=older))
    for words in ((), ("-volumes", "-yes"), ("-volumes", "-dry-run")):
        refused = shop.run("job", "stop", "-purge", *words, "shop")
        assert refused.code == 1 and "encamp unlock shop" in refused.err and not shop.regions.job("shop").stop
    assert shop.code == "two" and "incident" in shop.encamp("releases", "shop").out

    for words in (
        ("rollback", "shop"),
        ("job", "scale", "shop", "2"),
        ("job", "stop", "shop"),
        ("job", "start", "shop"),
    ):
        assert shop.run(*words, "-detach").code == 0, words
    shop.encamp("unlock", "shop")
    assert shop.deploy("three").code == 0


@pytest.mark.parametrize("words", [(), ("-now",)])
def test_a_deployment_waits_for_the_one_under_way(shop, words):
    shop.write("two")
    shop.encamp("deploy", "-detach", str(shop.folder))
    assert "Waiting" not in shop.encamp("deploy", "-detach", str(shop.folder)).out
    later = shop.deploy("three", *words)
    assert later.code == 0 and ("Waiting for release 2 by" in later.out) == (not words)
    versions = json.loads(shop.encamp("releases", "-json", "shop").out)["Versions"]
    assert [each["Status"] for each in versions] == ["stable", "unproven" if words else "stable", "stable"]


def test_a_release_that_finds_no_room_holds_up_no_other(shop):
    file = shop.folder / "shop.nomad.hcl"
    file.write_text(file.read_text().replace("memory = 16", "memory = 900000"))
    shop.run("deploy", "-detach", str(file))
    assert shop.deploy("two", "-timeout", "1s").code == 0


def deploy_waiting(shop, code, dependency):
    """Deploy a release whose migration never ends, and whose service has this dependency."""
    migration = 'group "migrate" {\nonce = true\ntask "t" {\ndriver = "mock_driver"\n'
    migration += f'env {{ CODE = "{code}" }}\n}}\n}}'
    text = job_text("shop", migration, end="").replace('END = ""', f'CODE = "{code}"')
    text = text.replace('group "g" {', f'group "g" {{\ndepends_on {{ {dependency} }}')
    (shop.folder / "shop.nomad.hcl").write_text(text)
    assert shop.run("deploy", "-detach", "-now", str(shop.folder)).code == 0


@pytest.mark.parametrize(("dependency", "waits"), [('group = "migrate"', True), ('job = "absent"', False)])
def test_a_deployment_waits_for_a_migration_but_not_for_a_person(shop, dependency, waits):
    deploy_waiting(shop, "two", dependency)
    later = shop.deploy("three", "-timeout", "1ms")
    assert ("Waiting for release 2" in later.out, later.code == 0) == (waits, not waits)


def test_a_plan_does_not_show_why_a_migration_runs_again(shop):
    before = shop.regions.job("shop")
    after = before.with_tasks(lambda _, task: replace(task, migration_basis=MigrationBasis(stop_index=7)))
    shown = render_diff(diff_jobs(before, after))
    assert 'Task: "t"' in shown and "MigrationBasis" not in shown


def test_a_result_does_not_speak_of_a_later_migration(shop):
    def details(version):
        query = api.JobOutcomeQuery(id="shop", version=version)
        return " ".join(shop.regions.call(api.JOB_OUTCOME, query).outcome.details)

    deploy_waiting(shop, "two", 'group = "migrate"')
    allocs = shop.regions.hosts["east"].log.state.allocs_by_job("default", "shop")
    [first] = (alloc for alloc in allocs if alloc.task_group == "migrate")
    deploy_waiting(shop, "three", 'group = "migrate"')
    assert "of version 1 keeps running" in details(1)
    shop.run("alloc", "stop", "-detach", first.id)
    shop.regions.sleep(30)
    assert "keeps running" not in details(1)


def test_a_checkout_that_lacks_the_running_commit_is_asked(shop, tmp_path):
    commit(shop.folder, "Begin")
    git(tmp_path, "clone", shop.folder, "behind")
    shop.write("fixed")
    commit(shop.folder, "Fix the price")
    shop.deploy("fixed")
    refused = shop.run("deploy", "-detach", str(tmp_path / "behind"))
    assert (refused.code, shop.code) == (1, "fixed") and '"Fix the price"' in refused.err

    shop.write("later")
    commit(shop.folder, "Go on")
    git(tmp_path, "clone", "--depth=1", shop.folder.as_uri(), "shallow")
    assert shop.run("deploy", "-detach", str(tmp_path / "shallow")).code == 0
    assert shop.run("deploy", "-detach", "-yes", str(tmp_path / "behind")).code == 0


def test_an_amended_commit_is_recorded_without_a_new_version(shop):
    commit(shop.folder, "Begin")
    shop.deploy("two")
    git(shop.folder, "commit", "-a", "--amend", "-m", "Begin well")
    assert [shop.deploy("two", *words).code for words in ((), ("-yes",), ())] == [1, 0, 0]
    shop.run("job", "scale", "-detach", "shop", "2")
    assert shop.deploy("three").code == 0 and shop.encamp("releases", "shop").out.count("Begin well") == 3


def test_a_repeated_run_of_ci_undoes_no_later_commit(shop, tmp_path, monkeypatch):
    for day, code in enumerate(("early", "late"), 1):
        monkeypatch.setenv("GIT_COMMITTER_DATE", f"2020-01-0{day}T12:00:00Z")
        shop.write(code)
        commit(shop.folder, code)
        git(tmp_path, "clone", "--depth=1", shop.folder.as_uri(), code)
        assert shop.run("deploy", "-detach", str(tmp_path / code)).code == 0
    shop.run("job", "scale", "-detach", "shop", "2")
    refused = shop.run("deploy", "-detach", str(tmp_path / "early"))
    assert (refused.code, shop.code) == (1, "late") and "would undo it" in refused.err


def test_runs_of_ci_do_not_open_a_project_to_other_folders(encamp, regions, tmp_path):
    ours, theirs = folder_of(tmp_path, "ada"), folder_of(tmp_path, "bob")
    commit(ours, "A shop")
    commit(theirs, "A blog")
    clones = [tmp_path / f"run{number}" / "app" for number in range(10)]
    for clone in clones:
        git(tmp_path, "clone", *["--depth=1"] * (clone != clones[0]), ours.as_uri(), clone)
        assert encamp("job", "run", "-detach", str(clone)).code == 0
    assert "`-name app`" in encamp("deploy", "-detach", "-yes", str(theirs)).err


def folder_of(tmp_path, user):
    (folder := tmp_path / user / "app").mkdir(parents=True)
    (folder / "compose.yaml").write_text(PROJECT)
    return folder


@pytest.mark.parametrize("words", [("deploy", "-now"), ("job", "run")])
@pytest.mark.parametrize("has_git", [True, False])
def test_a_folder_of_the_same_name_takes_no_project_over(encamp, regions, tmp_path, words, has_git):
    ours, theirs = folder_of(tmp_path, "ada"), folder_of(tmp_path, "bob")
    if has_git:
        commit(ours, "A shop")
        commit(theirs, "A blog")
    assert encamp(*words, "-detach", str(ours)).code == 0
    refused = encamp(*words, "-detach", str(theirs))
    assert refused.code == 1 and f"{ours}, with its data" in refused.err and "`-name app`" in refused.err
    assert encamp(*words, "-detach", "-yes", "-name", "app", str(theirs)).code == 0
    assert [encamp(*words, "-detach", "-yes", str(folder)).code for folder in (theirs, ours)] == [0, 0]


@pytest.mark.parametrize(
    ("user", "machine", "code"), [("home", "", 0), ("home", "elsewhere", 1), ("bob", "", 1)]
)
def test_the_folder_in_which_a_project_runs_is_that_project(encamp, regions, tmp_path, user, machine, code):
    """After a recovery, no release has come from there yet."""
    folders = {each: folder_of(tmp_path, each) for each in ("ada", "bob", "home")}
    service = {"image": "web:1", "restart": "always", "volumes": ["./data:/data"]}
    for folder in folders.values():
        (folder / "compose.yaml").write_text(json.dumps({"services": {"web": service}}))
    node = regions.nodes["east"]
    node = replace(node, attributes=node.attributes | {"unique.hostname": machine or socket.gethostname()})
    regions.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    volume = DynamicVolume(
        id=str(uuid.UUID(int=1)), name="app..folder", node_id=node.id, host_path=str(folders["home"])
    )
    regions.call(api.VOLUME_PUT, api.VOLUME_PUT.request(volume=volume, is_new=True))
    assert encamp("job", "run", "-detach", str(folders["ada"])).code == 0
    done = encamp("job", "run", "-detach", str(folders[user]))
    assert (done.code, "`-name app`" in done.err) == (code, bool(code))


@pytest.mark.parametrize("depth", [(), ("--depth=1",)])
def test_another_clone_is_the_same_project(encamp, regions, tmp_path, depth):
    ours = folder_of(tmp_path, "ada")
    commit(ours, "A shop")
    git(tmp_path, "clone", *depth, ours.as_uri(), "ci/app")
    git(ours, "remote", "add", "origin", "git@example.com:Team/shop.git")
    git(tmp_path / "ci/app", "remote", "set-url", "origin", "https://ci:secret@example.com/team/shop")
    assert encamp("deploy", "-detach", str(tmp_path / "ci/app")).code == 0
    assert encamp("deploy", "-detach", str(ours)).code == 0
    assert "secret" not in encamp("releases", "-json", "app").out
    shutil.copytree(ours, ours / "other/app", ignore=shutil.ignore_patterns(".git"))
    assert encamp("deploy", "-detach", str(ours / "other/app")).code == 1


def test_a_locked_project_is_refused_before_it_is_built_but_is_still_as_declared(encamp, regions, tmp_path):
    folder = folder_of(tmp_path, "ada")
    assert encamp("apply", "-yes", "-detach", str(folder)).code == 0
    encamp("lock", "app", "-m", "incident")
    assert encamp("apply", "-yes", "-detach", str(folder)).code == 0
    assert "(incident)" in encamp("deploy", "-detach", str(folder)).err
