"""An answer has only what its caller may read at the moment when it is sent."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Capable
from daemon.api.templates import NODE_TOKENS, TokensRequest
from daemon.model.base import encode
from daemon.model.enums import ClientStatus
from daemon.model.errors import EncampError, PermissionDenied
from daemon.model.scopes import Namespace
from daemon.model.security.credentials import Identity
from daemon.model.tasks import STDERR, EventType, TaskEvent
from tests.support.aclkit import GUEST, add_node, ask, populate, put_policy, request_about, token_for
from tests.support.nodekit import MemoryStream
from tests.support.serverkit import cancelled, make_job


async def waiting(coroutine):
    task = asyncio.ensure_future(coroutine)
    assert not (await asyncio.wait([task], timeout=0.1))[0], task.result()
    return task


async def test_a_job_that_loses_a_variable_does_not_get_its_next_value(guarded):
    node = await add_node(guarded)
    await guarded.run_and_settle(make_job(task={"identities": (Identity(env=True),)}))
    [alloc] = guarded.allocs("web")
    asked = TokensRequest(node_id=node.id, secret_id=node.secret_id, alloc_id=alloc.id, task="t")
    [token] = (await guarded.call(NODE_TOKENS, asked)).tokens.values()
    shared = api.VariablePutRequest(path="pay/key", items={"a": "old"}, jobs=("web",))
    index = (await guarded.call(api.VARIABLE_PUT, shared)).index
    query = await waiting(ask(guarded, api.VARIABLE_GET, token, path="pay/key", min_query_index=index))
    await guarded.call(api.VARIABLE_PUT, replace(shared, items={"a": "new"}, jobs=()))
    with pytest.raises(PermissionDenied):
        await query


async def test_what_a_handler_checks_before_its_wait_is_checked_again(guarded):
    put = api.NamespacePutRequest(spec=Namespace(name="shop"))
    index = (await guarded.call(api.NAMESPACE_PUT, put)).index
    token = await token_for(guarded, "team", 'namespace "shop" { policy = "read" }')
    query = await waiting(ask(guarded, api.NAMESPACE_GET, token, name="shop", min_query_index=index))
    await put_policy(guarded, "team", 'namespace "other" { policy = "read" }')
    await guarded.call(api.NAMESPACE_PUT, replace(put, spec=Namespace(name="shop", description="new")))
    with pytest.raises(PermissionDenied):
        await query


async def test_a_slow_read_is_refused_if_its_token_was_deleted_meanwhile(guarded, monkeypatch):
    token = await token_for(guarded, "team", 'namespace "default" { policy = "write" }')

    async def deleting(*_):
        await asyncio.ensure_future(guarded.call(api.TOKEN_DELETE, api.IdWrite(id=token.accessor_id)))

    monkeypatch.setattr("daemon.server.endpoints.jobs.lifecycle.in_thread", deleting)
    with pytest.raises(PermissionDenied):
        await ask(guarded, api.JOB_PLAN, token, job=make_job(), only_diff=True)


@pytest.mark.parametrize("may", [True, False])
async def test_no_answer_quotes_the_output_of_a_task_without_read_logs(guarded, may):
    node = await add_node(guarded)
    alloc = await populate(guarded, node, "shop")
    event = TaskEvent(type=EventType.TERMINATED, time_ns=1, exit_code=1, details={STDERR: "its output"})
    await guarded.report(node, alloc, ClientStatus.FAILED, event=event)
    rules = 'namespace "shop" {\npolicy = "read"\ncapabilities = [%s]\n}\nnode { policy = "read" }'
    token = await token_for(guarded, "team", rules % ('"read-logs"' * may))
    quoting, state = set(), guarded.server.context.state
    for name, operation in api.OPERATIONS.items():
        if isinstance(operation.needs, Capable) and not (operation.is_write or operation.is_stream):
            request = replace(request_about(state, operation, "shop"), token=token.secret_id)
            try:
                answer = await guarded.dispatcher.call(name, encode(request), GUEST)
            except EncampError:
                continue
            quoting |= {name} if b"its output" in answer else set()
    stream = MemoryStream(close=False)
    await cancelled(
        await waiting(ask(guarded, api.EVENT_SUBSCRIBE, token, stream=stream, namespace="shop", index=1))
    )
    quoting |= {"events"} if b"its output" in stream.data else set()
    assert quoting >= {"Alloc.List", "Alloc.GetAlloc", "Job.Why", "events"} if may else not quoting
