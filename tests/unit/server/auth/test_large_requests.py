"""A large request costs nothing until its caller is known to have the right to it, on any route and by any way."""

import json
from types import SimpleNamespace

import msgspec
import pytest

from daemon.api import catalog as api
from daemon.api.access import Caller, Entry, Principal, Role
from daemon.http import bodies, listing
from daemon.http.route import PARAMETER
from daemon.http.routes import all_routes, rpc
from daemon.model.base import encode
from daemon.model.errors import InvalidInput, PermissionDenied
from daemon.model.scopes import Namespace
from daemon.rpc import dispatch
from daemon.rpc.large import LARGE_BYTES, is_public
from tests.support.aclkit import GUEST, WITH_ACLS, ask, everything_in, token_for
from tests.support.httpkit import HttpKit
from tests.support.serverkit import Kit, make_job

OVER_HTTP = Principal(Role.HTTP, entry=Entry.FULL)
PADDING = "x" * LARGE_BYTES


@pytest.fixture
async def kit():
    kit = await Kit(WITH_ACLS).start()
    await kit.call(api.NAMESPACE_PUT, api.NamespacePutRequest(spec=Namespace(name="ours")))
    kit.team = (await token_for(kit, "team", everything_in("ours"))).secret_id
    kit.useless = (await token_for(kit, "useless", 'agent { policy = "deny" }')).secret_id
    yield kit
    await kit.close()


def job(id_="a", **more):
    task = {"Name": "t", "Driver": "mock_driver", "Config": {}}
    return {"Job": {"ID": id_, "Namespace": "ours", "TaskGroups": [{"Name": "g", "Tasks": [task]}], **more}}


async def test_no_route_parses_a_large_body_without_the_right(kit, monkeypatch):
    monkeypatch.setattr(bodies, "read_json", lambda text: pytest.fail("the body was parsed"))
    http, body = HttpKit(kit, Role.HTTP), json.dumps(job(Region="global", Meta={"a": PADDING})).encode()
    for route in all_routes():
        if route.method in ("PUT", "DELETE") and route.operation is not api.SNAPSHOT_RESTORE:
            expected = 413 if route.operation is None or is_public(route.operation) else 403
            target = f"{PARAMETER.sub('a', route.path)}?{route.flag}"
            for token in ("", kit.useless):
                assert (await http.send(route.method, target, body, token=token)).status == expected, target
    assert (await http.send("PUT", "/v1/jobs", body, token="wrong")).status == 403


async def test_a_filter_is_not_compiled_without_the_right(kit, monkeypatch):
    monkeypatch.setattr(listing, "_Filter", lambda *_: pytest.fail("the filter was compiled"))
    assert (await HttpKit(kit, Role.HTTP).send("GET", '/v1/jobs?filter=ID matches "a"')).status == 403


async def test_a_team_submits_a_large_job_only_to_its_namespace(kit):
    http, meta = HttpKit(kit, Role.HTTP), {"a": PADDING}
    await http.put("/v1/jobs", job(Meta=meta), token=kit.team)
    assert (
        await http.send("PUT", "/v1/jobs?namespace=default", job(Meta=meta), token=kit.team)
    ).status == 403
    await ask(kit, api.JOB_REGISTER, kit.team, job=make_job(namespace="ours", meta=meta))


async def test_the_token_of_a_large_job_is_judged_in_the_region_of_the_job(kit):
    body = job(Region="elsewhere", Meta={"a": PADDING})
    refusal = await HttpKit(kit, Role.HTTP).refusal("PUT", "/v1/jobs", body, token="of elsewhere")
    assert refusal == (500, "No path to region")


@pytest.mark.parametrize(
    "many", [[{}] * bodies.OBJECTS_MAX, [0] * bodies.VALUES_MAX], ids=["objects", "values"]
)
async def test_the_objects_of_a_body_are_limited_but_not_the_brackets_in_its_strings(kit, many):
    http = HttpKit(kit, Role.HTTP)
    body = job(Meta={"a": "\\"}, TaskGroups=many)
    assert (await http.send("PUT", "/v1/jobs", body, token=kit.team)).status == 413
    await http.put("/v1/validate/job", job(Meta={"a": f'"{many}'}), token=kit.team)


async def test_no_operation_decodes_a_large_request_without_the_right(kit, monkeypatch):
    def decode(body, kind, real=dispatch.decode):
        assert len(body) < LARGE_BYTES, f"a {kind.__name__} was decoded"
        return real(body, kind)

    async def call(operation, request, timeout_s):
        await kit.dispatcher.call(operation.name, encode(request), Caller(Role.HTTP))

    monkeypatch.setattr(dispatch, "decode", decode)
    monkeypatch.setattr(rpc, "decode", decode)
    websocket = rpc.Forwarder(SimpleNamespace(client=SimpleNamespace(call=call), caller=OVER_HTTP))
    ways = [(kit.dispatcher, each) for each in (GUEST, Caller(Role.HTTP), Caller(Role.STRANGER))]
    for token in ("", kit.useless):
        body = msgspec.msgpack.encode({"Token": token, "OnBehalfOf": OVER_HTTP, "Padding": PADDING})
        for operation in api.OPERATIONS.values():
            if operation.name not in kit.dispatcher._handlers:
                continue
            for dispatcher, peer in (*ways, (websocket, None)):
                with pytest.raises(
                    (PermissionDenied, InvalidInput) if is_public(operation) else PermissionDenied
                ):
                    await dispatcher.call(operation.name, body, peer, stream=operation.is_stream or None)
