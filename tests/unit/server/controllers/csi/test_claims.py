"""Claims on CSI volumes: where allocations are placed, when a claim is granted, and who may ask for what."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.config.settings import ServerSettings
from daemon.model.enums import ClientStatus, JobType
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.job import CSIPluginConfig
from daemon.model.node import HostVolume
from daemon.model.storage.csi import CALL_LEASE_S, CSI_MODES, CallResult, ClaimState, CSISecrets
from daemon.model.storage.volume import MKDIR, USUAL_CAPABILITIES, DynamicVolume
from daemon.state.commands import PlanApply, VolumesPut
from tests.support.aclkit import WITH_ACLS, ask, token_for
from tests.support.claimkit import (
    answer,
    attachment,
    plugin_node,
    ready_volume,
    records,
    report,
    specification,
    user,
)
from tests.support.rehearsal import rehearse
from tests.support.serverkit import Kit, make_job

CONTROLLER = {"type": "monolith", "requires_controller": True, "can_create": True, "can_attach": True}
STATIC = {"host_volumes": {"data": HostVolume(name="data", path="/srv")}}


@pytest.fixture
async def kit(request):
    grace_s = getattr(request, "param", 3600.0)
    kit = await Kit(replace(WITH_ACLS, server=ServerSettings(heartbeat_grace_s=grace_s))).start()
    yield kit
    await kit.close()


async def why(kit, job="db"):
    return "\n".join(line for group in (await kit.why(job)).groups for line in group.lines)


async def stop(kit, node, job="db"):
    """Stop a job, and let its node report the end."""
    [alloc] = kit.live(job)
    await kit.settled((await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id=job))).eval_id)
    await kit.report(node, alloc, ClientStatus.COMPLETE)
    return alloc


async def unmount(kit, node, alloc):
    row = await kit.until("the end", lambda: (row := attachment(kit, node)).claim(alloc.id).is_over and row)
    await report(
        kit,
        node,
        unmount=api.UnmountReport(attach_index=row.attach_index, released=(alloc.id,), is_unstaged=True),
    )


@pytest.mark.parametrize("mode", ["single-node-writer", "multi-node-multi-writer"])
@pytest.mark.parametrize("kind", ["static", "dynamic"])
async def test_a_host_volume_serves_a_request_and_the_plan_says_so(kit, kind, mode):
    await plugin_node(kit, "n1")
    node = await plugin_node(kit, "n2", node=STATIC if kind == "static" else {})
    if kind == "dynamic":
        made = DynamicVolume(
            id="v", name="data", node_id=node.id, plugin_id=MKDIR, capabilities=USUAL_CAPABILITIES
        )
        await kit.server.propose(VolumesPut(time_ns=kit.server.context.clock.now_ns(), volumes=(made,)))
    job = user(access_mode=mode, count=2 if "multi" in mode else 1)
    plan = await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=job))
    assert not plan.failed_tg_allocs and "so the host volume of that name is used" in plan.warnings[0]
    await kit.run_and_settle(job)
    assert {(each.node_id, each.allocated_resources.shared.csi_volumes) for each in kit.live("db")} == {
        (node.id, ())
    }


async def test_a_csi_volume_takes_precedence_and_wakes_a_job_that_waits_for_it(kit):
    await plugin_node(kit, "n1", node={"csi_plugins": (), **STATIC})
    node = await plugin_node(kit, "n2")
    await kit.run_and_settle(user("late", "other"))
    assert (
        'missing CSI volume "other"' in await why(kit, "late") and not kit.server.context.state.volumes.all()
    )
    await ready_volume(kit, "other")
    await ready_volume(kit)
    assert not (await kit.run(user())).warnings
    await kit.until(
        "both", lambda: [each.node_id for each in kit.live("db") + kit.live("late")] == [node.id] * 2
    )


async def test_a_host_volume_needs_its_own_right_even_after_the_csi_volume_is_gone(kit):
    await plugin_node(kit, node=STATIC)
    rules = 'namespace "default" {{ capabilities = ["submit-job", "{}"] }}\n'
    mounter = await token_for(kit, "mounter", rules.format("csi-mount-volume"))
    with pytest.raises(PermissionDenied, match="csi-mount-volume"):
        await ask(kit, api.JOB_REGISTER, await token_for(kit, "plain", rules.format("read-job")), job=user())
    plugin = make_job("p", task={"csi_plugin_config": CSIPluginConfig(id="p", type="node")})
    with pytest.raises(PermissionDenied, match="csi-register-plugin"):
        await ask(kit, api.JOB_REGISTER, mounter, job=plugin)
    await kit.settled((await ask(kit, api.JOB_REGISTER, mounter, job=user())).eval_id)
    assert not kit.live("db") and "missing CSI volume" in await why(kit)
    both = await token_for(
        kit, "both", rules.format("csi-mount-volume") + 'host_volume "data" { policy = "write" }'
    )
    await kit.settled((await ask(kit, api.JOB_REGISTER, both, job=user())).eval_id)
    assert kit.live("db")


@pytest.mark.parametrize(
    ("plugin", "volume", "words"),
    [
        ({"plugin_id": "other"}, {}, 'CSI plugin "p" is not running'),
        ({"healthy": False}, {}, 'CSI plugin "p" is unhealthy'),
        ({"topology": {"zone": "b"}}, {"required_topologies": ({"zone": "a"},)}, "on a node with zone=a"),
        ({}, {"access_modes": CSI_MODES[-1:]}, "does not offer the access mode"),
        ({"max_volumes": 1}, {}, "has reached its limit of volumes"),
    ],
)
async def test_why_no_node_fits(kit, plugin, volume, words):
    await plugin_node(kit)
    await ready_volume(kit, **volume)
    await ready_volume(kit, "other")
    await kit.run_and_settle(user("first", "other"))
    await plugin_node(kit, **plugin)
    await kit.run_and_settle(user())
    assert not kit.live("db") and words in await why(kit)


@pytest.mark.parametrize(
    ("first", "second", "fits"),
    [
        ((0, False), (0, True), False),
        ((1, True), (1, True), False),
        ((3, False), (3, False), False),
        ((3, False), (2, True), True),
        ((4, False), (4, False), True),
        ((4, False), (0, False), False),
    ],
)
async def test_two_jobs_share_a_volume_only_as_their_modes_allow(kit, first, second, fits):
    node = await plugin_node(kit)
    await ready_volume(kit)
    for name, (mode, read_only) in (("db", first), ("rival", second)):
        await kit.run_and_settle(user(name, access_mode=CSI_MODES[mode], read_only=read_only))
    assert bool(kit.live("rival")) == fits
    if not fits:
        assert f"is claimed by allocation {kit.live('db')[0].id[:8]}" in await why(kit, "rival")
        alloc = await stop(kit, node)
        [rival] = await kit.until("the other job", lambda: kit.live("rival"))
        await asyncio.sleep(30)
        assert not attachment(kit, node).is_usable_by(rival.id), "the first one has not been unmounted"
        await unmount(kit, node, alloc)
    await kit.until("the grant", lambda: attachment(kit, node).is_usable_by(kit.live("rival")[0].id))


async def test_of_two_plans_for_one_volume_only_the_first_is_applied(kit):
    node = await plugin_node(kit)
    await ready_volume(kit)
    await kit.run_and_settle(user(count=2))
    [alloc] = kit.live("db")
    late = replace(alloc, id=alloc.id[::-1], name="db.g[1]")
    epochs = {node.id: kit.server.context.state.node(node.id).epoch}
    command = PlanApply(
        time_ns=kit.server.context.clock.now_ns(), eval_id="e", namespace="default", job_id="db", job_version=0,
        allocs=(late,), node_epochs=epochs,
    )  # fmt: skip
    assert "is claimed by" in (await kit.server.propose(command)).dropped[late.id]


@pytest.mark.parametrize("type_", [JobType.SERVICE, JobType.SYSTEM])
async def test_an_unhealthy_plugin_replaces_no_running_allocation(kit, type_):
    await plugin_node(kit)
    await kit.run_and_settle(user(access_mode=CSI_MODES[-1], job={"type": type_}))
    await ready_volume(kit)
    [alloc] = await kit.until("the placement", lambda: kit.live("db"))
    await plugin_node(kit, healthy=False)
    await kit.run_and_settle(user(access_mode=CSI_MODES[-1], job={"type": type_, "priority": 60}))
    assert [(each.id, each.job_version) for each in kit.live("db")] == [(alloc.id, 1)]
    assert kit.live("db")[0].allocated_resources.shared.csi_volumes == ("data",)


async def test_an_attach_that_has_failed_is_undone_before_the_volume_is_free(kit):
    node = await plugin_node(kit, **CONTROLLER)
    await ready_volume(kit, attachable=True)
    await kit.run_and_settle(user())
    late = await answer(kit, "attach", code="DEADLINE_EXCEEDED")
    await stop(kit, node)
    await kit.until("the detach", lambda: attachment(kit, node).state == "detaching")
    await report(kit, node, call=late, result=CallResult())
    with pytest.raises(Conflict, match="still detaching"):
        await kit.call(api.CSI_DELETE, api.CSIRemoveRequest(id="data"))
    await answer(kit, "detach", code="INTERNAL")
    await answer(kit, "detach", code="NOT_FOUND")
    assert attachment(kit, node).state == "detaching", "that code does not say that the node is cut off"
    await kit.call(api.CSI_DETACH, api.CSIDetachRequest(id="data", node=node.id))
    await answer(kit, "detach", code="NOT_FOUND")
    await kit.until("the end", lambda: not records(kit).attachments)


@pytest.mark.parametrize("attachable", [True, False])
async def test_the_writer_on_a_removed_node_is_cut_off_by_a_detach_or_by_an_operator(kit, attachable):
    node = await plugin_node(kit, "n1")
    await plugin_node(kit, "n2", **CONTROLLER | {"type": "controller"})
    await ready_volume(kit, attachable=attachable)
    await kit.run_and_settle(user())
    if attachable:
        await answer(kit, "attach")
    other = await plugin_node(kit, "n3")
    await kit.call(api.NODE_PURGE, api.NodeWrite(node_id=node.id))
    await asyncio.sleep(30)
    assert attachment(kit, other).state == "waiting" and attachment(kit, node).plugin_node_id == "id-of-n1"
    if attachable:
        await answer(kit, "detach")
        await answer(kit, "attach")
    else:
        assert "may still write" in attachment(kit, other).claims[0].waits_for
        await kit.call(api.CSI_DETACH, api.CSIDetachRequest(id="data", node=node.id[:8]))
    await kit.until("the grant", lambda: attachment(kit, other).is_usable_by(kit.live("db")[0].id))


async def test_secrets_are_encrypted_survive_a_rotation_and_reach_only_nodes_with_the_volume(kit):
    node, state = await plugin_node(kit), kit.server.context.state
    secrets = CSISecrets(secrets={"key": "planted-secret"}, mount_flags=("password=planted-flag",))
    await ready_volume(kit, secrets=secrets)
    request = api.NodeCSIRequest(node_id=node.id, secret_id=node.secret_id, id="data")
    with pytest.raises(NotFound):
        await kit.call(api.NODE_CSI_VOLUME, request)
    await kit.run_and_settle(user())
    old = records(kit).volume.secret.key_id
    await kit.call(api.ROOT_KEY_ROTATE, api.Write())
    await kit.until("the new key", lambda: records(kit).volume.secret.key_id != old)
    assert (await kit.call(api.NODE_CSI_VOLUME, request)).secrets == secrets
    assert b"planted" not in b"".join(state.snapshot().pieces())
    assert (await kit.call(api.CSI_GET, api.IdQuery(id="data"))).status.volume.secret is None


async def test_what_a_second_specification_may_change(kit):
    await plugin_node(kit, **CONTROLLER)

    def put(id_="data", **facts):
        return kit.call(api.CSI_PUT, api.CSIPutRequest(volume=specification(id_, **facts)))

    await put()
    await answer(kit, "create", external_id="x", capacity_bytes=10, context={"a": "b"}, is_attachable=True)
    await put(access_modes=CSI_MODES[:1])
    volume = records(kit).volume
    assert (volume.state, volume.access_modes, volume.context) == ("ready", CSI_MODES[:1], {"a": "b"})
    for facts in ({"parameters": {"a": "b"}}, {"requested_capacity_min_bytes": 11}, {"external_id": "y"}):
        with pytest.raises(InvalidInput, match="cannot"):
            await put(**facts)
    for facts in ({"name": "data"}, {"external_id": "x"}):
        with pytest.raises(Conflict, match="another volume"):
            await put("twin", **facts)


async def test_a_plugin_is_not_preempted(kit):
    await plugin_node(kit)
    large = {"resources": replace(make_job().task_groups[0].tasks[0].resources, cpu=3000)}
    plugin = {"csi_plugin_config": CSIPluginConfig(id="p", type="node")}
    await kit.run_and_settle(make_job("p", priority=10, task=large | plugin))
    await kit.run_and_settle(make_job("urgent", priority=90, type=JobType.SYSTEM, task=large))
    assert kit.live("p") and not kit.live("urgent")


async def test_a_call_is_taken_from_a_lost_node_only_when_that_node_can_no_longer_begin_it(kit):
    controller = await plugin_node(kit, "n1", **CONTROLLER)
    await kit.call(api.CSI_PUT, api.CSIPutRequest(volume=specification()))
    late = await kit.until("the call", lambda: records(kit).call)
    other = await plugin_node(kit, "n2", **CONTROLLER)
    await kit.call(api.NODE_PURGE, api.NodeWrite(node_id=controller.id))
    await asyncio.sleep(CALL_LEASE_S)
    assert records(kit).call is None
    await report(kit, other, call=replace(late, node_id=other.id), result=CallResult(external_id="unasked"))
    assert (await answer(kit, "create", external_id="x")).node_id == other.id
    assert records(kit).volume.external_id == "x"


async def test_a_drain_stops_the_plugin_after_the_release_even_past_its_deadline(kit):
    node = await plugin_node(kit)
    await ready_volume(kit)
    plugin = {"csi_plugin_config": CSIPluginConfig(id="p", type="node")}
    for job in (make_job("p", type=JobType.SYSTEM, task=plugin), user()):
        await kit.run_and_settle(job)
    [alloc] = kit.live("db")
    await kit.call(
        api.NODE_DRAIN, api.NodeDrainRequest(node_id=node.id, drain_spec=api.DrainSpec(deadline_ns=10**10))
    )
    await kit.until("the stop", lambda: not kit.live("db"))
    await kit.report(node, alloc, ClientStatus.COMPLETE)
    await asyncio.sleep(30)
    assert kit.live("p") and kit.server.context.state.node(node.id).drain_strategy is not None
    await unmount(kit, node, alloc)
    await kit.until("the plugin's stop", lambda: not kit.live("p"))


@pytest.mark.parametrize("mode", ["single-node-writer", "multi-node-single-writer"])
async def test_a_replacement_on_the_same_node_waits_for_the_unmount_but_needs_no_detach(kit, mode):
    node = await plugin_node(kit, **CONTROLLER)
    await ready_volume(kit, attachable=True)
    await kit.run_and_settle(user(access_mode=mode))
    await answer(kit, "attach")
    [first] = kit.live("db")
    await kit.run_and_settle(user(access_mode=mode, job={"meta": {"version": "2"}}))
    [second] = kit.live("db")
    await kit.report(node, first, ClientStatus.COMPLETE)
    await asyncio.sleep(30)
    assert first.id[:8] in attachment(kit, node).claim(second.id).waits_for
    await unmount(kit, node, first)
    await kit.until("the grant", lambda: attachment(kit, node).is_usable_by(second.id))


async def test_an_existing_volume_needs_a_controller_only_if_a_job_has_one(kit):
    await plugin_node(kit, requires_controller=True)

    async def put(id_, external_id):
        await kit.call(api.CSI_PUT, api.CSIPutRequest(volume=specification(id_, external_id=external_id)))

    await put("data", "share")
    assert records(kit).volume.state == "ready"
    with pytest.raises(Conflict, match="needs a controller"):
        await put("new", "")
    config = CSIPluginConfig(id=records(kit).volume.plugin_id, type="controller")
    await kit.run(make_job("controller", task={"csi_plugin_config": config}))
    with pytest.raises(Conflict, match="needs a controller"):
        await put("other", "disk")


@pytest.mark.parametrize("attachable", [False, True])
@pytest.mark.parametrize("kit", [60.0], indirect=True)
async def test_a_writer_continues_when_its_node_returns_unless_it_was_detached(kit, attachable):
    node = await plugin_node(kit, **CONTROLLER)
    await ready_volume(kit, attachable=attachable)
    await kit.run_and_settle(user())
    [alloc] = kit.live("db")
    if attachable:
        await answer(kit, "attach")
    await kit.report(node, alloc, ClientStatus.RUNNING)
    await asyncio.sleep(160)
    assert not kit.live("db")
    await kit.beat(node)
    assert kit.server.context.state.alloc(alloc.id).terminal == attachable
    row = attachment(kit, node)
    assert attachable or (row.state, row.claim(alloc.id).state) == ("attached", "granted")


@pytest.mark.parametrize("is_rehearsal", [False, True])
async def test_a_rehearsal_is_granted_no_volume(kit, is_rehearsal):
    node = await plugin_node(kit, "n1")
    await ready_volume(kit)
    if is_rehearsal:
        rehearse(kit.server)
    await kit.run_and_settle(user())
    await asyncio.sleep(10)
    (alloc,) = kit.live("db")
    assert (attachment(kit, node).claim(alloc.id).state is ClaimState.WAITING) == is_rehearsal
