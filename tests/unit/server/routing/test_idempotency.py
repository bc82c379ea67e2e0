"""Links between servers are cut, in one direction or both: no write is done twice, nobody is left without a server."""

import asyncio
import uuid
from collections.abc import AsyncIterator

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.api.operation import Kind
from daemon.jobspec.volume_file import read_volume
from daemon.model.autopilot import AutopilotConfig
from daemon.model.errors import Unavailable
from daemon.model.job import ParameterizedConfig, VolumeRequest
from daemon.model.networking.intention import Intention
from daemon.model.networking.service import ServiceInstance
from daemon.model.policies import PeriodicConfig, UpdateStrategy
from daemon.model.releases.deployment import Deployment
from daemon.model.scheduling.rebalance import Move
from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.model.scopes import Namespace, NodePool
from daemon.model.security.acl import AclRole, Link, Policy
from daemon.model.security.variable import VariableLock
from daemon.model.storage.volume import MKDIR, USUAL_CAPABILITIES, DynamicVolume, plugin_attribute
from daemon.model.write import WriteId
from daemon.rpc.timeouts import NODE_BEAT_CALL_S
from daemon.state.commands import VolumesPut
from tests.support.aclkit import WITH_ACLS, token_for
from tests.support.claimkit import attachment, plugin_node, ready_volume, specification, user
from tests.support.clusterkit import Host, Network, until
from tests.support.loginkit import put_method, put_rule
from tests.support.quotakit import quota
from tests.support.serverkit import Kit, make_job, make_node
from tests.unit.server.admission.test_env_steps import CURRENT


@pytest.fixture
async def network() -> AsyncIterator[Network]:
    network = Network()
    yield network
    await network.close()


def marked(mark: str) -> api.JobRegisterRequest:
    return api.JobRegisterRequest(job=replace(make_job("web"), meta={"mark": mark}))


def mark(host: Host) -> str:
    job = host.server.context.state.job("default", "web")
    return job.meta["mark"] if job is not None else ""


@pytest.mark.parametrize("heals_after_s", [3.0, 6.0])
async def test_a_write_whose_answer_was_lost_does_not_undo_a_later_one(
    network: Network, heals_after_s: float
) -> None:
    """The follower asks the leader again when the link is back, or by way of the third server before that."""
    hosts = await network.three()
    leader = await network.leader()
    follower = next(host for host in hosts if host is not leader)
    await until("the level", lambda: follower.server.context.state.feature_level >= 2)
    network.cut.add((leader.name, follower.name))
    first = asyncio.create_task(follower.call(api.JOB_REGISTER, marked("A")))
    await until("A to be written", lambda: mark(leader) == "A")
    assert not first.done()
    later = await leader.call(api.JOB_REGISTER, marked("B"))
    await until("the link to heal", lambda: first.done() or follower.log.last_contact_s > heals_after_s)
    network.cut.clear()
    answer = await asyncio.wait_for(first, 20)
    assert mark(leader) == "B"
    job = leader.server.context.state.job("default", "web")
    assert job is not None and job.version == later.version == answer.version + 1
    assert leader.server.context.state.eval(answer.eval_id) is not None


async def test_a_node_hears_in_time_that_its_server_has_lost_the_leader(network: Network) -> None:
    hosts = await network.three()
    leader = await network.leader()
    lost, other = (host for host in hosts if host is not leader)
    node = make_node("n1")
    caller = Caller(role=Role.NODE, node_id=node.id, transport="tcp")
    await lost.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node), caller)
    beat = api.NodeHeartbeatRequest(node_id=node.id, secret_id=node.secret_id)
    network.cut |= {(leader.name, lost.name), (lost.name, leader.name)}
    loop = asyncio.get_running_loop()

    async def fails() -> bool:
        began = loop.time()
        try:
            await lost.call(api.NODE_HEARTBEAT, beat, caller, timeout_s=NODE_BEAT_CALL_S)
        except Unavailable as error:
            assert error.details.get("no_leader")
            assert loop.time() - began < NODE_BEAT_CALL_S
            return True
        return False

    # the first beat may still be taken, or wait for an election; from then on the answer is clear
    while not await fails():
        pass
    await other.call(api.NODE_HEARTBEAT, beat, caller)
    # what it is to run would be old there, too
    await until("the silence", lambda: lost.log.last_contact_s > 4)
    with pytest.raises(Unavailable, match="no leader"):
        await lost.call(
            api.NODE_ALLOCS, api.NodeAllocsRequest(node_id=node.id, secret_id=node.secret_id), caller
        )


async def test_who_cannot_go_elsewhere_is_served_by_way_of_another_server(network: Network) -> None:
    """Commands on that machine, and the node in the same process: it must not count as dead."""
    hosts = await network.three()
    leader = await network.leader()
    lost = next(host for host in hosts if host is not leader)
    node = make_node("n1")
    await lost.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    network.cut |= {(leader.name, lost.name), (lost.name, leader.name)}
    await until("the silence", lambda: lost.log.last_contact_s > 4)
    beat = api.NodeHeartbeatRequest(node_id=node.id, secret_id=node.secret_id)

    async def beats() -> bool:
        try:
            answer = await lost.call(api.NODE_HEARTBEAT, beat, timeout_s=NODE_BEAT_CALL_S)
        except Unavailable:
            return False  # a busy machine may take longer; a node tries again, too
        assert not answer.register_again
        return True

    while not await beats():
        pass
    await lost.call(api.JOB_REGISTER, marked("A"))
    assert mark(leader) == "A" and mark(lost) == ""
    await until("the placement", lambda: list(leader.server.context.state.allocs_by_node(node.id)))
    # the server between them may be behind the leader
    known = leader.server.context.state.index
    wanted = api.NodeAllocsRequest(node_id=node.id, secret_id=node.secret_id, known_index=known)
    assert (await lost.call(api.NODE_ALLOCS, wanted)).allocs
    # nobody helps when all are lost
    for host in hosts:
        host.is_cut = host is not lost
    with pytest.raises(Unavailable, match="no leader"):
        await lost.call(api.JOB_REGISTER, marked("B"))


# ---- every method --------------------------------------------------------------------------------------------


async def requests(kit: Kit) -> dict[str, api.Write]:
    """A request for each write that takes effect once, against a server with all that they need."""
    node = await kit.node("n1", attributes={plugin_attribute(MKDIR): "1", **CURRENT})
    volume, _ = read_volume(b'name = "data"', "data.hcl", new_id=str(uuid.uuid4()), register=False)
    update = UpdateStrategy(canary=1, max_parallel=1)
    await kit.run_and_settle(make_job("web", update=update))
    await kit.run_and_settle(replace(make_job("web", update=update), meta={"v": "1"}))
    alloc = kit.live("web")[0]
    offered = ServiceInstance(id="one", service_name="shop")
    await kit.call(
        api.NODE_UPDATE_ALLOC,
        api.NodeUpdateAllocRequest(
            node_id=node.id, secret_id=node.secret_id, updates=(alloc,), services={alloc.id: (offered,)}
        ),
    )
    await kit.run_and_settle(make_job("other", type="batch"))
    await kit.run(make_job("form", type="batch", parameterized_job=ParameterizedConfig()))
    await kit.run(make_job("clock", type="batch", periodic=PeriodicConfig(specs=("0 0 1 1 *",))))
    await kit.call(api.VARIABLE_PUT, api.VariablePutRequest(path="b", items={"k": "v"}))
    (old_key,) = (key.id for key in kit.server.context.state.variables.root_keys)
    await kit.call(api.ROOT_KEY_ROTATE, api.Write())
    variables = kit.server.context.state.variables
    await kit.until("the new key", lambda: variables.get("default", "b").key_id != old_key)
    spare = await kit.node("n2")
    kept = DynamicVolume(id="kept", name="kept", node_id=node.id, capabilities=USUAL_CAPABILITIES)
    await kit.server.propose(VolumesPut(time_ns=kit.server.context.clock.now_ns(), volumes=(kept,)))
    sticky = {"v": VolumeRequest(name="v", source="kept", sticky=True)}
    await kit.run_and_settle(make_job("keeper", group={"volumes": sticky}))
    (claim,) = kit.server.context.state.volumes.all_claims()
    rollout = kit.server.context.state.latest_deployment("default", "web")
    assert isinstance(rollout, Deployment)
    await kit.run_and_settle(make_job("plain", type="batch"))
    once = api.RunOnceRequest(job_id="plain", group="g", detach=True)
    run = await kit.call(api.RUN_ONCE, once)
    return {
        "Job.RunOnce": once,
        "Job.WithdrawRun": api.RUN_WITHDRAW.request(job_id=run.job_id),
        "Env.Change": api.EnvChangeRequest(job_id="plain", values={"A": "1"}),
        "Node.Register": api.NodeRegisterRequest(node=replace(node, meta={"a": "b"})),
        "Node.UpdateAlloc": api.NodeUpdateAllocRequest(
            node_id=node.id,
            secret_id=node.secret_id,
            updates=(replace(alloc, client_status="running"),),
            services={alloc.id: (offered,)},
        ),
        "Service.Delete": api.ServiceDeleteRequest(name="shop", id="one"),
        "Variables.Apply": api.VariablePutRequest(path="a", items={"k": "v"}),
        "Variables.AcquireLock": api.VariableAcquireRequest(path="a", lock=VariableLock(id="me")),
        "Variables.ReleaseLock": api.VariableReleaseRequest(path="a", lock_id="me"),
        "Variables.Delete": api.VariableDeleteRequest(path="a"),
        "HostVolume.Put": api.VolumePutRequest(volume=volume, is_new=True),
        "HostVolume.Delete": api.VolumeDeleteRequest(id="data", force=True),
        "HostVolume.DeleteClaim": api.IdWrite(id=claim.id),
        "Node.Evaluate": api.NodeWrite(node_id=node.id),
        "Node.Deregister": api.NodeWrite(node_id=spare.id),
        "Keyring.Rotate": api.Write(),
        "Keyring.Delete": api.IdWrite(id=old_key),
        "Node.UpdateEligibility": api.NodeEligibilityRequest(node_id=node.id, eligibility="ineligible"),
        "Job.Evaluate": api.JobEvaluateRequest(id="web"),
        "Job.Register": api.JobRegisterRequest(job=make_job("new")),
        "Job.Dispatch": api.JobDispatchRequest(job_id="form"),
        "Periodic.Force": api.PeriodicForceRequest(job_id="clock"),
        "Job.Scale": api.JobScaleRequest(job_id="other", count=3),
        "Rebalance.Start": api.RebalanceStartRequest(moves=(Move(alloc_id=alloc.id, node_id=spare.id),)),
        "Rebalance.Cancel": api.Write(),
        "Rebalance.SetAuto": api.RebalanceAutoRequest(moves_per_hour=0),
        "Job.Stable": api.JobStableRequest(job_id="other", job_version=0),
        "HostVolume.Purge": api.PurgeRequest(
            id="gone", plan_id=(await kit.call(api.VOLUME_PLAN_PURGE, api.IdQuery(id="gone"))).id
        ),
        "Job.Lock": api.JobLockRequest(job_id="other", unlock=True),
        "Job.TagVersion": api.JobTagRequest(job_id="other", name="good"),
        "Alloc.Stop": api.AllocStopRequest(id=alloc.id),
        "Deployment.Pause": api.DeploymentPauseRequest(deployment_id=rollout.id, pause=True),
        "Deployment.SetAllocHealth": api.DeploymentHealthRequest(
            deployment_id=rollout.id, healthy_allocation_ids=rollout.task_groups["g"].placed_canaries[:1]
        ),
        "Deployment.Promote": api.DeploymentPromoteRequest(deployment_id=rollout.id, all=True),
        "Deployment.Fail": api.DeploymentFailRequest(deployment_id=rollout.id),
        "Job.Revert": api.JobRevertRequest(job_id="other", job_version=0),
        "Job.Deregister": api.JobDeregisterRequest(id="other", purge=True),
        "Node.UpdateDrain": api.NodeDrainRequest(
            node_id=node.id, drain_spec=api.DrainSpec(deadline_ns=10**10)
        ),
        "Operator.SchedulerSetConfiguration": api.SchedulerConfigRequest(scheduler_config=SchedulerConfig()),
        "Operator.AutopilotSetConfiguration": api.AutopilotConfigRequest(config=AutopilotConfig()),
    }


async def requests_of_teams(kit: Kit) -> dict[str, api.Write]:
    rules = 'node { policy = "read" }'
    token = await token_for(kit, "reader", rules)
    role = await kit.call(
        api.ROLE_PUT, api.RolePutRequest(role=AclRole(name="r", policies=(Link(name="reader"),)))
    )
    await put_method(kit, jwks_url="https://provider.test/keys")
    return {
        "ACL.UpsertPolicy": api.PolicyPutRequest(policy=Policy(name="team", rules=rules)),
        "ACL.DeletePolicy": api.NameWrite(name="team"),
        "ACL.DeleteRole": api.IdWrite(id=role.role.id),
        "ACL.DeleteToken": api.IdWrite(id=token.accessor_id),
        "ACL.DeleteBindingRule": api.IdWrite(id=(await put_rule(kit)).id),
        "ACL.DeleteAuthMethod": api.NameWrite(name="ci"),
        "Namespace.UpsertNamespace": api.NamespacePutRequest(spec=Namespace(name="team")),
        "Namespace.DeleteNamespace": api.NameWrite(name="team"),
        "NodePool.UpsertNodePool": api.NodePoolPutRequest(pool=NodePool(name="team")),
        "NodePool.DeleteNodePool": api.NameWrite(name="team"),
        "Intention.Upsert": api.IntentionPutRequest(
            intention=Intention(source_name="a", destination_name="b")
        ),
        "Intention.Delete": api.IntentionDeleteRequest(source="a", destination="b"),
        "Registry.Login": api.RegistryLoginRequest(registry="registry.test", username="a", password="b"),
        "Registry.Logout": api.RegistryLogoutRequest(registry="registry.test"),
        "Quota.UpsertQuotaSpec": api.QuotaPutRequest(quota=quota(cpu=1)),
        "Quota.DeleteQuotaSpec": api.NameWrite(name="team"),
        "Vault.Grant": api.VaultGrantRequest(policy="team", path="pki/issue/web", names=("web",)),
        "Vault.Revoke": api.VaultGrantRequest(policy="team"),
    }


async def requests_of_csi(kit: Kit) -> dict[str, api.Write]:
    node = await plugin_node(kit, "n3", type="monolith", requires_controller=True, can_create=True)
    for id_ in ("used", "unused"):
        await ready_volume(kit, id_)
    await kit.run_and_settle(user("db", "used"))
    await kit.until("the grant", lambda: attachment(kit, node, "used").state == "attached")
    await kit.report(node, kit.allocs("db")[0], "complete")
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="db", purge=True))
    await kit.until("the end", lambda: attachment(kit, node, "used").state == "unmounting")
    return {
        "CSIVolume.Detach": api.CSIDetachRequest(id="used", node="n3"),
        "CSIVolume.Put": api.CSIPutRequest(volume=specification("new")),
        "CSIVolume.Deregister": api.CSIRemoveRequest(id="new"),
        "CSIVolume.Delete": api.CSIRemoveRequest(id="unused"),
    }


async def test_each_write_gets_its_first_answer_when_it_comes_twice() -> None:
    kit = await Kit(WITH_ACLS).start()
    try:
        asked = await requests(kit) | await requests_of_teams(kit) | await requests_of_csi(kit)
        methods_ = {name: method for name, method in api.OPERATIONS.items() if method.kind is Kind.WRITE}
        methods_ = {name: method for name, method in methods_.items() if method.served_by == "server"}
        # a sign of life is written only when the node was away; a backup comes in parts that know each other;
        # only a region that copies from another accepts its authority
        assert set(asked) == set(methods_) - {
            "Node.UpdateStatus",
            "Operator.SnapshotRestore",
            "Region.AcceptAuthority",
            # tests/unit/server/endpoints/storage/test_volume_data.py sends each of these twice
            *(f"HostVolume.{each}" for each in ("Move", "Backup", "Restore", "Cancel", "Release")),
            *("HostVolume.Accept", "HostVolume.Confirm"),
            *("BackupTarget.Upsert", "BackupTarget.Delete", "BackupTarget.TakeOver"),
            # tests/unit/server/endpoints/storage/test_data_rollback.py this one
            "Job.RevertWithData",
            # and tests/unit/server/controllers/alerts/test_alerts.py these
            *(
                "Notifier.Upsert",
                "Notifier.Delete",
                "Alert.Silence",
                "Alert.SilenceInNamespace",
                "Alert.Dismiss",
            ),
            # and tests/unit/server/test_rehearsals.py these
            *("Job.Rehearse", "Job.CancelRehearsal"),
            # and tests/unit/server/uploads/test_lifetime.py this one
            "Upload.Delete",
            # and tests/unit/server/controllers/ingress/test_routes.py these
            *("Ingress.Approve", "Ingress.SetAcme", "Ingress.SetUI", "Route.Retry"),
            # and tests/unit/server/controllers/ingress/test_absences.py these
            *("Job.SetMaintenance", "Job.SetOutagePage"),
            # and tests/unit/server/databases/test_databases.py this one
            "Database.Handover",
            # and tests/unit/server/databases/test_wal_archives.py these
            *("Database.Restore", "Database.Copy"),
            # and tests/unit/server/test_private_network.py these
            *("Network.Enable", "Network.Disable"),
            # a report states all that its node has, and one that was overtaken is refused
            "Node.ReportNetwork",
        }
        state = kit.server.context.state
        for number, (name, request) in enumerate(asked.items()):
            request = replace(request, write_id=WriteId(writer=f"{number:02d}", number=1))
            first = await kit.call(methods_[name], request)
            known = state.writes.rows.get(f"{number:02d}")
            assert known is not None, name
            second = await kit.call(methods_[name], request)
            if name == "Node.UpdateDrain":
                # its warnings are about the allocations that have not moved yet
                second = replace(second, warnings=first.warnings)
            assert second == first, name
            assert state.writes.rows.get(f"{number:02d}") == known, name
    finally:
        await kit.server.close()
