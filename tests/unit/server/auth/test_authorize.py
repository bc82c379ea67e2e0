"""A capability counts in the namespace of the object that is found, and lists show only what the caller may see."""

from __future__ import annotations

from typing import Any, get_args

import pytest

from daemon.api import catalog as api
from daemon.api.access import RIGHTS, Caller, Filtered, InNamespace, Role
from daemon.model.base import decode, encode
from daemon.model.errors import EncampError, NotFound, PermissionDenied
from daemon.model.scopes import Namespace
from daemon.model.service import Service
from daemon.model.volume import DynamicVolume
from daemon.state.commands.scopes import NamespaceUpsert
from daemon.state.commands.volumes import VolumesPut
from tests.support.requests import least_request
from tests.support.serverkit import Kit, make_job
from tests.support.servicekit import instance, new_node, offer

OF_NAMESPACES = frozenset(each for each in get_args(Capability) if ":" not in each)
IN_NAMESPACES = [each for each in api.OPERATIONS.values() if isinstance(each.needs, InNamespace)]


class Frames:
    """A stream that ends the call after its first frames."""

    def __init__(self) -> None:
        self.sent: list[bytes] = []

    async def send(self, data: bytes) -> None:
        if data == b"{}\n":
            raise NotFound("enough")
        self.sent.append(data)


async def ask(kit: Kit, operation: Any, request: Any, stream: Frames | None = None) -> bytes:
    stream = (stream or Frames()) if operation.is_stream else None
    return await kit.dispatcher.call(operation.name, encode(request), Caller(Role.READER), stream=stream)


@pytest.fixture
async def teams(kit: Kit, monkeypatch: pytest.MonkeyPatch) -> Kit:
    """Two namespaces with one of everything. Readers may do all in `ours`, and nothing in `aliens`."""
    monkeypatch.setitem(RIGHTS, Role.READER, Rights(namespaces={"ours": OF_NAMESPACES}))
    node, state = await new_node(kit), kit.server.context.state
    now = kit.server.context.clock.now_ns()
    # `aliens` sorts first, so that a page which is filtered too late would be empty
    for name in ("ours", "aliens"):
        await kit.server.propose(NamespaceUpsert(time_ns=now, namespace=Namespace(name=name)))
        await kit.run_and_settle(make_job(name, namespace=name, group={"services": (Service(name="web"),)}))
        [alloc] = state.allocs_by_job(name, name)
        await offer(kit, node, alloc, instance(alloc, port=8000))
        await kit.call(api.VARIABLE_PUT, api.VariablePutRequest(namespace=name, path="a", items={"k": "v"}))
        volume = DynamicVolume(id=f"volume-{name}", namespace=name, name="data", node_id=node.id)
        await kit.server.propose(VolumesPut(time_ns=now, volumes=(volume,)))
    return kit


def request_about(kit: Kit, operation: Any, namespace: str) -> Any:
    """A request about the object in this namespace. Where the id says which, the request claims another namespace."""
    state, of = kit.server.context.state, operation.needs.of
    rows = {
        "allocation": state.allocs_by_job,
        "evaluation": state.evals_by_job,
        "deployment": state.deployments_by_job,
    }
    if of is not None and of.kind in rows:
        return least_request(
            operation, next(iter(rows[of.kind](namespace, namespace))).id[:13], namespace="ours"
        )
    if of is not None and of.kind == "submitted job":
        return operation.request(job=make_job(namespace, namespace=namespace))
    return least_request(operation, namespace, namespace=namespace)


async def test_no_operation_reaches_into_another_namespace(teams: Kit) -> None:
    index = teams.server.context.state.index
    for operation in IN_NAMESPACES:
        of = operation.needs.of
        # an id of another namespace is not even confirmed
        with pytest.raises(NotFound if of and "job" not in of.kind else PermissionDenied) as caught:
            await ask(teams, operation, request_about(teams, operation, "aliens"))
        assert "no id begins" in str(caught.value) or operation.needs.capability in str(caught.value)
    assert teams.server.context.state.index == index


async def test_each_operation_needs_its_capability_where_the_object_is(teams: Kit, monkeypatch) -> None:
    for operation in IN_NAMESPACES:
        needed = frozenset({operation.needs.capability})
        monkeypatch.setitem(
            RIGHTS, Role.READER, Rights(namespaces={"ours": needed, "aliens": OF_NAMESPACES - needed})
        )
        with pytest.raises(PermissionDenied, match="in namespace 'aliens'"):
            await ask(teams, operation, request_about(teams, operation, "aliens"))
        if not operation.is_stream:
            try:
                await ask(teams, operation, request_about(teams, operation, "ours"))
            except EncampError as error:
                assert not isinstance(error, PermissionDenied), operation.name


async def test_lists_and_events_of_all_namespaces_are_filtered(teams: Kit, monkeypatch) -> None:
    monkeypatch.setattr("daemon.server.endpoints.system.HEARTBEAT_S", 0.01)
    for operation in IN_NAMESPACES:
        if isinstance(operation.needs, Filtered) and not operation.is_stream:
            answer = await ask(teams, operation, operation.request(namespace="*", per_page=1))
            assert b"ours" in answer and b"aliens" not in answer, operation.name
    [node] = teams.server.context.state.nodes()
    of_node = decode(
        await ask(teams, api.ALLOC_LIST, api.AllocListRequest(namespace="ours", node=node.id)),
        api.AllocListResponse,
    )
    assert [each.namespace for each in of_node.allocations] == ["ours"]
    frames = Frames()
    with pytest.raises(NotFound, match="enough"):
        await ask(teams, api.EVENT_STREAM, api.EventStreamRequest(namespace="*"), frames)
    events = b"".join(frames.sent)
    assert b"ours" in events and b"aliens" not in events and b'"Topic":"Node"' not in events
    with pytest.raises(PermissionDenied):
        await ask(teams, api.VIEW_STREAM, api.ViewRequest())
    with pytest.raises(PermissionDenied):
        await ask(teams, api.VARIABLE_PUT, api.VariablePutRequest(namespace="*", path="a", items={"k": "v"}))
