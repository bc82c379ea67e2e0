"""`encamp batch` with real servers in virtual time, and a played node that sends real results."""

import json
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.cli import outage
from daemon.cli.batch import follow
from daemon.model.enums import ClientStatus, TaskStateName
from daemon.model.errors import InvalidInput, PermissionDenied
from daemon.model.levels import LEVEL
from daemon.model.monitoring.condition import Cause, Condition, Phase
from daemon.model.node import DriverInfo
from daemon.model.scopes import Namespace
from daemon.model.tasks import EventType, TaskEvent, TaskState
from daemon.node.disk.layout import AllocLayout
from daemon.node.identity import Identity
from daemon.node.workspaces.output import Output
from daemon.node.workspaces.results import ResultSender
from daemon.server.controllers.gc import rules as gc_rules
from tests.support.uploadkit import DAY_S, fill_disks, noise
from tests.support.uploadkit import servers as servers

RUN = ("batch", "run", "-name", "work", "-each", "inputs/*", "-output", "results")
DONE = TaskState(
    state=TaskStateName.DEAD,
    started_at_ns=1,
    finished_at_ns=2,
    events=(TaskEvent(type=EventType.TERMINATED, time_ns=2),),
)


class Worker:
    """A node with the driver exec."""

    def __init__(self, servers, directory, *name):
        self.servers = servers
        self.directory = directory
        node = servers.add_node(*name)
        self.node = replace(node, drivers={"exec": DriverInfo(detected=True, healthy=True)})
        servers.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=self.node))
        self.own = {"node_id": node.id, "secret_id": node.secret_id}
        self.note = pytest.fail

    def allocs(self):
        state = self.servers.leader.log.state
        placed = self.servers.until(
            "placements", lambda: [alloc for alloc in state.allocs() if not alloc.terminal]
        )
        return sorted(placed, key=lambda alloc: alloc.index)

    async def call(self, method, request, *, timeout_s):
        host = next(host for host in self.servers.hosts if not host.is_cut)
        return await host.call(method, request, Caller(Role.NODE, node_id=self.node.id), timeout_s)

    def send(self, alloc, content):
        (self.directory / alloc.id / "main" / "private").mkdir(parents=True, exist_ok=True)
        output = Output(AllocLayout(self.directory, alloc.id), "main")
        (output.create() / f"{alloc.index}.out").write_bytes(content)
        self.servers.run(
            ResultSender(Identity(**self.own), self).send(alloc.id, output, lambda: True, self.note)
        )

    def complete(self, alloc, content):
        self.send(alloc, content)
        update = replace(alloc, client_status=ClientStatus.COMPLETE, task_states={"main": DONE})
        self.servers.call(api.NODE_UPDATE_ALLOC, api.NodeUpdateAllocRequest(updates=(update,), **self.own))


@pytest.fixture
def project(tmp_path, monkeypatch, servers):
    folder = tmp_path / "project"
    (folder / "inputs").mkdir(parents=True)
    for name in "ab":
        (folder / "inputs" / name).write_text(name)
    monkeypatch.chdir(folder)
    for module in (follow, outage):
        monkeypatch.setattr(module, "time", SimpleNamespace(sleep=servers.sleep, monotonic=servers.loop.time))
    return folder


def result_files(servers):
    return [path for path in servers.files() if path.parent.name != "default"]


@pytest.mark.thorough
def test_results_outlast_the_leader_and_go_with_their_job(servers, encamp, project, tmp_path):
    worker = Worker(servers.start(3, level=LEVEL), tmp_path)
    assert encamp(*RUN, "-detach", "true").out == "work\n"
    first, second = worker.allocs()
    worker.complete(first, noise(3 << 20))
    leader = servers.leader
    leader.is_cut = True
    worker.complete(second, b"small")
    fetched = encamp("batch", "results", "-json", "work")
    assert (fetched.code, json.loads(fetched.out)["Succeeded"]) == (0, 2)
    assert (project / "results/0.out").read_bytes() == noise(3 << 20)
    assert (project / "results/1.out").read_bytes() == b"small"

    leader.is_cut = False
    servers.until("copies on all servers", lambda: len(result_files(servers)) == 6)
    assert "delete its results" in encamp("job", "stop", "-purge", "-volumes", "-dry-run", "work").out
    for _ in range(2):
        assert "is deleted" in encamp("job", "stop", "-purge", "-volumes", "-yes", "work").out
    servers.until("their removal", lambda: not result_files(servers), 3 * DAY_S)


def test_a_job_with_results_outlasts_garbage_collection_for_its_time(
    servers, encamp, project, tmp_path, monkeypatch
):
    worker = Worker(servers.start(), tmp_path)
    encamp(*RUN, "-detach", "true")
    for alloc in worker.allocs():
        worker.complete(alloc, b"x")
    servers.sleep(5)
    encamp("system", "gc")
    assert encamp("batch", "results", "work").code == 0
    assert len(list((project / "results").iterdir())) == 2
    monkeypatch.setattr(gc_rules, "RESULTS_KEPT_NS", 0)
    encamp("system", "gc")
    assert encamp("batch", "status", "work").code == 1


def test_a_result_of_an_input_that_has_not_succeeded_does_not_arrive(servers, encamp, project, tmp_path):
    worker = Worker(servers.start(), tmp_path)
    encamp(*RUN, "-detach", "true")
    first, second = worker.allocs()
    worker.complete(first, b"x")
    worker.send(second, b"y")
    assert encamp("batch", "results", "-no-wait", "work").code == 2
    assert [path.name for path in (project / "results").iterdir()] == ["0.out"]


def test_a_damaged_result_is_replaced_by_another_servers_copy(servers, encamp, project, tmp_path):
    worker = Worker(servers.start(3), tmp_path)
    encamp(*RUN, "-detach", "true")
    for alloc in worker.allocs():
        worker.complete(alloc, b"right")
    servers.until("copies on all servers", lambda: len(result_files(servers)) == 6)
    for path in result_files(servers)[:2]:
        path.write_bytes(path.read_bytes().replace(b"right", b"wrong"))
    assert encamp("batch", "results", "work").code == 0
    assert [path.read_bytes() for path in (project / "results").iterdir()] == [b"right"] * 2


def test_results_have_a_limit_and_come_only_from_their_node(servers, encamp, project, tmp_path):
    worker = Worker(servers.start(result_limit_mb=1), tmp_path)
    encamp(*RUN, "-detach", "true")
    first, second = worker.allocs()
    worker.complete(first, noise(600_000))
    with pytest.raises(InvalidInput, match="raise `result_limit_mb`"):
        worker.send(second, noise(600_000))
    worker.node = servers.add_node("n2")
    worker.own = {"node_id": worker.node.id, "secret_id": worker.node.secret_id}
    with pytest.raises(PermissionDenied):
        worker.send(second, b"forged")


def test_a_result_waits_for_room_on_the_leaders_disk(servers, encamp, project, tmp_path):
    worker = Worker(servers.start(), tmp_path)
    encamp(*RUN, "-detach", "true")
    notes = []
    with pytest.MonkeyPatch.context() as full:
        fill_disks(full, {"a"})
        worker.note = lambda text: notes.append(text) or full.undo()
        worker.complete(worker.allocs()[0], noise(3 << 20))
    assert ["has no room" in note for note in notes] == [True]
    status = encamp("batch", "status", "work").out
    assert "1 of 2 succeeded, 1 running" in status
    assert "'inputs/b' (allocation" in status


def test_a_leader_without_room_lets_another_server_store_results(
    servers, encamp, project, tmp_path, monkeypatch
):
    worker = Worker(servers.start(3), tmp_path)
    encamp(*RUN, "-detach", "true")
    fill_disks(monkeypatch, {servers.leader.name})
    for alloc in worker.allocs():
        worker.complete(alloc, noise(3 << 20, seed=alloc.index))
    assert encamp("batch", "results", "work").code == 0
    assert (project / "results/1.out").read_bytes() == noise(3 << 20, seed=1)


def test_a_node_whose_disk_is_nearly_full_leaves_its_inputs_to_others(servers, encamp, project, tmp_path):
    cramped = Worker(servers.start(), tmp_path)
    encamp(*RUN, "-detach", "true")
    placed = cramped.allocs()
    low = replace(cramped.node, attributes=cramped.node.attributes | {"unique.storage.low": "/data"})
    servers.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=low))
    lack = Condition(phase=Phase.FAILING, since_ns=1, cause=Cause.DISK)
    report = {"client_status": ClientStatus.FAILED, "client_description": "No space", "condition": lack}
    failed = tuple(replace(alloc, **report) for alloc in placed)
    servers.call(api.NODE_UPDATE_ALLOC, api.NodeUpdateAllocRequest(updates=failed, **cramped.own))
    servers.sleep(7)
    assert "disk nearly full" in encamp("batch", "status", "work").out
    roomy = Worker(servers, tmp_path, "n2")
    for alloc in roomy.allocs():
        roomy.complete(alloc, b"done")
    assert "2 of 2 succeeded" in encamp("batch", "status", "work").out


def test_an_edit_of_the_job_file_in_the_folder_keeps_finished_inputs(servers, encamp, project, tmp_path):
    worker = Worker(servers.start(level=LEVEL), tmp_path)
    text = encamp(*RUN, "-max-running", "1", "-print", "true").out
    (project / "work.hcl").write_text(text)
    encamp("job", "run", "-detach", "work.hcl")
    worker.complete(worker.allocs()[0], b"x")
    (project / "work.hcl").write_text(text.replace("max_running = 1", "max_running = 2"))
    assert encamp("job", "run", "-detach", "work.hcl").err == ""
    assert "1 of 2 succeeded" in encamp("batch", "status", "work").out
    (project / "main.py").write_text("other work")
    assert "1 completed allocation" in encamp("job", "run", "-detach", "work.hcl").err


def test_ignored_files_are_named_unless_they_are_included(servers, encamp, project, tmp_path):
    Worker(servers.start(), tmp_path)
    (project / ".gitignore").write_text("inputs\nresults\n*.bin\n.env\n")
    (project / "results").mkdir()
    for name in ("results/old", ".env", "old.bin"):
        (project / name).touch()
    (project / "model.bin").write_bytes(noise(1 << 20))
    assert "git ignores them: model.bin, old.bin. " in encamp(*RUN, "-detach", "true").err
    said = encamp(*RUN, "-name", "again", "-detach", "-include", "m*.bin", "true").err
    assert "git ignores them: old.bin. " in said
    assert "Uploading 1.0 MiB" in said
    assert "matches no file" in encamp("batch", "run", "-include", "typo", "true").err


def test_another_projects_folder_neither_runs_nor_gets_the_results(
    servers, encamp, project, tmp_path, monkeypatch
):
    worker = Worker(servers.start(), tmp_path)
    encamp(*RUN, "-detach", "true")
    worker.complete(worker.allocs()[0], b"x")
    (tmp_path / "other").mkdir()
    monkeypatch.chdir(tmp_path / "other")
    for words in (("results", "-no-wait"), ("retry",), ("retry", "-upload", "-output", "o")):
        assert "is from a folder named project" in encamp("batch", *words, "work").err
    assert not list((tmp_path / "other").iterdir())
    encamp("batch", "results", "-no-wait", "-output", "o", "work")
    assert (tmp_path / "other/o/0.out").exists()


def test_the_source_of_the_environment_is_named(servers, encamp, project, tmp_path):
    Worker(servers.start(), tmp_path)
    (project / "main.py").touch()
    (project / "pyproject.toml").write_text("[tool.poetry.dependencies]")
    assert "only the nodes' own packages" in encamp("batch", "run", "-detach", "-memory", "1.5G", "true").err
    (project / "requirements.txt").touch()
    assert "comes from requirements.txt" in encamp("batch", "run", "-detach", "true").err


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("-each", "*.csv", "true"), "matches no file"),
        (("-each", "inputs/a", "inputs/b", "--", "true"), "put it in quotes"),
        (("-each", "inputs/*"), "name the command"),
        (("cat", "{}"), "there are no inputs"),
        (("-each-line", "many", "true"), "at most 20,000"),
        (("-each-line", "missing", "true"), "missing"),
        (("-output", "..", "true"), "must be a folder inside"),
        (("-output", ".", "true"), "must be a folder inside"),
        (("-each", "inputs/*", "-output", "inputs", "true"), "only files of the output folder"),
        (("-memory", "2", "true"), "write it as 2000 or 2G"),
        (("-gpus", "1", "true"), "has 1 or more GPUs"),
        (("-memory", "99999", "true"), "has 99999 MB"),
        (("-image", "python", "true"), "has Docker or Podman"),
        (("-each", "large", "true"), "upload_limit_mb"),
    ],
)
def test_bad_input_fails_at_the_start_and_leaves_no_job(servers, encamp, project, tmp_path, words, message):
    Worker(servers.start(limit_mb=1), tmp_path)
    (project / ".gitignore").write_text("large\n")
    (project / "large").write_bytes(noise(2 << 20))
    (project / "many").write_text("x\n" * 20_001)
    refused = encamp("batch", "run", *words)
    assert (refused.code, refused.out) == (1, "")
    assert message in refused.err
    assert not list(servers.leader.log.state.jobs())


@pytest.mark.parametrize("is_restricted", [False, True])
def test_the_printed_job_runs_as_a_job_file(servers, encamp, project, tmp_path, is_restricted):
    Worker(servers.start(level=LEVEL), tmp_path)
    servers.session().call(api.NAMESPACE_PUT, spec=Namespace(name="data", restricted=is_restricted))
    (project / "inputs" / '${x} %{y} "\\\n').write_text("")
    (project / "work.hcl").write_text(encamp(*RUN, "-namespace", "data", "-print", "echo", "${HOME}").out)
    submitted = encamp("job", "run", "-detach", "work.hcl")
    assert submitted.code == 0, submitted.err
    (group,) = servers.session("data").call(api.JOB_GET, id="work").job.task_groups
    assert group.inputs == ('inputs/${x} %{y} "\\\n', "inputs/a", "inputs/b")
    assert group.count == 3


def test_a_run_that_goes_on_is_not_started_again(servers, encamp, project, tmp_path):
    Worker(servers.start(), tmp_path)
    words = ("batch", "run", "-each", "inputs/*", "-detach")
    name = encamp(*words, "true").out.strip()
    assert f"`encamp batch results {name}` follows" in encamp(*words, "true").err
    assert f"`encamp batch results {name}` follows" in encamp(*words, "-name", name, "true").err
    assert encamp(*words, "false").code == encamp(*words, "-name", "again", "true").code == 0


def test_the_values_of_env_reach_only_the_node_and_tell_runs_apart(servers, encamp, project, tmp_path):
    worker = Worker(servers.start(level=LEVEL), tmp_path)
    words = ("batch", "run", "-each", "inputs/*", "-detach", "-env")
    name = encamp(*words, "HOME=${hunter2}", "true").out.strip()
    assert "hunter2" not in encamp("job", "inspect", name).out + encamp("job", "inspect", "-hcl", name).out
    query = api.TaskQuery(alloc_id=worker.allocs()[0].id, task="main", **worker.own)
    assert servers.run(worker.call(api.NODE_ENCRYPTED_ENV, query, timeout_s=5)).values == {
        "HOME": "${hunter2}"
    }
    assert "this very work" in encamp(*words, "HOME=${hunter2}", "true").err
    assert encamp(*words, "HOME=other", "true").code == 0


def test_a_failed_run_is_an_alert_until_somebody_has_seen_it(servers, encamp, project, tmp_path):
    worker = Worker(servers.start(), tmp_path)
    encamp(*RUN, "-detach", "true")
    failed = {"client_status": ClientStatus.FAILED, "task_states": {"main": replace(DONE, failed=True)}}
    updates = tuple(replace(alloc, **failed) for alloc in worker.allocs())
    servers.call(api.NODE_UPDATE_ALLOC, api.NodeUpdateAllocRequest(updates=updates, **worker.own))
    servers.sleep(5)
    assert "job/default/work/failed" in encamp("alerts").out
    encamp("batch", "status", "work")
    servers.sleep(60)
    assert "job/default/work" not in encamp("alerts").out


@pytest.mark.parametrize(
    ("lock", "remedy"),
    [
        ("poetry.lock", "poetry export"),
        ("../uv.lock", "run the job from there"),
        ("pixi.lock", "use an image"),
    ],
)
def test_a_lock_that_the_nodes_would_ignore_is_refused(servers, encamp, project, tmp_path, lock, remedy):
    Worker(servers.start(), tmp_path)
    (project / "pyproject.toml").write_text('[project]\ndependencies = ["rates"]\n')
    (project / lock).write_text('source = { virtual = "project" }\n')
    assert remedy in encamp(*RUN, "-detach", "true").err
    assert not servers.files()


def test_a_folder_past_the_limit_is_refused_unread(servers, encamp, project, tmp_path):
    Worker(servers.start(), tmp_path)
    with (project / "sparse").open("wb") as file:
        file.truncate(1 << 40)
    assert "larger than the 10.0 GiB" in encamp(*RUN, "-detach", "true").err
    assert "larger than the 10.0 GiB" in encamp("image", "push", "-archive", "sparse", "a:1").err
    assert "is a device" in encamp("image", "push", "-archive", "/dev/zero", "a:1").err
