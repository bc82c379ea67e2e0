"""`order = "start-first"` in updates and drains, and what may happen while both allocations run."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.jobspec.round_trip import with_own_fields
from daemon.model.enums import ClientStatus, JobType
from daemon.model.errors import InvalidInput
from daemon.model.job import VolumeRequest
from daemon.model.policies import EphemeralDisk, UpdateStrategy
from tests.support.movekit import START_FIRST, sized
from tests.support.serverkit import make_job


def web(size=100, count=1, **update):
    return sized("web", count, size, **START_FIRST | {"update": replace(START_FIRST["update"], **update)})


async def pair(site, cause, **update):
    """An allocation, and its pending replacement."""
    await site.join(3)
    await site.run(web())
    await site.passes()
    [old] = site.live("web")
    await (site.drain(old.node_id) if cause == "drain" else site.run(web(101, **update)))
    await site.passes(2, healthy=None)
    [new] = [each for each in site.live("web") if each.overlaps == old.id]
    return old, new


def ids(site):
    return [each.id for each in site.live("web")]


@pytest.mark.parametrize("cause", ["drain", "update"])
@pytest.mark.parametrize("event", ["nothing", "new fails", "new is stopped", "newer version"])
@pytest.mark.sampled
async def test_one_instance_is_always_healthy(site, cause, event):
    old, new = await pair(site, cause)
    if event == "new fails":
        await site.report(site.nodes[new.node_id], new, ClientStatus.FAILED, healthy=False)
    elif event == "new is stopped":
        await site.call(api.ALLOC_STOP, api.AllocStopRequest(id=new.id))
    elif event == "newer version":
        await site.run(web(102))
    # the reschedule delay, and the 30 s that the replacement of a failed allocation must run
    assert await site.passes(66 if event == "new fails" else 5) == {"web": 1}
    assert ids(site) == [site.state.alloc(old.id).next_allocation]
    assert site.state.latest_deployment("default", "web").status == "successful"


@pytest.mark.parametrize("canary", [0, 1])
async def test_max_parallel_limits_the_additional_allocations(site, canary):
    await site.join(1)
    await site.run(web(count=5))
    await site.passes()
    await site.run(web(101, 5, max_parallel=2, canary=canary, auto_promote=bool(canary)))
    for _ in range(9):
        assert (await site.passes(1))["web"] >= 5 and len(ids(site)) <= 7
    assert [each.job_version for each in site.live("web")] == [1] * 5


@pytest.mark.parametrize("auto_revert", [False, True])
async def test_a_failed_deployment_keeps_the_old_allocation(site, auto_revert):
    old, _ = await pair(site, "update", auto_revert=auto_revert, progress_deadline_ns=0)
    await site.passes(1, healthy=False)
    await site.passes()
    assert ids(site) == [old.id]
    scaled = await site.call(api.JOB_SCALE, api.JobScaleRequest(job_id="web", count=2))
    assert bool(scaled.warnings) != auto_revert


async def test_a_drain_waits_for_an_unhealthy_replacement_and_can_be_canceled(site):
    old, new = await pair(site, "drain")
    await site.passes(healthy=False)
    assert f"alloc stop {new.id[:8]}" in str(await site.why("web"))
    await site.drain(old.node_id, 0)
    await site.passes()
    assert ids(site) == [old.id]


async def test_a_lost_replacement_is_started_again(site):
    old, new = await pair(site, "drain")
    del site.nodes[new.node_id]
    assert await site.passes(30) == {"web": 1}
    assert ids(site) == [site.state.alloc(old.id).next_allocation] != [new.id]


@pytest.mark.parametrize("event", ["deadline", "fails", "is stopped", "is lost"])
async def test_the_old_allocation_ends_early_without_a_second_replacement(site, event):
    old, new = await pair(site, "drain")
    if event == "deadline":
        await site.drain(old.node_id, 1)
    elif event == "fails":
        await site.report(site.nodes[old.node_id], old, ClientStatus.FAILED)
    elif event == "is stopped":
        await site.call(api.ALLOC_STOP, api.AllocStopRequest(id=old.id))
    else:
        del site.nodes[old.node_id]
    await site.passes(35, healthy=None)
    assert ids(site) == [new.id]


async def test_an_update_waits_for_room_for_both(site):
    await site.join(1)
    for size in (3000, 3001):
        await site.run(web(size))
        await site.passes()
    assert len(site.allocs("web")) == 1 and "could not be updated" in (await site.why("web")).headline
    await site.join(1)
    assert await site.passes() == {"web": 1} and site.live("web")[0].job_version == 1


def volume(**fields):
    return {"volumes": {"v": VolumeRequest(name="v", source="v", **fields)}}


async def test_it_is_refused_where_two_allocations_would_share_data(site):
    for group, changes in (
        (volume(), {}),
        ({"ephemeral_disk": EphemeralDisk(migrate=True)}, {}),
        ({"keep_anonymous_volumes": True}, {}),
        ({"update": UpdateStrategy(order="start_first")}, {}),
        ({}, {"task": {"driver": "docker", "config": {"image": "a", "volumes": ["/srv:/srv"]}}}),
        ({"migrate": None}, {"type": JobType.SYSTEM}),
    ):
        with pytest.raises(InvalidInput, match=r"start.first"):
            await site.run(make_job(group=START_FIRST | group, **changes))
    task = {"driver": "docker", "config": {"image": "a", "volumes": ["/srv:/srv:ro", "local/a:/a"]}}
    for group in (volume(read_only=True), volume(access_mode="single-node-multi-writer")):
        await site.run(make_job(group=START_FIRST | group, task=task))


def test_a_client_of_nomad_does_not_lose_the_order():
    assert with_own_fields(sized("web", 1, update=UpdateStrategy()), web()) == web()


@pytest.mark.parametrize("order", ["start-first", "stop-first"])
@pytest.mark.parametrize("event", ["is drained", "fails", "is stopped", "is lost"])
@pytest.mark.sampled
async def test_a_failed_version_does_not_spread(site, order, event):
    await site.join(3)
    await site.run(web(count=2))
    await site.passes()
    await site.run(web(101, 2, order=order, progress_deadline_ns=0))
    await site.passes(3, healthy=False)
    [old] = [each for each in site.live("web") if each.index == 1]
    if event == "is drained":
        await site.drain(old.node_id, 10)
    elif event == "fails":
        await site.report(site.nodes[old.node_id], old, ClientStatus.FAILED)
    elif event == "is stopped":
        await site.call(api.ALLOC_STOP, api.AllocStopRequest(id=old.id))
    else:
        del site.nodes[old.node_id]
    await site.passes(40)
    assert [(each.job_version, each.previous_allocation) for each in site.live("web") if each.index == 1] == [
        (0, old.id)
    ]


@pytest.mark.parametrize("canary", [0, 1])
async def test_what_a_drain_has_forced_out_returns_although_the_deployment_has_failed(site, canary):
    await site.join(1)
    await site.run(web())
    await site.passes()
    await site.run(web(101, canary=canary, progress_deadline_ns=0))
    await site.passes(3, healthy=False)
    await site.drain(site.live("web")[0].node_id, 1)
    await site.passes(8)
    assert not ids(site)
    await site.call(api.SYSTEM_GC, api.SYSTEM_GC.request())
    await site.join(1)
    await site.passes()
    assert [each.job_version for each in site.live("web")] == [0]


@pytest.mark.parametrize("order", ["start-first", "stop-first"])
@pytest.mark.parametrize("event", ["is drained", "is lost"])
async def test_an_update_that_fits_nowhere_does_not_prevent_a_replacement(site, order, event):
    await site.join(2)
    await site.run(web())
    await site.passes()
    [old] = site.live("web")
    await site.run(replace(web(101, order=order), datacenters=("new",)))
    await site.passes()
    if event == "is drained":
        await site.drain(old.node_id, 10)
    else:
        del site.nodes[old.node_id]
    await site.passes(40)
    assert [(each.job_version, each.previous_allocation) for each in site.live("web")] == [(0, old.id)]
    await site.node("new", datacenter="new", attributes={"encamp.feature_level": "6"})
    await site.passes(8)
    assert [each.job_version for each in site.live("web")] == [1] and site.state.job("default", "web").stable


async def test_an_allocation_that_moves_during_its_deployment_counts_once(site):
    await site.join(3)
    await site.run_and_settle(
        sized(
            "web", 2, 3000, update=UpdateStrategy(), migrate=replace(START_FIRST["migrate"], max_parallel=2)
        )
    )
    moved, other = site.live("web")
    await site.report(site.nodes[moved.node_id], moved, ClientStatus.RUNNING, healthy=True)
    await site.report(site.nodes[other.node_id], other, ClientStatus.RUNNING, healthy=False)
    await site.drain(moved.node_id)
    await site.passes()
    assert site.state.alloc(moved.id).terminal
    assert site.state.latest_deployment("default", "web").status == "running"
