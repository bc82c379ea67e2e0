"""Quotas on a whole server: what is placed, what waits and why, what wakes it, and who may read them."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import encode
from daemon.model.enums import ClientStatus, EvalStatus, JobType
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.node import DeviceInstance, NodeDevice
from daemon.model.policies import Affinity, UpdateStrategy
from daemon.model.resources import DeviceRequest, Resources
from daemon.model.scheduling.scheduler_config import PreemptionConfig
from daemon.state.commands import QuotaUpsert, SchedulerConfigSet
from tests.support.aclkit import WITH_ACLS, ask, token_for
from tests.support.clusterkit import until
from tests.support.quotakit import attach, counted_usage, put_quota, quota, stored_usage
from tests.support.serverkit import Kit, make_job, make_node


def sized(id_="web", count=1, *, env=None, group=None, changes=None, **resources):
    task = {"resources": Resources(**{"cpu": 100, "memory_mb": 100} | resources), "env": env or {}}
    return make_job(id_, count=count, task=task, group=group, **changes or {})


def blocked(kit, job_id="web", namespace="default"):
    evals = kit.server.context.state.evals_by_job(namespace, job_id)
    return [each for each in evals if each.status == EvalStatus.BLOCKED]


async def limited(kit, nodes=1, **amounts):
    for number in range(1, nodes + 1):
        await kit.node(f"n{number}")
    await put_quota(kit, **amounts)
    await attach(kit)


async def at_rest(kit):
    """Asserts that the server stops working, and that the usage is right."""
    state = kit.server.context.state
    service = kit.server._leader.evaluation
    await until(
        "the end of all evaluations", lambda: not (service.broker.unfinished or service.commits.in_flight)
    )
    assert stored_usage(state) == counted_usage(state)


async def configure(kit, **changes):
    context = kit.server.context
    config = replace(context.state.scheduler_config, **changes)
    await context.propose(SchedulerConfigSet(time_ns=context.clock.now_ns(), config=config))


async def gpu_node(kit, name, *models):
    instances = (DeviceInstance(id="0"), DeviceInstance(id="1"))
    devices = tuple(
        NodeDevice(vendor="nvidia", type="gpu", name=each, instances=instances) for each in models
    )
    await kit.node(name, node_resources=replace(make_node().node_resources, devices=devices))


LACK = 'quota "team": memory exhausted (300 of 350 MB in use, 100 MB more needed)'


async def test_what_fits_is_placed_and_the_rest_says_why(kit):
    await limited(kit, memory_mb=350)
    planned = await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=sized(count=5)))
    assert planned.failed_tg_allocs["g"].quota_exhausted == (LACK,) == planned.explanations["g"][:1]
    done = await kit.run_and_settle(sized(count=5))
    await at_rest(kit)
    [waiting] = blocked(kit)
    assert len(kit.live("web")) == 3 and done.queued_allocations == {"g": 2}
    assert waiting.quota_limit_reached == "team" and waiting.failed_tg_allocs["g"].coalesced_failures == 1
    assert waiting.status_description == 'waiting for room in quota "team"'
    lines = (await kit.why("web")).groups[0].lines
    assert lines[0] == LACK and not any("no node" in line for line in lines)
    # room on nodes is of no use to it
    await kit.node("n2")
    await at_rest(kit)
    assert blocked(kit) == [waiting]


@pytest.mark.parametrize("how", ["stop", "purge", "end", "raise", "detach", "exchange"])
async def test_a_waiting_job_starts_when_there_is_room(kit, how):
    await limited(kit, cpu=100)
    await kit.run_and_settle(sized("first", changes={"type": JobType.BATCH}))
    await kit.run_and_settle(sized())
    await at_rest(kit)
    assert not kit.live("web")
    if how in ("stop", "purge"):
        await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="first", purge=how == "purge"))
        await at_rest(kit)
        await kit.end_stopped()
    elif how == "end":
        await kit.report(*kit.nodes.values(), *kit.live("first"), ClientStatus.COMPLETE)
    elif how == "raise":
        await put_quota(kit, cpu=200)
    else:
        await put_quota(kit, "larger", cpu=200)
        await attach(kit, "larger" if how == "exchange" else "")
    await at_rest(kit)
    assert kit.live("web") and not blocked(kit)


@pytest.mark.parametrize("lacking", ["quota", "node"])
async def test_a_new_leader_uses_the_room_that_the_last_one_left(kit, lacking):
    await limited(kit, nodes=1 if lacking == "quota" else 0, cpu=100 if lacking == "quota" else 200)
    await kit.run_and_settle(sized(count=2, changes={"type": JobType.BATCH}))
    await configure(kit, pause_eval_broker=True)
    await (put_quota(kit, cpu=200) if lacking == "quota" else kit.node("n1"))
    kit.server._leader.observe(kit.server.context.state.reset_changes())
    await configure(kit, pause_eval_broker=False)
    await at_rest(kit)
    assert len(kit.live("web")) == 2


async def test_full_nodes_are_named_when_the_quota_has_room(kit):
    await limited(kit, cpu=5000)
    await kit.run_and_settle(sized(count=7, cpu=1000))
    [waiting] = blocked(kit)
    assert not waiting.quota_limit_reached and waiting.failed_tg_allocs["g"].dimension_exhausted == {"cpu": 1}
    await kit.node("n2")
    await at_rest(kit)
    assert len(kit.live("web")) == 5 and blocked(kit)[0].waits_only_for_quota


async def test_a_rolling_update_passes_above_the_limit_unless_it_grows(kit):
    await limited(kit, memory_mb=200)
    update = {"update": UpdateStrategy(max_parallel=2)}
    await kit.run_and_settle(sized(count=2, group=update))
    await put_quota(kit, memory_mb=150)
    await kit.run_and_settle(sized(count=2, group=update, env={"V": "1"}))
    assert [each.job_version for each in kit.live("web")] == [1, 1] and not blocked(kit)
    await kit.end_stopped()
    await put_quota(kit, memory_mb=250)
    await kit.run_and_settle(sized(count=2, group=update, memory_mb=150))
    await at_rest(kit)
    assert sorted(each.job_version for each in kit.live("web")) == [1, 2]
    [lack] = blocked(kit)[0].failed_tg_allocs["g"].quota_exhausted
    assert "250 of 250 MB in use, 50 MB more needed" in lack


async def test_the_room_of_a_group_that_shrinks_goes_to_the_one_that_grows(kit):
    await limited(kit, cpu=300)
    [group] = sized().task_groups
    for first, second in ((1, 2), (3, 0)):
        groups = (replace(group, name="a", count=first), replace(group, name="b", count=second))
        await kit.run_and_settle(replace(sized(), task_groups=groups))
        await kit.end_stopped()
        await at_rest(kit)
    assert [each.task_group for each in kit.live("web")] == ["a"] * 3


async def test_a_system_job_waits_with_one_evaluation(kit):
    await limited(kit, nodes=4, cpu=200)
    await kit.run_and_settle(sized(changes={"type": JobType.SYSTEM}))
    await kit.node("n5")
    await at_rest(kit)
    await kit.until("the older evaluation to be canceled", lambda: len(blocked(kit)) == 1)
    [waiting] = blocked(kit)
    assert len(kit.live("web")) == 2 and (waiting.node_id, waiting.quota_limit_reached) == ("", "team")
    await kit.run_and_settle(sized(cpu=150, changes={"type": JobType.SYSTEM}))
    assert [each.job_version for each in kit.live("web")] == [0, 0]
    await put_quota(kit, cpu=750)
    await at_rest(kit)
    assert len(kit.live("web")) == 5


async def test_cores_count_with_the_speed_of_their_node(kit):
    await limited(kit, cpu=3500, cores=4)
    await kit.node("n2", node_resources=replace(make_node().node_resources, cpu_shares=2000))
    await kit.run_and_settle(sized(count=4, cores=1, cpu=0))
    await at_rest(kit)
    assert stored_usage(kit.server.context.state)["cpu"] in (2000, 3000)
    assert "cpu exhausted" in blocked(kit)[0].failed_tg_allocs["g"].quota_exhausted[0]


@pytest.mark.parametrize("nodes", [[("a100", "t4")], [("a100",), ("t4",)]])
async def test_a_limit_on_one_model_leaves_the_others(kit, nodes):
    await limited(kit, nodes=0, devices={"nvidia/gpu/a100": 1, "gpu": 3})
    for number, models in enumerate(nodes):
        await gpu_node(kit, f"n{number}", *models)
    best = Affinity(l_target="${device.model}", operand="=", r_target="a100", weight=100)
    await kit.run_and_settle(sized(count=4, devices=(DeviceRequest(name="nvidia/gpu", affinities=(best,)),)))
    await at_rest(kit)
    used = stored_usage(kit.server.context.state)
    assert (used["device nvidia/gpu/a100"], used["device nvidia/gpu/t4"]) == (1, 2)
    assert 'device "gpu" exhausted (3 of 3 in use' in blocked(kit)[0].failed_tg_allocs["g"].quota_exhausted[0]


@pytest.mark.parametrize(("most", "placed", "says"), [(400, 2, "800 of 1000 MB"), (-1, 0, "memory_max = -1")])
async def test_memory_max_is_limited(kit, most, placed, says):
    await limited(kit, memory_max_mb=1000)
    await configure(kit, memory_oversubscription_enabled=True)
    done = await kit.run_and_settle(sized(count=3, memory_max_mb=most))
    assert len(kit.live("web")) == placed and says in done.failed_tg_allocs["g"].quota_exhausted[0]


@pytest.mark.parametrize("devices", [(), (DeviceRequest(name="gpu", count=2),)])
async def test_nothing_is_preempted_for_what_the_quota_refuses(kit, devices):
    await limited(kit, nodes=0, **{"devices": {"nvidia/gpu": -1}} if devices else {"cpu": -1})
    await gpu_node(kit, "n1", "t4")
    await attach(kit, "", "other")
    await configure(kit, preemption_config=PreemptionConfig(service_scheduler_enabled=True))
    await kit.run_and_settle(
        sized("low", cpu=3000, devices=devices, changes={"namespace": "other", "priority": 10})
    )
    await kit.run_and_settle(sized(cpu=3000, devices=devices))
    await at_rest(kit)
    [low] = kit.server.context.state.allocs()
    assert not low.terminal and blocked(kit)[0].quota_limit_reached == "team"
    await put_quota(kit)
    await at_rest(kit)
    assert kit.live("web")


@pytest.mark.parametrize("theirs", ["other", "default"])
async def test_preemption_names_nothing_of_another_namespace(kit, theirs):
    await limited(kit)
    await attach(kit, "", "other")
    await configure(kit, preemption_config=PreemptionConfig(service_scheduler_enabled=True))
    await kit.run_and_settle(sized("victim", cpu=3000, changes={"namespace": theirs, "priority": 10}))
    await kit.run_and_settle(sized("winner", cpu=3000, changes={"priority": 70}))
    await at_rest(kit)
    state = kit.server.context.state
    rows = {
        job: [*state.allocs_by_job(namespace, job), *state.evals_by_job(namespace, job)]
        for namespace, job in ((theirs, "victim"), ("default", "winner"))
    }
    for own, other in (("victim", "winner"), ("winner", "victim")):
        named = [
            word for word in (other, *(each.id for each in rows[other])) if word.encode() in encode(rows[own])
        ]
        assert bool(named) == (theirs == "default"), named
    by = 'job "winner" of' if theirs == "default" else "a job of another namespace with"
    assert rows["victim"][0].desired_description == f"preempted by {by} priority 70"


async def test_quotas_and_namespaces_depend_on_each_other(kit):
    with pytest.raises(InvalidInput, match="there is no quota 'team'"):
        await attach(kit, "team", "new")
    assert kit.server.context.state.scopes.namespace("new") is None
    await limited(kit)
    with pytest.raises(Conflict, match="in use"):
        await kit.call(api.QUOTA_DELETE, api.NameWrite(name="team"))
    await attach(kit, "")
    await kit.call(api.QUOTA_DELETE, api.NameWrite(name="team"))
    for operation in (api.QUOTA_DELETE, api.QUOTA_GET, api.QUOTA_USAGE_GET):
        with pytest.raises(NotFound):
            await kit.call(operation, operation.request(name="team"))


@pytest.mark.parametrize(
    "bad", [quota("a b"), quota(region=""), quota(cpu=2**60), quota(devices={"a//b": 1})]
)
async def test_the_server_refuses_a_bad_quota(kit, bad):
    with pytest.raises(InvalidInput):
        await kit.call(api.QUOTA_PUT, api.QuotaPutRequest(quota=bad))


async def test_a_query_waits_for_the_usage(kit):
    await limited(kit, cpu=500)
    first = await kit.call(api.QUOTA_USAGE_GET, api.NameQuery(name="team"))
    waiting = asyncio.create_task(
        kit.call(api.QUOTA_USAGE_GET, api.NameQuery(name="team", min_query_index=first.index))
    )
    await kit.run(sized(count=2))
    [used] = (await asyncio.wait_for(waiting, 5)).usage.used.values()
    assert (used.region, used.region_limit.cpu, used.region_limit.memory_mb) == ("global", 200, 200)


async def test_a_state_from_a_region_with_another_name_gets_the_limits_of_this_one(kit):
    context = kit.server.context
    await context.propose(QuotaUpsert(time_ns=context.clock.now_ns(), quota=quota(cpu=100), region="west"))
    await attach(kit)
    assert context.state.scopes.quota_of("default") is None
    kit.server._leader.observe(context.state.reset_changes())
    found = await kit.until("the limits", lambda: context.state.scopes.quota_of("default"))
    assert found.limits == {"cpu": 100}


async def test_a_token_reads_the_quotas_of_its_namespaces_and_no_other_names():
    kit = await Kit(WITH_ACLS).start()
    for name, namespace in (("team", "a"), ("team", "secret"), ("theirs", "b")):
        await put_quota(kit, name, cpu=100)
        await attach(kit, name, namespace)
    member = await token_for(kit, "member", 'namespace "a" { policy = "write" }')
    reader = await token_for(kit, "reader", 'quota { policy = "read" }')
    writer = await token_for(kit, "writer", 'quota { policy = "write" }')
    for token, names, namespaces in ((member, ["team"], ("a",)), (reader, ["team", "theirs"], ())):
        assert [each.name for each in (await ask(kit, api.QUOTA_LIST, token)).quotas] == names
        assert [each.name for each in (await ask(kit, api.QUOTA_USAGE_LIST, token)).usages] == names
        assert (await ask(kit, api.QUOTA_GET, token, name="team")).namespaces == namespaces
        with pytest.raises(PermissionDenied, match="quota"):
            await ask(kit, api.QUOTA_PUT, token, quota=quota())
    for operation in (api.QUOTA_GET, api.QUOTA_USAGE_GET):
        for name in ("theirs", "missing"):
            with pytest.raises(PermissionDenied):
                await ask(kit, operation, member, name=name)
    await ask(kit, api.QUOTA_PUT, writer, quota=quota())
    with pytest.raises(Conflict) as refused:
        await ask(kit, api.QUOTA_DELETE, writer, name="team")
    assert "secret" not in str(refused.value)
    await kit.close()


async def test_a_stopped_allocation_counts_until_it_has_ended(kit):
    await limited(kit, memory_mb=100)
    [node] = kit.nodes.values()
    await kit.run_and_settle(sized())
    [first] = kit.live("web")
    # neither another group of the job nor another job gets its room
    await kit.run_and_settle(sized(group={"name": "renamed"}))
    await kit.run_and_settle(sized("other"))
    await at_rest(kit)
    assert stored_usage(kit.server.context.state)["memory"] == 100 and not kit.live("web") + kit.live("other")
    await kit.report(node, first, ClientStatus.COMPLETE)
    await kit.until("the placement", lambda: kit.live("web") + kit.live("other"))
    await at_rest(kit)


async def test_updates_cannot_leave_more_and_more_allocations_behind(kit):
    await limited(kit, memory_mb=100)
    [node] = kit.nodes.values()
    for version in "123":
        await kit.run_and_settle(sized(env={"V": version}, group={"update": UpdateStrategy(max_parallel=0)}))
        await kit.report(node, kit.live("web")[0], ClientStatus.RUNNING)
    await at_rest(kit)
    assert stored_usage(kit.server.context.state)["memory"] == 200 and kit.live("web")[0].job_version == 1
    await kit.report(node, next(each for each in kit.allocs("web") if each.terminal), ClientStatus.COMPLETE)
    await kit.until("the last update", lambda: kit.live("web")[0].job_version == 2)


@pytest.mark.parametrize("memory_mb", [200, None], ids=["full quota", "full node"])
async def test_an_update_proceeds_within_its_budget_although_a_higher_count_finds_no_room(kit, memory_mb):
    await limited(kit, memory_mb=memory_mb or 10_000)
    [node] = kit.nodes.values()
    shape = {"group": {"update": UpdateStrategy(max_parallel=2)}, "cpu": 100 if memory_mb else 2000}
    await kit.run_and_settle(sized(count=2, **shape))
    for each in kit.allocs("web"):
        await kit.report(node, each, ClientStatus.RUNNING, healthy=True)
    await kit.run_and_settle(sized(count=3, env={"V": "2"}, **shape))
    for updated in (1, 2):
        await kit.until(
            "the next one",
            lambda updated=updated: sum(each.job_version for each in kit.live("web")) == updated,
        )
        for each in kit.allocs("web"):
            await kit.report(
                node, each, ClientStatus.COMPLETE if each.terminal else ClientStatus.RUNNING, healthy=True
            )
    assert len(kit.live("web")) == 2
