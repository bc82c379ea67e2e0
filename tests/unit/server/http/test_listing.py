"""Filters, pages and the order of lists."""

import asyncio
from urllib.parse import quote
from uuid import UUID

import pytest

from daemon.api import catalog as api
from daemon.http import listing
from daemon.model.enums import ClientStatus
from daemon.model.policies import UpdateStrategy
from tests.support.httpkit import HttpKit
from tests.support.serverkit import make_job

#: a token must survive a header and a URL, whatever is in the id.
IDS = ["a", "b", "c~20", "d&e", "f/g", "h", "ü"]


@pytest.fixture
async def http(kit, monkeypatch):
    monkeypatch.setattr(listing, "PART", 3)
    for module in ("queries", "endpoints.jobs.listing"):
        monkeypatch.setattr(f"daemon.server.{module}.PAGE_MAX", 4)
    await kit.node()
    for number, id_ in enumerate(IDS):
        meta = {"odd": "yes"} if number % 2 else {}
        group = {"update": UpdateStrategy()}
        await kit.run_and_settle(make_job(id_, count=2, priority=10 + number, meta=meta, group=group))
    return HttpKit(kit)


async def pages(http, target):
    found, token = [], ""
    while token is not None:
        answer = await http.send("GET", f"{target}&next_token={token}")
        found.append([each["ID"] for each in answer.json])
        token = answer.headers.get("x-nomad-nexttoken")
    return found


def cut(ids, size):
    return [ids[at : at + size] for at in range(0, len(ids), size)] or [[]] if size else [ids]


async def test_a_list_is_filtered_before_it_is_paged_in_either_direction(http):
    filters = {
        "": IDS,
        "Meta.odd == yes": IDS[1::2],
        "Priority == 10 or Priority == 16": [IDS[0], IDS[6]],
        "Priority == 11": ["b"],
        "any TaskGroups as g { g.Count != 2 }": [],
    }
    for text, ids in filters.items():
        for size in (0, 1, 3, 5):
            target = f"/v1/jobs?filter={quote(text)}&per_page={size}"
            assert await pages(http, target) == cut(ids, size), target
            assert await pages(http, f"{target}&reverse=true") == cut(ids[::-1], size), target


async def test_lists_by_age_begin_with_the_oldest(http):
    for name in ("evaluations", "allocations", "deployments"):
        rows = await http.get(f"/v1/{name}")
        indexes, ids = [each["CreateIndex"] for each in rows], [each["ID"] for each in rows]
        assert len(rows) >= len(IDS) and indexes == sorted(indexes)
        assert await pages(http, f"/v1/{name}?per_page=3") == cut(ids, 3)
        assert await pages(http, f"/v1/{name}?per_page=3&reverse") == cut(ids[::-1], 3)


async def test_a_plain_page_is_one_call_and_a_filtered_list_waits_for_a_change(http, kit, monkeypatch):
    calls, call = [], kit.dispatcher.call
    monkeypatch.setattr(
        kit.dispatcher, "call", lambda name, *rest, **more: calls.append(name) or call(name, *rest, **more)
    )
    await http.get("/v1/allocations?per_page=2")
    assert calls == [api.ALLOC_LIST.name]
    index = (await http.send("GET", "/v1/jobs")).headers["x-nomad-index"]
    waiting = asyncio.ensure_future(http.get(f"/v1/jobs?index={index}&filter=ID==z"))
    assert not (await asyncio.wait([waiting], timeout=1))[0]
    await kit.run(make_job("z"))
    assert [each["ID"] for each in await waiting] == ["z"]


async def test_a_filter_that_cannot_be_used_is_refused_and_a_slow_one_delays_nobody(http, monkeypatch):
    for text, said in (("ID ==", "column 6"), ("Colour == a", "no field 'Colour'"), ("(" * 99, "32 levels")):
        status, body = await http.refusal("GET", f"/v1/jobs?filter={quote(text)}")
        assert status == 400 and said in body
    assert (
        "no field 'Cores'"
        in (await http.send("GET", "/v1/allocations?filter=DesiredTransition.Cores==1")).text
    )
    monkeypatch.setattr(listing, "_TURN_S", -1)
    filtering = asyncio.ensure_future(listing._Filter("a == b", None).places([{"a": "b"}] * 9, 0))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert not filtering.done() and len(await filtering) == 9
    monkeypatch.setattr(listing, "FILTER_S", -1)
    assert "it took more than" in (await http.send("GET", "/v1/jobs?filter=ID==a")).text


async def test_a_long_list_is_written_like_a_short_one(http, monkeypatch):
    short = await http.get("/v1/allocations")
    monkeypatch.setattr("daemon.http.app._LONG", 1)
    monkeypatch.setattr(listing, "_TURN_ITEMS", 3)
    assert await http.get("/v1/allocations?pretty") == short


@pytest.mark.parametrize("path", ["jobs", "jobs/statuses"])
async def test_a_list_of_jobs_gets_a_new_index_when_their_counts_change(kit, http, path):
    index = (await http.send("GET", f"/v1/{path}")).headers["x-nomad-index"]
    alloc = kit.live("a")[0]
    answer, _ = await asyncio.gather(
        http.send("GET", f"/v1/{path}?index={index}&wait=5s"),
        kit.report(kit.server.context.state.node(alloc.node_id), alloc, ClientStatus.RUNNING),
    )
    assert int(answer.headers["x-nomad-index"]) > int(index)


@pytest.mark.parametrize(
    "path", ["jobs", "allocations", "deployments", "deployment/allocations/{}", "evaluation/{}/allocations"]
)
async def test_an_empty_list_blocks_on_its_own_index(kit, path):
    http, loop, target = HttpKit(kit), asyncio.get_running_loop(), f"/v1/{path.format(UUID(int=1))}"
    index, began_s = (await http.send("GET", target)).headers["x-nomad-index"], loop.time()
    assert await http.get(f"{target}?index={index}&wait=2s") == []
    assert loop.time() - began_s > 1.9
