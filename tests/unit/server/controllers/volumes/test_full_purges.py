"""A purge with volumes is one request, which the servers finish."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import JobType
from daemon.model.errors import Conflict
from daemon.model.policies import ParameterizedConfig
from tests.support.httpkit import HttpKit
from tests.unit.server.endpoints.storage.test_volume_data import using


@pytest.fixture
async def db(site):
    await site.volume(mounted_at=("db g:/data",))
    await site.call(api.ENV_CHANGE, job_id="db", values={"KEY": "1"}, is_new_job=True)
    await site.kit.run_and_settle(using("pg"))
    return site


async def begin(site, plan=None):
    plan = plan or await site.call(api.VOLUME_PLAN_PURGE, id="db")
    await site.call(api.VOLUME_PURGE, id="db", plan_id=plan.id)
    await asyncio.sleep(1)


async def outcome(site):
    for _ in range(3):
        await site.settle()
    progress = await site.call(api.VOLUME_PURGE_PROGRESS, id="db")
    return progress.waits_for, progress.failures


async def test_a_new_leader_finishes_it_and_a_repetition_gets_the_result(db):
    assert (await db.call(api.VOLUME_PLAN_PURGE, id="db")).values == ("KEY",)
    await begin(db)
    assert db.volumes() == [("pg", "a", "ready")]
    assert (await db.call(api.VOLUME_PURGE_PROGRESS, id="db")).waits_for == "1 allocation to stop"
    await db.kit.server.without_services(lambda: asyncio.sleep(0))
    assert await outcome(db) == ("", ())
    assert not db.volumes() and not list(db.state.jobs())
    assert not any(
        len(db.state.table(name)) for name in ("encrypted_values", "waiting_env", "release_histories")
    )
    assert (await db.call(api.VOLUME_PLAN_PURGE, id="db")).is_begun


@pytest.mark.parametrize("change", ["another user", "another volume", "another value"])
async def test_it_is_refused_if_its_plan_has_changed(db, change):
    plan = await db.call(api.VOLUME_PLAN_PURGE, id="db")
    if change == "another user":
        await db.kit.run(using("pg", job="reports", count=0))
    elif change == "another volume":
        await db.volume("new", mounted_at=("db g:/new",))
    else:
        await db.call(api.ENV_CHANGE, job_id="db", values={"KEY": "2"})
    with pytest.raises(Conflict, match="have changed since"):
        await begin(db, plan)
    assert not db.state.job("default", "db").stop


@pytest.mark.parametrize(("job", "why"), [("db", "a submission cancels"), ("reports", "was kept")])
async def test_a_volume_that_is_wanted_while_the_job_stops_stays(db, job, why):
    await begin(db)
    await db.kit.run(using("pg", job=job, count=0))
    _, [failure] = await outcome(db)
    assert why in failure and db.volumes() == [("pg", "a", "ready")]


async def test_what_a_plain_purge_has_left_is_deleted_later(db):
    for _ in range(2):
        await db.call(api.JOB_DEREGISTER, id="db", purge=True)
        await db.settle()
    assert (await db.call(api.VOLUME_PLAN_PURGE, id="db")).values == ("KEY",)
    await begin(db)
    assert await outcome(db) == ("", ())
    assert not db.volumes() and not len(db.state.table("encrypted_values"))


async def test_it_works_over_http(db):
    http = HttpKit(db.kit)
    plan = await http.get("/v1/encamp/job/db/purge-plan")
    await http.put("/v1/encamp/job/db/purge", {"PlanID": plan["PlanID"]})
    assert (await http.get("/v1/encamp/job/db/purge"))["WaitsFor"]
    await outcome(db)
    assert not (await http.get("/v1/encamp/job/db/purge"))["WaitsFor"] and not db.volumes()


async def test_launches_end_before_their_volume_goes(site):
    await site.volume(mounted_at=("db g:/data",))
    await site.kit.run(replace(using("pg"), type=JobType.BATCH, parameterized_job=ParameterizedConfig()))
    launch = await site.kit.call(api.JOB_DISPATCH, api.JobDispatchRequest(job_id="db"))
    await site.kit.settled(launch.eval_id)
    await begin(site)
    assert site.volumes() == [("pg", "a", "ready")]
    assert await outcome(site) == ("", ())
    assert not site.volumes() and not list(site.state.jobs())


async def test_a_plain_purge_is_refused_for_a_job_that_has_changed_since_it_was_shown(db):
    shown = db.state.job("default", "db")
    await db.kit.run(using("pg", count=0))
    with pytest.raises(Conflict):
        await db.call(api.JOB_DEREGISTER, id="db", purge=True, job_modify_index=shown.job_modify_index)
