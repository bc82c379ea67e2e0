"""The routes of variables and locks."""

import asyncio

import pytest

from daemon.api.access import Role
from tests.support.aclkit import token_for
from tests.support.httpkit import HttpKit


@pytest.fixture
def http(kit):
    return HttpKit(kit)


async def test_a_write_without_jobs_keeps_the_jobs_that_may_read(http):
    await http.put("/v1/var/db", {"Items": {"a": "1"}, "Jobs": ["web"]})
    assert (await http.put("/v1/var/db", {"Items": {"a": "2"}}))["Jobs"] == ["web"]
    assert "Jobs" not in await http.put("/v1/var/db", {"Items": {"a": "3"}, "Jobs": []})


async def test_each_of_two_writers_gets_the_index_of_its_own_write(http):
    await http.put("/v1/var/db", {"Items": {"a": "0"}})
    both = await asyncio.gather(*(http.put("/v1/var/db", {"Items": {"a": each}}) for each in "12"))
    first, last = sorted(both, key=lambda each: each["ModifyIndex"])
    stale = await http.send("PUT", f"/v1/var/db?cas={first['ModifyIndex']}", {"Items": {"a": "3"}})
    assert (stale.status, stale.json) == (409, last)


async def test_a_lock_and_its_items_are_written_together_or_not_at_all(http):
    held = await http.put(
        "/v1/var/l?lock-acquire", {"Items": {"who": "a"}, "Lock": {"TTL": "", "LockDelay": "1m"}}
    )
    lock_id = held["Lock"].pop("ID")
    assert held["Lock"] == {"TTL": "15s", "LockDelay": "1m0s"}
    for target, body in (
        ("l?lock-acquire", {"Items": {"who": "b"}}),
        ("l?lock-renew", {"Lock": {"ID": "other"}}),
        ("l?lock-release", {"Lock": {"ID": "other"}}),
    ):
        refused = await http.send("PUT", f"/v1/var/{target}", body)
        assert (refused.status, refused.json["Items"]) == (409, {"who": "a"}) and lock_id not in refused.text
    await http.put("/v1/var/l", {"Items": {"who": "still a"}, "Lock": {"ID": lock_id}})
    await http.put("/v1/var/l?lock-release", {"Lock": {"ID": lock_id}})
    await http.put("/v1/var/l?lock-acquire", {})
    assert (await http.get("/v1/var/l"))["Items"] == {"who": "still a"}
    assert (await http.refusal("PUT", "/v1/var/l?lock-acquire&cas=0", {}))[0] == 400


async def test_a_conflict_shows_no_items_to_a_token_that_may_only_write(guarded):
    await HttpKit(guarded).put("/v1/var/db", {"Items": {"a": "secret"}})
    rules = 'namespace "default" {\nvariables {\npath "db" { capabilities = ["write"] }\n}\n}'
    token = (await token_for(guarded, "writer", rules)).secret_id
    refused = await HttpKit(guarded, Role.HTTP).send(
        "PUT", "/v1/var/db?cas=0", {"Items": {"a": "b"}}, token=token
    )
    assert refused.status == 409 and refused.json["ModifyIndex"] > 0 and "secret" not in refused.text


async def test_a_client_can_wait_for_a_variable_with_the_index_of_its_404(http):
    index = (await http.send("GET", "/v1/var/db")).headers["X-Nomad-Index"]
    waiting = asyncio.ensure_future(http.get(f"/v1/var/db?index={index}"))
    await http.put("/v1/var/db", {"Items": {"a": "1"}})
    assert (await waiting)["Items"] == {"a": "1"}


async def test_writes_add_only_as_many_writers_to_the_state_as_are_concurrent(kit, http):
    writers = kit.server.context.state.writes.rows
    before = len(writers)
    for turn in range(5):
        await asyncio.gather(*(http.put(f"/v1/var/{turn}/{at}", {"Items": {"a": "b"}}) for at in range(3)))
    assert len(await http.get("/v1/vars")) == 15 and 0 < len(writers) - before <= 3
