"""What the audit log records, and that it records it once."""

import asyncio
import errno
import json
from contextlib import asynccontextmanager, nullcontext, suppress
from types import UnionType
from typing import get_args

import msgspec
import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Capable, Role
from daemon.config.settings import AuditFilter, AuditSettings
from daemon.model.errors import EncampError, PermissionDenied, Unavailable
from daemon.model.networking.intention import Intention
from daemon.model.scopes import Namespace
from daemon.model.security.acl import Token
from daemon.rpc.timeouts import LOST_S
from daemon.server.audit import auditor, subjects
from daemon.server.audit.files import AuditFile
from tests.support.aclkit import WITH_ACLS, ask, token_for
from tests.support.clusterkit import Gossip, Host, MemoryConnection, Network, until
from tests.support.loginkit import Provider, put_method, put_rule
from tests.support.serverkit import Kit, make_job, make_node

READER = Caller(Role.READER, key="ab" * 32, address="192.0.2.1")


@asynccontextmanager
async def audited(tmp_path, **settings):
    audit = AuditSettings(enabled=True, path=str(tmp_path / "audit.log"), **settings)
    kit = await Kit(replace(WITH_ACLS, name="s1", audit=audit)).start()
    try:
        yield kit
    finally:
        await kit.close()


def payloads(folder):
    lines = sorted(line for path in folder.glob("*.log") for line in path.read_text().splitlines())
    return [json.loads(line)["payload"] for line in lines]


def summary(folder):
    found = ((each["request"], each.get("response", {})) for each in payloads(folder))
    return [(asked["rpc"], asked["object"], answer.get("status_code")) for asked, answer in found]


async def test_changes_and_refusals_are_recorded_without_secrets(tmp_path):
    idp = Provider()
    async with audited(tmp_path) as kit:
        token = await token_for(kit, "web", 'namespace "default" { policy = "write" }')
        await kit.beat(await kit.node())
        caller = Caller(Role.GUEST, key="cd" * 32, address="192.0.2.7")
        await ask(kit, api.JOB_REGISTER, token, caller, job=make_job(meta={"a": "SECRET"}))
        await ask(kit, api.JOB_LIST, token)
        await ask(kit, api.VARIABLE_PUT, caller=Caller(Role.LOCAL), path="db", items={"password": "SECRET"})
        await put_method(kit, jwt_validation_pub_keys=(idp.pem,))
        rule = await put_rule(kit)
        made = (await ask(kit, api.LOGIN, auth_method_name="ci", login_token=(jwt := idp.sign()))).token
        for failing in (
            ask(kit, api.JOB_LIST, token, namespace="other"),
            ask(kit, api.JOB_LIST, "SECRET"),
            ask(kit, api.LOGIN, auth_method_name="ci", login_token="SECRET"),
            ask(kit, api.TOKEN_DELETE, made, id=token.secret_id),
            ask(kit, api.JOB_REGISTER, token, job=make_job("bad", node_pool="SECRET")),
            ask(kit, api.AUDIT_READ, token),
        ):
            with pytest.raises(EncampError):
                await failing
    assert sorted(summary(tmp_path)) == sorted([
        ("ACL.UpsertPolicy", "web", 200), ("ACL.UpsertToken", "web", 200), ("Job.Register", "web", 200),
        ("Variables.Apply", "db", 200), ("ACL.UpsertAuthMethod", "ci", 200), ("ACL.UpsertBindingRule", "", 200),
        ("ACL.Login", "ci", 200), ("Job.List", "", 403), ("Job.List", "", 403), ("ACL.Login", "ci", 403),
        ("ACL.DeleteToken", "(secret)", 404), ("Job.Register", "bad", 400), ("Operator.ReadAudit", "", 403),
    ])  # fmt: skip
    text, found = (tmp_path / "audit.log").read_text(), payloads(tmp_path)
    assert not [each for each in ("SECRET", token.secret_id, made.secret_id, jwt) if each in text]
    assert {each["response"].get("id") for each in found} == {
        None,
        token.accessor_id,
        rule.id,
        made.accessor_id,
    }
    assert {each["auth"]["kind"] for each in found} == {"local", "token", "anonymous", "unknown-token"}
    (run,) = (each for each in found if each["auth"].get("key") == caller.key)
    assert (run["auth"]["accessor_id"], run["auth"]["name"]) == (token.accessor_id, "web")
    asked = run["request"]
    assert (asked["operation"], asked["endpoint"], asked["namespace"]) == (
        "PUT",
        "/v1/jobs",
        {"id": "default"},
    )
    assert asked["request_meta"] == {"remote_address": caller.address} and asked["node_meta"]["name"] == "s1"
    assert (tmp_path / "audit.log").stat().st_mode & 0o777 == 0o600


def test_every_change_declares_what_its_line_names():
    changes = {
        name: each
        for name, each in api.OPERATIONS.items()
        if (each.is_write and isinstance(each.needs, Capable)) or each is api.JOIN_REDEEM
    }
    assert subjects.NAMED.keys() == changes.keys()
    for name, paths in subjects.NAMED.items():
        for path in paths.replace("|", " ").split():
            kind = changes[name].request
            for part in path.split("."):
                if isinstance(getattr(kind, part), property):
                    break
                kind = {each.name: each.type for each in msgspec.structs.fields(kind)}[part]
                kind = get_args(kind)[0] if isinstance(kind, UnionType) else kind


async def test_a_line_says_what_was_changed_and_what_a_namespace_has_refused(tmp_path):
    async with audited(tmp_path) as kit:

        async def do(operation, **fields):
            await kit.call(operation, operation.request(**fields))

        await do(api.TOKEN_PUT, acl_token=Token(type="management"))
        await do(
            api.INTENTION_PUT, intention=Intention(destination_name="db", source_name="web", action="allow")
        )
        await do(api.JOB_DEREGISTER, id="web", purge=True)
        await do(api.NAMESPACE_PUT, spec=Namespace(name="red", restricted=True))
        with pytest.raises(EncampError):
            await kit.run(make_job(namespace="red", task={"driver": "raw_exec", "config": {"command": "a"}}))
    found = {each["request"]["rpc"]: each["request"] | each["response"] for each in payloads(tmp_path)}
    assert found["ACL.UpsertToken"]["details"] == {"type": "management"}
    assert found["Intention.Upsert"]["object"] == "db"
    assert found["Intention.Upsert"]["details"].items() >= {"source_name": "web", "action": "allow"}.items()
    assert found["Job.Deregister"]["details"] == {"purge": True}
    assert (
        found["Job.Register"]["error"].startswith("namespace_limit")
        and "raw_exec" in found["Job.Register"]["error"]
    )


@pytest.fixture
async def network(tmp_path):
    network = Network()
    names = ("a", "b", "c")
    for name in (*names, "w"):
        place = {"region": "west"} if name == "w" else {"retry_join": names, "bootstrap_expect": 3}
        host = network.hosts[name] = Host(network, name, **place)
        host.config = replace(
            host.config, audit=AuditSettings(enabled=True, path=str(tmp_path / f"{name}.log"))
        )
        host.server = host._server()
        await host.start()
        host.server.regions._wan = Gossip(network, host)
    await until("all servers", lambda: all(len(network.hosts[n].log.state.servers()) == 3 for n in names))
    yield network
    await network.close()


def roles(network):
    hosts = [network.hosts[name] for name in "abc"]
    return sorted(hosts, key=lambda host: not host.leads)


async def test_a_request_is_recorded_once_on_every_way(network, tmp_path):
    leader, follower, _ = roles(network)
    west = network.hosts["w"]

    async def put(host, path, caller=None, **more):
        with suppress(PermissionDenied):
            await host.call(
                api.VARIABLE_PUT, api.VariablePutRequest(path=path, items={"k": "v"}, **more), caller
            )

    await put(follower, "forwarded")
    await put(follower, "refused", READER)
    await put(follower, "abroad", region="west")
    await put(follower, "unknown-key", replace(READER, role=Role.OPERATOR), region="west")
    west.server.context.admit_new_work = lambda what: (_ for _ in ()).throw(PermissionDenied("closed"))
    with pytest.raises(PermissionDenied, match="closed"):
        await follower.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job(), region="west"))
    network.cut |= {(leader.name, follower.name), (follower.name, leader.name)}
    await until("the leader to be lost", lambda: follower.log.last_contact_s > LOST_S)
    await put(follower, "relayed")
    name = api.VARIABLE_PUT.name
    assert sorted(summary(tmp_path)) == [
        ("Job.Register", "web", 403), (name, "", 403), (name, "", 403),
        (name, "abroad", 200), (name, "forwarded", 200), (name, "relayed", 200),
    ]  # fmt: skip
    # all servers of the region are asked, and the one that is cut off is named
    servers = (await follower.call(api.AUDIT_READ, api.AuditRequest(count=9, allow_stale=True))).servers
    assert [len(each.lines) for each in servers if not each.problem] == [1, 0]
    assert [each.name for each in servers if "cannot be reached" in each.problem] == [leader.name]
    servers = (await leader.call(api.AUDIT_READ, api.AuditRequest(count=9))).servers
    await put(leader, "new")
    after = {each.server_id: each.cursor for each in servers}
    servers = (await leader.call(api.AUDIT_READ, api.AuditRequest(after=after))).servers
    assert [json.loads(line)["payload"]["request"]["object"] for each in servers for line in each.lines] == [
        "new"
    ]


async def test_an_exec_is_recorded_once_when_it_begins(network, tmp_path):
    leader, follower, _ = roles(network)
    node, agent = make_node(), Host(network, "node")
    network.hosts["node"] = agent

    async def echo(request, call):
        await call.stream.send(await call.stream.recv())
        await call.stream.recv()

    agent.dispatcher.serve(api.ALLOC_EXEC, echo)
    leader.server.connections.use(lambda caller: MemoryConnection(leader, "node"))
    await leader.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    await leader.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job()))
    (alloc,) = await until("an allocation", lambda: list(follower.log.state.allocs()))
    expected = [("Job.Register", "web", 200), ("Allocations.Exec", alloc.id, None)]
    request = api.ALLOC_EXEC.request(id=alloc.id[:8], task="t", command=("echo", "SECRET"))
    async with follower.stream(api.ALLOC_EXEC, request) as stream:
        await stream.send(b"SECRET")
        assert await stream.recv() == b"SECRET"
        assert summary(tmp_path) == expected
        stream.end()
        assert await stream.recv() is None
    assert summary(tmp_path) == expected and "SECRET" not in str(payloads(tmp_path))


async def test_a_flood_of_refusals_is_counted_and_hides_no_other_line(tmp_path):
    async def refused(kit, caller):
        with pytest.raises(PermissionDenied):
            await ask(kit, api.JOB_LIST, caller=caller)

    async with audited(tmp_path) as kit:
        for _ in range(auditor.OF_ONE_MAX + 40):
            await refused(kit, Caller(Role.GUEST, address="192.0.2.1"))
        await refused(kit, Caller(Role.GUEST, address="192.0.2.2"))
        assert len(payloads(tmp_path)) == auditor.OF_ONE_MAX + 1
        for number in range(auditor.OF_ALL_MAX + 100):
            await refused(kit, Caller(Role.GUEST, address=f"host{number}"))
        await kit.run(make_job())
        await asyncio.sleep(auditor.WINDOW_S)
        *lines, last = payloads(tmp_path)
        assert len(lines) == auditor.OF_ALL_MAX + 1 and last["omitted"]["guest at 192.0.2.1"] == 40
        assert sum(last["omitted"].values()) == 201 and len(last["omitted"]) == 101


@pytest.mark.parametrize("guarantee", ["enforced", "best-effort"])
async def test_while_the_file_cannot_be_written(tmp_path, monkeypatch, guarantee):
    def full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    async with audited(tmp_path, delivery_guarantee=guarantee) as kit:
        with monkeypatch.context() as patch:
            patch.setattr(AuditFile, "append", full)
            await kit.run(make_job("surprised"))
            with pytest.raises(Unavailable, match="No space") if guarantee == "enforced" else nullcontext():
                await kit.run(make_job("second"))
            jobs = sorted(job.id for job in (await kit.call(api.JOB_LIST, api.JobListRequest())).jobs)
        assert jobs == (["surprised"] if guarantee == "enforced" else ["second", "surprised"])
        await asyncio.sleep(2 * auditor.RETRY_S)
        assert sorted(each[1] for each in summary(tmp_path)) == jobs
        await kit.run(make_job("third"))


async def test_a_path_that_cannot_be_opened_is_noticed_before_the_change(tmp_path):
    path = tmp_path / "audit.log"
    async with audited(tmp_path) as kit:
        path.unlink()
        path.mkdir()
        with pytest.raises(Unavailable, match="not carried out: server s1 cannot write"):
            await kit.run(make_job())
        assert not list(kit.server.context.state.jobs())
        path.rmdir()
        await kit.run(make_job())
    assert summary(tmp_path) == [("Job.Register", "web", 200)]


async def test_only_enforced_delivery_prevents_the_start(tmp_path):
    (tmp_path / "audit.log").mkdir()
    async with audited(tmp_path, delivery_guarantee="best-effort") as kit:
        await kit.run(make_job())
    kit = Kit(
        replace(kit.server.config, audit=replace(kit.server.config.audit, delivery_guarantee="enforced"))
    )
    with pytest.raises(Unavailable, match="audit.log cannot be written: Is a directory"):
        await kit.start()
    await kit.close()


async def test_filters(tmp_path):
    filters = (
        AuditFilter(endpoints=("/v1/var/tmp/*",), stages=("*",), operations=("PUT",)),
        AuditFilter(endpoints=("*",), stages=("*",), operations=("Job.*",)),
        AuditFilter(endpoints=("*",), stages=("OperationReceived",), operations=("*",)),
    )
    async with audited(tmp_path, filters=filters) as kit:
        await kit.run(make_job())
        for path in ("tmp/a", "db"):
            await kit.call(api.VARIABLE_PUT, api.VariablePutRequest(path=path, items={"k": "v"}))
        await kit.call(api.VARIABLE_DELETE, api.VariableDeleteRequest(path="tmp/a"))
    assert sorted(summary(tmp_path)) == [("Variables.Apply", "db", 200), ("Variables.Delete", "tmp/a", 200)]
