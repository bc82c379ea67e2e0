"""Variables on a server: who may write what, what is stored, locks, and the keys that encrypt them."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import NS_PER_S, encode
from daemon.model.errors import Conflict, InvalidInput, NotFound, Unavailable
from daemon.model.security.variable import VariableLock
from daemon.server.config import ServerConfig
from daemon.server.controllers import locks
from daemon.server.variables import sealing
from daemon.server.variables.sealing import WrappingKeys
from daemon.state.commands import VariableRelease
from tests.support.serverkit import Kit

SECRET = "correct horse battery staple"


@pytest.fixture
async def kit():
    kit = await Kit(ServerConfig(data_dir=None)).start()
    yield kit
    await kit.close()


async def put(kit, path="app/db", check_index=-1, **items):
    request = api.VariablePutRequest(path=path, items=items or {"password": SECRET}, check_index=check_index)
    return (await kit.call(api.VARIABLE_PUT, request)).index


async def get(kit, path="app/db", **facts):
    return (await kit.call(api.VARIABLE_GET, api.VariableGetRequest(path=path, **facts))).variable


async def lock(kit, holder="me", path="app/db", ttl_s=10, delay_s=1):
    held = VariableLock(id=holder, ttl_ns=int(ttl_s * NS_PER_S), lock_delay_ns=int(delay_s * NS_PER_S))
    return await kit.call(api.VARIABLE_ACQUIRE, api.VariableAcquireRequest(path=path, lock=held))


async def test_a_write_replaces_all_items(kit):
    first = await put(kit, k="1", k2="2")
    second = await put(kit, k="x")
    found = await get(kit)
    assert found.items == {"k": "x"}
    assert (found.create_index, found.modify_index) == (first, second)


async def test_an_equal_write_is_a_write_all_the_same(kit):
    assert await put(kit) < await put(kit)


async def test_a_write_at_an_index_fails_when_somebody_else_was_faster(kit):
    with pytest.raises(Conflict, match="does not exist"):
        await put(kit, check_index=7)
    index = await put(kit, check_index=0)
    with pytest.raises(Conflict, match="exists already"):
        await put(kit, check_index=0)
    await put(kit, check_index=index, k="2")
    with pytest.raises(Conflict, match="was changed meanwhile"):
        await put(kit, check_index=index, k="3")
    assert (await get(kit)).items == {"k": "2"}


async def test_slashes_at_the_ends_of_a_path_do_not_count(kit):
    await put(kit, "/lead/slash/")
    assert (await get(kit, "lead/slash")).path == "lead/slash"


@pytest.mark.parametrize(
    "path", ["nomad", "nomad/x", "nomad/job-templates", "a b", "a/../b", "./a", "", "/", "x" * 129]
)
async def test_paths_that_no_variable_can_have(kit, path):
    with pytest.raises(InvalidInput):
        await put(kit, path)


@pytest.mark.parametrize(
    "path", ["nomad/jobs", "nomad/jobs/web/g/t", "nomad/job-templates/a", "nomads", "x" * 128]
)
async def test_paths_that_a_variable_can_have(kit, path):
    await put(kit, path)
    assert await get(kit, path)


async def test_a_variable_has_at_most_65536_bytes(kit):
    await put(kit, k="x" * 65535)
    with pytest.raises(InvalidInput, match="65536"):
        await put(kit, k="x" * 65536)
    with pytest.raises(InvalidInput, match="at least one item"):
        await kit.call(api.VARIABLE_PUT, api.VariablePutRequest(path="a"))


async def test_a_removed_variable_is_gone_and_an_unknown_one_is_no_error(kit):
    index = await put(kit)
    with pytest.raises(Conflict):
        await kit.call(api.VARIABLE_DELETE, api.VariableDeleteRequest(path="app/db", check_index=index + 5))
    for _ in range(2):
        await kit.call(api.VARIABLE_DELETE, api.VariableDeleteRequest(path="app/db"))
    assert await get(kit) is None


async def test_a_list_has_no_items_and_ends_where_its_prefix_does(kit):
    for path in ("b", "app/z", "app/a"):
        await put(kit, path)
    answer = await kit.call(api.VARIABLE_LIST, api.Query(prefix="app/"))
    assert [each.path for each in answer.variables] == ["app/a", "app/z"]
    assert SECRET.encode() not in encode(answer)


async def test_who_follows_a_variable_hears_of_its_changes_and_its_end(kit):
    index = await put(kit)
    waiting = asyncio.ensure_future(
        kit.call(api.VARIABLE_GET, api.VariableGetRequest(path="app/db", min_query_index=index))
    )
    await put(kit, "other")
    assert not waiting.done()
    index = await put(kit, k="new")
    assert (await waiting).variable.items == {"k": "new"}
    waiting = asyncio.ensure_future(
        kit.call(api.VARIABLE_GET, api.VariableGetRequest(path="app/db", min_query_index=index))
    )
    await asyncio.sleep(0)
    await kit.call(api.VARIABLE_DELETE, api.VariableDeleteRequest(path="app/db"))
    assert (await waiting).variable is None


# ---- locks ----


async def test_only_the_holder_of_the_lock_can_change_a_variable(kit):
    await put(kit)
    await lock(kit)
    assert (await get(kit)).items == {"password": SECRET}, "a lock keeps the items"
    assert (await get(kit)).lock.id == ""
    for attempt in (
        put(kit, k="stolen"),
        lock(kit, "you"),
        kit.call(api.VARIABLE_DELETE, api.VariableDeleteRequest(path="app/db")),
    ):
        with pytest.raises(Conflict, match="locked"):
            await attempt
    await kit.call(api.VARIABLE_PUT, api.VariablePutRequest(path="app/db", items={"k": "mine"}, lock_id="me"))
    found = await get(kit)
    assert found.items == {"k": "mine"} and found.lock.ttl_ns == 10 * NS_PER_S


async def test_a_lock_is_renewed_and_released_by_its_holder_alone(kit):
    await lock(kit)
    assert (await get(kit)).items == {}
    for method, request, error in (
        (api.VARIABLE_RENEW, api.VariableRenewRequest, Conflict),
        (api.VARIABLE_RELEASE, api.VariableReleaseRequest, NotFound),
    ):
        with pytest.raises(error):
            await kit.call(method, request(path="app/db", lock_id="you"))
        with pytest.raises(InvalidInput):
            await kit.call(method, request(path="app/db", lock_id=""))
        await kit.call(method, request(path="app/db", lock_id="me"))
    with pytest.raises(NotFound):
        await kit.call(api.VARIABLE_RELEASE, api.VariableReleaseRequest(path="app/db", lock_id="me"))
    await lock(kit, "you")


@pytest.mark.parametrize(("ttl_s", "delay_s"), [(5, 1), (25 * 3600, 1), (10, -1)])
async def test_times_that_no_lock_can_have(kit, ttl_s, delay_s):
    with pytest.raises(InvalidInput):
        await lock(kit, ttl_s=ttl_s, delay_s=delay_s)


async def test_a_lock_that_is_not_renewed_ends_after_twice_its_ttl_and_its_delay(kit, monkeypatch):
    await put(kit)
    await lock(kit)
    table = kit.server.leader.locks
    clock = kit.server.context.clock
    start = clock.mono_s()
    ((_, end_s, _),) = table._ends.values()
    assert 20.5 <= end_s - start <= 21
    monkeypatch.setattr(clock, "mono_s", lambda: start + 20)
    await kit.call(api.VARIABLE_RENEW, api.VariableRenewRequest(path="app/db", lock_id="me"))
    ((_, end_s, _),) = table._ends.values()
    assert end_s == pytest.approx(start + 41)
    monkeypatch.setattr(clock, "mono_s", lambda: start + 42)
    table._wakeup.notify()
    await kit.until(
        "the end", lambda: kit.server.context.state.variables.get("default", "app/db").lock is None
    )
    assert (await get(kit)).items == {"password": SECRET}


async def test_a_renewal_during_a_slow_release_succeeds_only_if_the_lock_stays(kit, monkeypatch):
    context = kit.server.context
    propose = context.propose
    releasing = asyncio.Event()

    async def propose_slowly(command):
        if isinstance(command, VariableRelease):
            releasing.set()
            await asyncio.sleep(1)
        return await propose(command)

    for path in ("first", "second"):
        held = VariableLock(id="me", ttl_ns=10 * NS_PER_S, lock_delay_ns=NS_PER_S)
        await kit.call(api.VARIABLE_ACQUIRE, api.VariableAcquireRequest(path=path, lock=held))
    monkeypatch.setattr(context, "propose", propose_slowly)
    await releasing.wait()
    with pytest.raises(NotFound, match="has expired"):
        await kit.call(api.VARIABLE_RENEW, api.VariableRenewRequest(path="first", lock_id="me"))
    await kit.call(api.VARIABLE_RENEW, api.VariableRenewRequest(path="second", lock_id="me"))
    await asyncio.sleep(5)
    assert (await kit.call(api.VARIABLE_GET, api.VariableGetRequest(path="second"))).variable.lock


async def test_a_new_leader_gives_each_holder_a_full_time(kit):
    await lock(kit)
    again = locks.Locks(kit.server.context)
    again.reset()
    assert list(again._ends) == [("default", "app/db")]


# ---- encryption ----


async def test_the_state_holds_ciphertext_only(kit):
    await put(kit, key_of_item=SECRET)
    stored = kit.server.context.state.variables.get("default", "app/db")
    for place in (b"".join(kit.server.context.state.snapshot().pieces()), encode(stored)):
        assert SECRET.encode() not in place and b"key_of_item" not in place


async def test_one_value_cannot_take_the_place_of_another(kit):
    await put(kit, "a")
    await put(kit, "b")
    tables = kit.server.context.state._tables
    first, second = (tables.variables.get(("default", path)) for path in "ab")
    tables.variables.put(second.key, replace(second, data=first.data))
    with pytest.raises(Unavailable, match="damaged"):
        await get(kit, "b")


async def test_a_new_root_key_encrypts_all_variables(kit):
    index = await put(kit)
    before = await kit.call(api.ROOT_KEY_LIST, api.Query())
    data = kit.server.context.state.variables.get("default", "app/db").data
    await kit.call(api.ROOT_KEY_ROTATE, api.Write())
    variables = kit.server.context.state.variables
    await kit.until("the variable", lambda: variables.get("default", "app/db").key_id != before.keys[0].id)
    after = await kit.call(api.ROOT_KEY_LIST, api.Query())
    assert [key.id for key in after.keys[1:]] == [before.keys[0].id], "it stays for tokens that it has signed"
    assert after.variables == {after.keys[0].id: 1}
    found = await get(kit)
    assert found.items == {"password": SECRET} and found.modify_index == index
    assert kit.server.context.state.variables.get("default", "app/db").data != data


async def test_other_wrapping_keys_are_used_when_they_can_open_what_is_there(kit):
    await put(kit)
    server = kit.server
    mine, next_ = server.encrypter._keys.in_use[0], b"n" * sealing.KEY_BYTES
    with pytest.raises(InvalidInput, match="another cluster key"):
        server.use_wrapping_keys(WrappingKeys((next_,)))
    server.use_wrapping_keys(WrappingKeys((next_, mine)))

    def wrapped():
        return len(server.context.state.variables.root_keys[0].wrapped)

    await kit.until("both to wrap the root key", lambda: wrapped() == 2)
    server.use_wrapping_keys(WrappingKeys((next_,)))
    await kit.until("only the new one to wrap it", lambda: wrapped() == 1)
    assert (await get(kit)).items == {"password": SECRET}
