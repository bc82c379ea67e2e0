"""Blocking queries wake for what concerns them, and for nothing else."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from daemon.api import catalog as api
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.server.waiters import Waiters
from daemon.state.changes import Changes
from tests.support.serverkit import Kit, cancelled, make_job


async def test_a_commit_wakes_no_query_that_it_does_not_concern(
    kit: Kit, monkeypatch: pytest.MonkeyPatch
) -> None:
    for job_id in ("web", "other"):
        await kit.run_and_settle(make_job(job_id))
    index = kit.server.context.state.index
    asked = api.IdQuery(id="other", min_query_index=index)
    about_others = [asyncio.create_task(kit.call(api.JOB_GET, asked)) for _ in range(10)]
    concerned = asyncio.create_task(kit.call(api.JOB_GET, api.IdQuery(id="web", min_query_index=index)))
    woken: list[str] = []
    real = kit.server.context.state.job
    await asyncio.sleep(0)
    await kit.until("all to be parked", lambda: len(waiting(kit)) == 11)
    monkeypatch.setattr(kit.server.context.state, "job", lambda *key: woken.append(key[1]) or real(*key))
    await kit.run(make_job("web", count=2))
    assert (await concerned).index > index
    assert "web" in woken and "other" not in woken
    for task in about_others:
        await cancelled(task)
    assert waiting(kit) == []


def waiting(kit: Kit) -> list[Any]:
    rows = kit.server.context.waiters._waiting
    return [waiter for topic, waiters in rows.items() if isinstance(topic, tuple) for waiter in waiters]


async def prepared(kit: Kit) -> Allocation:
    await kit.node()
    await kit.run_and_settle(make_job())
    return kit.live("web")[0]


Act = Callable[[Kit, Allocation], Awaitable[Any]]


async def changed(kit: Kit, alloc: Allocation) -> None:
    await kit.run_and_settle(make_job(count=2))


async def reported(kit: Kit, alloc: Allocation) -> None:
    await kit.report(kit.nodes[alloc.node_id], alloc, ClientStatus.RUNNING)


async def forbidden(kit: Kit, alloc: Allocation) -> None:
    request = api.NodeEligibilityRequest(node_id=alloc.node_id, eligibility="ineligible")
    await kit.call(api.NODE_ELIGIBILITY, request)


async def scaled(kit: Kit, alloc: Allocation) -> None:
    await kit.call(api.JOB_SCALE, api.JobScaleRequest(job_id="web", group="g", message="only a note"))


async def configured(kit: Kit, alloc: Allocation) -> None:
    request = api.SchedulerConfigRequest(
        scheduler_config=SchedulerConfig(memory_oversubscription_enabled=True)
    )
    await kit.call(api.SCHEDULER_SET_CONFIG, request)


@pytest.mark.parametrize(
    ("method", "query", "act"),
    [
        (api.JOB_LIST, lambda alloc: api.JobListRequest, changed),
        (api.JOB_GET, lambda alloc: {"id": "web"}, changed),
        (api.JOB_SCALE_STATUS, lambda alloc: {"id": "web"}, scaled),
        (api.EVAL_LIST, lambda alloc: api.EvalListRequest, changed),
        (api.ALLOC_LIST, lambda alloc: api.AllocListRequest, changed),
        (api.ALLOC_GET, lambda alloc: {"id": alloc.id}, reported),
        (api.NODE_LIST, lambda alloc: api.Query, forbidden),
        (api.NODE_GET, lambda alloc: {"id": alloc.node_id}, forbidden),
        (api.SCHEDULER_GET_CONFIG, lambda alloc: api.Query, configured),
    ],
)
async def test_every_query_wakes_for_its_own_change(kit: Kit, method: Any, query: Any, act: Act) -> None:
    alloc = await prepared(kit)
    asked = query(alloc)
    kind, fields = (api.IdQuery, asked) if isinstance(asked, dict) else (asked, {})
    before = await kit.call(method, kind(**fields))
    parked = asyncio.create_task(kit.call(method, kind(**fields, min_query_index=before.index)))
    await kit.until("it to be parked", lambda: kit.server.context.waiters._waiting)
    await act(kit, alloc)
    async with asyncio.timeout(10):
        assert (await parked).index > before.index


async def test_a_new_state_wakes_everybody_and_time_does_at_last() -> None:
    parked = Waiters()
    waits = [asyncio.create_task(parked.wait([topic], 60)) for topic in ("jobs", ("allocs", "a"))]
    await asyncio.sleep(0)
    parked.observe(Changes(5, 5, reset=True))
    async with asyncio.timeout(5):
        await asyncio.gather(*waits)
        await parked.wait(["jobs"], 0.01)
    assert parked._waiting == {}
