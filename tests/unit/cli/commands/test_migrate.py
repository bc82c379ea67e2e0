"""`encamp migrate` against a mock of Nomad's API, and a scripted agent."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest

from daemon.api import catalog as api
from daemon.model.security.variable import VariableStub
from tests.support.cli.records import make_stub
from tests.support.requests import least_answer

TASK = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}}
JOBS = {
    "web": {"ID": "web", "Region": "eu", "Version": 4, "TaskGroups": [{"Name": "g", "Tasks": [TASK]}]},
    "mesh": {"ID": "mesh", "TaskGroups": [{"Name": "g", "Tasks": [TASK | {"Kind": "connect-native:a"}]}]},
    "there": {},
}
ANSWERS = {
    "status/leader": "10.0.0.1:4647",
    "node/pools": [{"Name": "gpu"}],
    "namespaces": [{"Name": "team"}, {"Name": "locked", "VaultConfiguration": {"Denied": ["a"]}}],
    "acl/policies": [{"Name": "anonymous"}, {"Name": "reader"}],
    "acl/policy/reader": {"Name": "reader", "Rules": 'node { policy = "read" }'},
    "acl/tokens": [{"AccessorID": "a", "Name": "ci"}],
    "vars": [{"Namespace": "team", "Path": path} for path in ("a/b", "old")],
    "var/a/b": {"Items": {"k": "the secret"}},
    "jobs": [{"Namespace": "default", "ID": id_} for id_ in JOBS]
    + [{"ID": "web/periodic-1", "ParentID": "web"}],
    "job/web/submission": {"Source": "text", "Format": "hcl2"},
    **{f"job/{id_}": job for id_, job in JOBS.items()},
}
WRITES = (api.NODE_POOL_PUT, api.NAMESPACE_PUT, api.POLICY_PUT, api.VARIABLE_PUT, api.JOB_REGISTER)


@pytest.fixture
def nomad():
    tokens = set()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            tokens.add(self.headers.get("X-Nomad-Token"))
            found = ANSWERS.get(self.path.removeprefix("/v1/").partition("?")[0])
            self.send_response(404 if found is None else 200)
            self.end_headers()
            self.wfile.write(json.dumps(found).encode())

        def log_message(self, *_):
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield SimpleNamespace(url=f"http://127.0.0.1:{server.server_port}", tokens=tokens)
        server.shutdown()
        thread.join()


@pytest.fixture
def migrate(agent, encamp, nomad):
    for operation in (api.NODE_POOL_LIST, api.NAMESPACE_LIST, api.POLICY_LIST, api.NODE_LIST):
        agent.on(operation, operation.response())
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(id="there"),)))
    agent.on(
        api.VARIABLE_LIST, api.VARIABLE_LIST.response(variables=(VariableStub(namespace="team", path="old"),))
    )
    for operation in WRITES:
        agent.on(operation, least_answer(operation))
    return lambda *options: encamp("migrate", "-from", nomad.url, *options)


def test_a_dry_run_lists_what_will_not_carry_over(agent, migrate):
    result = migrate("-dry-run", "-json")
    rows = {row["Name"]: row for row in json.loads(result.out)}
    assert {name: row["Outcome"] for name, row in rows.items()} == {
        **dict.fromkeys(("gpu", "team", "reader", "team/a/b", "default/web"), "to copy"),
        **dict.fromkeys(("team/old", "default/there"), "exists"),
        **dict.fromkeys(("locked", "default/mesh"), "refused"),
        **dict.fromkeys(("anonymous", "ci"), "stays"),
    }
    assert (
        "VaultConfiguration" in rows["locked"]["Remark"] and "Tasks[0].Kind" in rows["default/mesh"]["Remark"]
    )
    assert result.code == 2 and not any(agent.called(each) for each in WRITES)


@pytest.mark.parametrize("options", [(), ("-start",)])
def test_a_job_arrives_stopped_with_its_source_and_overwrites_nothing(agent, migrate, options):
    result = migrate(*options)
    [sent], [variable] = agent.called(api.JOB_REGISTER), agent.called(api.VARIABLE_PUT)
    assert (sent.job.stop, sent.job.region, sent.submission.source) == (not options, "global", "text")
    assert (sent.enforce_index, sent.job_modify_index, variable.check_index) == (True, 0, 0)
    assert variable.items == {"k": "the secret"} and "the secret" not in result.out + result.err


def test_a_dry_run_says_what_a_job_needs_before_it_can_start(migrate, monkeypatch):
    container = {"Name": "c", "Driver": "docker", "Config": {"image": "a", "volumes": ["/srv/files:/files"]}}
    group = {
        "Name": "g",
        "Tasks": [TASK, container],
        "Volumes": {"v": {"Name": "v", "Type": "host", "Source": "pg"}},
    }
    monkeypatch.setitem(ANSWERS, "job/web", {"ID": "web", "TaskGroups": [group]})
    (remark,) = [
        row["Remark"] for row in json.loads(migrate("-dry-run", "-json").out) if row["Name"] == "default/web"
    ]
    for need in ("the driver raw_exec", "the volumes pg", "/srv/files", "encamp node allow"):
        assert need in remark


def test_no_token_reaches_the_other_cluster(agent, nomad, migrate, monkeypatch):
    monkeypatch.setenv("NOMAD_TOKEN", "of either")
    migrate()
    migrate("-token", "ours", "-from-token", "theirs")
    assert nomad.tokens == {None, "theirs"}
    assert {request.token for _, request in agent.calls} == {"", "ours"}


@pytest.mark.parametrize("address", ["10.0.0.1:4646", "http://", "http://[", "http://localhost:x"])
def test_a_wrong_address_is_explained(encamp, address):
    assert "-from is Nomad's address" in encamp("migrate", "-from", address).err
