"""Every operation, with every kind of token, on every way to its handler. The table is written by hand."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from daemon.agent.relay import relay_to
from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.config.settings import AclSettings
from daemon.model.base import encode
from daemon.model.errors import NotFound, PermissionDenied
from daemon.rpc.dispatch import Dispatcher
from tests.support.aclkit import add_node, everything_in, new_token, populate, request_about, token_for
from tests.support.clusterkit import MemoryConnection, Network, until
from tests.support.requests import least_answer

#: the least that suffices -> its operations. A plain word is a capability in the namespace of the request's object.
LEAST = {
    "nothing": """Event.Subscribe Search.FuzzySearch Search.PrefixSearch
        ACL.Check ACL.GetOwnToken ACL.GetPolicy ACL.GetRole ACL.GetRoleByName ACL.GetToken ACL.ListOwnPolicies
        ACL.ListPolicies ACL.ListRoles Agent.Health Region.List Status.Features Status.Leader View.Stream
        Namespace.GetNamespace Namespace.ListNamespaces NodePool.List
        Quota.GetQuotaSpec Quota.GetQuotaUsage Quota.ListQuotaSpecs Quota.ListQuotaUsages
        ACL.ListAuthMethods ACL.Login ACL.OIDCAuthURL ACL.OIDCCompleteAuth Keyring.GetConfig
        ACL.UpsertOneTimeToken ACL.ExchangeOneTimeToken HTTPS.Root""",
    "management": """ACL.Bootstrap ACL.DeletePolicy ACL.DeleteRole ACL.DeleteToken ACL.ListTokens ACL.UpsertPolicy
        ACL.BlockDescendants
        Machine.PlanRemoval Machine.PreflightRemoval Machine.Remove
        Machine.PlanPatch Machine.BeginPatch Machine.AdvancePatch Machine.CancelPatch
        ACL.UpsertRole ACL.UpsertToken Key.Add Key.Revoke Operator.RaftRemovePeerByID Operator.Recover
        Operator.SnapshotRestore Operator.TransferLeadershipToPeer System.GarbageCollect
        Rebalance.Cancel Rebalance.Get Rebalance.Plan Rebalance.SetAuto Rebalance.Start
        Namespace.DeleteNamespace Namespace.UpsertNamespace Region.AcceptAuthority
        ACL.DeleteAuthMethod ACL.DeleteBindingRule ACL.GetAuthMethod ACL.GetBindingRule ACL.ListBindingRules
        ACL.UpsertAuthMethod ACL.UpsertBindingRule Operator.ReadAudit Vault.Grant Vault.Revoke
        Notifier.Compare Notifier.Delete Notifier.Test Notifier.Upsert Ingress.Approve Ingress.SetAcme Ingress.SetUI
        BackupTarget.Test BackupTarget.TakeOver Network.Enable Network.Disable
        BackupTarget.Upsert BackupTarget.Delete HTTPS.Rotate JoinToken.Create JoinToken.Revoke""",
    "no token": """Alloc.GetAllocs Allocations.ReadDisk Key.Enrol Key.Revoked Node.FetchDisk Node.GetClientAllocs
        Node.ReadCatalog Agent.Diagnose HTTPS.Sign HTTPS.Watch JoinToken.Check JoinToken.Redeem ClientStats.ReadUsage
        Machine.WasRemoved ClientImage.Check ClientImage.Prepare Node.KeptImages
        ClientLogs.Scan
        ClientLogArchive.List ClientLogArchive.Read ClientTasks.Preflight Node.LogOwners ClientIngress.Logs
        Node.CSIVolume Node.ReportCSI ClientVolume.Export ClientVolume.Import ClientVolume.CheckSeed ClientVolume.Read
        Node.AddAnonymousVolume Node.BeginVolumeStep Node.FetchVolumeFiles Node.ReportVolumeStep
        Node.MeetForFreeze Node.ReportUnlistedVolume ClientVolume.Measure
        Agent.SuspendTasks ClientNetwork.Check ClientNetwork.Status Node.ReportNetwork Node.WatchNetwork
        Node.PublicAddresses Node.AwaitRelease Node.AskStore Node.BriefInstance Node.ReportArchive
        Node.RegistryCredentials Node.ReadEncryptedEnv Node.WriteResult
        Node.GetUpload Node.ReadBlob Server.BlobBacklog Server.HoldBlobs Server.ReadBlob Server.WriteBlobs
        Node.Left Node.ReadSources Node.Register Node.ReportVolume Node.SignIdentities Node.TakeTurn Node.UpdateAlloc
        Node.UpdateStatus Node.UpdateStatuses Node.SignMesh Node.WatchMesh Node.WatchIngress Node.ReportLoad
        Rollout.Phases Raft.Snapshot Region.Ask Region.ReadShared Region.Stream Server.Pledge
        Server.Register Server.Relay Server.Status Worker.Lend Server.ReadAudit Node.IssueCertificate""",
    "read-intentions": "Intention.Check Intention.List",
    "write-intentions": "Intention.Delete Intention.Upsert",
    "list-jobs": "Job.List",
    "parse-job": "Job.Parse",
    "read-job": """Alert.List Alloc.GetServiceRegistrations Job.GetServiceRegistrations
        Job.Usage Job.FailureUsage Job.Recommend Route.List Route.Usage Ingress.Root Rebalance.UnmetSpreads
        Alloc.GetAlloc Alloc.List Allocations.Checks Allocations.Stats Deployment.Allocations
        Deployment.GetDeployment Deployment.List Eval.GetEval Eval.List Event.Stream Job.Deployments Job.GetJob
        Image.Check Job.CompareSource Job.Failures Job.GetJobSubmission Job.GetJobSummary Job.GetJobVersions
        Upload.Get Upload.List Env.List Batch.Status Database.Status
        Job.LatestDeployment Job.Launches Job.Outcome Job.Releases Job.Validate Job.Why Service.Get Service.List
        Rollout.Get Allocations.Traffic Connect.Status Vault.GetAuthority Vault.ListGrants""",
    "read-job-scaling": "Job.ScaleStatus",
    "list-scaling-policies": "Scaling.ListPolicies",
    "read-scaling-policy": "Scaling.GetPolicy",
    "read-logs": "FileSystem.Logs LogArchive.List LogArchive.Read Logs.Search Route.Logs",
    "read-fs": "Batch.ReadResult FileSystem.List FileSystem.Stat FileSystem.Stream",
    "plan-job": "Job.Plan",
    "read-job revert-job": "Job.PlanRollback",
    "register-job": """HostVolume.Release Job.Lock Job.Register Rollout.Stage Route.Retry
        Job.SetMaintenance Job.SetOutagePage Database.Handover
        Registry.List Registry.Login Registry.Logout Env.Change Env.Reveal Batch.JobFile
        Image.Hosts Image.Prepare Upload.Delete Upload.Put Upload.Read Upload.Survey Upload.Write""",
    "unblock-deployment": "Deployment.Unblock Rollout.Unblock",
    "deregister-job": "Job.Deregister",
    "revert-job": "Job.PlanDataRevert Job.PlanRevert Job.Revert Job.RevertWithData",
    "evaluate-job": "Job.Evaluate Job.Retry",
    "stable-job": "Job.Stable",
    "tag-job-version": "Job.TagVersion",
    "silence-alerts": "Alert.SilenceInNamespace",
    "scale-job": "Job.Scale",
    "dispatch-job": "Job.Dispatch Job.RunOnce Job.WithdrawRun",
    "alloc-exec alloc-node-exec dispatch-job": "Allocations.Attach",
    "force-periodic-job": "Periodic.Force",
    "fail-deployment": "Deployment.Fail",
    "pause-deployment": "Deployment.Pause",
    "promote-deployment": "Deployment.Promote",
    "set-alloc-health-deployment": "Deployment.SetAllocHealth",
    "delete-service-registration": "Service.Delete",
    "alloc-lifecycle": "Alloc.Stop Allocations.Restart Allocations.Signal Job.Restart",
    "alloc-exec alloc-node-exec": "Allocations.Copy Allocations.Exec Allocations.RehearseAction",
    "alloc-forward": "Alloc.Instances Allocations.Forward",
    "host-volume-read": """HostVolume.Get HostVolume.List HostVolume.ListClaims HostVolume.Summaries
        Backup.ListRepositories Job.Rehearsals""",
    "host-volume-create": "HostVolume.Put HostVolume.Backup HostVolume.Cancel HostVolume.CheckSeed",
    "host-volume-export": "HostVolume.Export HostVolume.FetchFile Backup.Password",
    "host-volume-import": "HostVolume.Import",
    "host-volume-move": "HostVolume.Move",
    "host-volume-restore": """HostVolume.Restore HostVolume.Accept Job.Rehearse Job.CancelRehearsal
        Database.Restore Database.Copy""",
    "host-volume-delete": "HostVolume.Delete HostVolume.DeleteClaim HostVolume.Confirm HostVolume.PlanPurge "
    "HostVolume.Purge HostVolume.PurgeProgress",
    "csi-list-volume": "CSIVolume.List",
    "csi-read-volume": "CSIVolume.Get",
    "csi-write-volume": "CSIVolume.Delete CSIVolume.Deregister CSIVolume.Detach CSIVolume.Put",
    "plugin: list": "CSIPlugin.List",
    "plugin: read": "CSIPlugin.Get",
    "variables: list": "Variables.List",
    "variables: read": "Variables.Read Job.RevealFiles",
    "variables: write": "Variables.AcquireLock Variables.Apply Variables.ReleaseLock Variables.RenewLock",
    "variables: destroy": "Variables.Delete",
    "node: read": """Node.Diagnose ClientStats.Stats Node.GetNode Node.List Node.Usage NodeMeta.Read Status.Members
        Network.Status""",
    "node: write": """Allocations.GarbageCollectAll Node.Deregister Node.Evaluate Node.UpdateDrain
        Node.PreflightDrain
        Node.UpdateEligibility NodeMeta.Apply Alert.Dismiss""",
    "node_pool: read": "NodePool.GetNodePool NodePool.ListJobs NodePool.ListNodes",
    "node_pool: write": "NodePool.UpsertNodePool",
    "node_pool: delete": "NodePool.DeleteNodePool",
    "quota: write": "Quota.DeleteQuotaSpec Quota.UpsertQuotaSpec",
    "agent: read": "Agent.Metrics Agent.Monitor Agent.MonitorNode Agent.Self Agent.Stacks Server.Diagnose",
    "agent: write": "Gossip.Keyring Server.ForceLeave Server.Join",
    "operator: read": """BackupTarget.Get BackupTarget.List Notifier.Get Notifier.List Ingress.Status
        JoinToken.List Key.List Operator.AutopilotGetConfiguration Operator.SchedulerGetConfiguration
        Operator.ServerHealth""",
    "operator: write": "Alert.Silence Operator.AutopilotSetConfiguration Operator.SchedulerSetConfiguration",
    "operator: snapshot-save": "Operator.SnapshotSave",
    "operator: keyring-read": "Keyring.List",
    "operator: keyring-rotate": "Connect.Rotate Keyring.Rotate",
    "operator: keyring-delete": "Keyring.Delete",
}
NEEDS = {name: least for least, names in LEAST.items() for name in names.split()}
#: what only a node's own role calls: the agent of a node does not forward it.
OF_NODES = """HTTPS.Sign HTTPS.Watch Node.IssueCertificate Node.ReadCatalog
    Node.LogOwners Node.ReportNetwork Node.WatchNetwork
        Node.PublicAddresses
    Node.GetUpload Node.ReadBlob Node.WriteResult
    Node.RegistryCredentials Node.ReadEncryptedEnv
    Alloc.GetAllocs Node.FetchDisk Node.GetClientAllocs Node.ReadSources Node.Register Node.ReportVolume
    Node.SignIdentities Node.TakeTurn Node.UpdateAlloc Node.UpdateStatus
    Node.SignMesh Node.WatchMesh Node.WatchIngress Node.ReportLoad Node.CSIVolume Node.ReportCSI
    Node.AddAnonymousVolume Node.BeginVolumeStep Node.FetchVolumeFiles Node.ReportVolumeStep
    Node.MeetForFreeze Node.ReportUnlistedVolume Node.AwaitRelease Node.KeptImages
    Node.AskStore Node.BriefInstance Node.ReportArchive""".split()
ACL = AclSettings(enabled=True, token_min_expiration_ttl_s=1)


def rules_for(least):
    kind, colon, word = least.partition(": ")
    if least == "nothing":
        return 'sentinel { policy = "read" }'
    if not colon:
        return f'namespace "ours" {{ capabilities = {json.dumps(least.split())} }}'
    if kind == "variables":
        paths = "".join(
            f'path "{path}" {{ capabilities = ["{word}"] }}\n' for path in ("ours", "nomad/jobs/ours")
        )
        return f'namespace "ours" {{\nvariables {{\n{paths}}}\n}}'
    if kind == "node_pool":
        return f'node_pool "ours" {{ capabilities = ["{word}"] }}'
    return f'{kind} {{ capabilities = ["{word}"] }}' if "-" in word else f'{kind} {{ policy = "{word}" }}'


async def answer_without_effect(request, call):
    return None if call.operation.is_stream else least_answer(call.operation)


def disarm(dispatcher):
    """Replace the handlers that tokens can reach, so that the walk changes nothing. All before a handler is real."""
    for name, operation in api.OPERATIONS.items():
        real = dispatcher._handlers.get(name)

        async def handler(request, call, real=real):
            return await (answer_without_effect if call.bearer or not real else real)(request, call)

        if (
            (NEEDS[name] != "no token" or operation.served_by == "agent")
            and name != "ACL.Check"
            and operation.served_by != "node"
        ):
            dispatcher._handlers[name] = handler


def node_agent(network, name, server=None):
    """The agent of a node: its node role, or, with a server, its socket for commands."""
    dispatcher = Dispatcher()

    async def on_the_node(request, call):
        assert server is not None or not request.token, "a node must not learn tokens"
        return await answer_without_effect(request, call)

    for operation in api.OPERATIONS.values():
        if (
            operation.served_by == ("node" if server is None else "agent")
            and NEEDS[operation.name] != "no token"
        ):
            dispatcher.serve(operation, on_the_node)
    host = SimpleNamespace(network=network, name=name, dispatcher=dispatcher, is_cut=False)
    network.others[name] = host
    if server is not None:
        relay_to(
            MemoryConnection(host, server.name, Caller(Role.NODE, "another node", "cd" * 32)), dispatcher
        )
    return host


@pytest.fixture
async def cluster():
    network = Network()
    for name in "abc":
        await network.in_region(
            name,
            "global",
            acl=ACL,
            authoritative_region="global",
            retry_join=tuple("abc"),
            bootstrap_expect=3,
        )
    leader = await network.leader()
    west = await network.in_region("w", "west", acl=ACL, authoritative_region="global")
    await until("two regions", lambda: west.leads and len(leader.log.state.servers()) == 3)
    node = node_agent(network, "node")
    for host in (leader, west):
        host.server.connections.use(lambda caller, host=host: MemoryConnection(host, node.name))
        await populate(host, await add_node(host), "ours")
        await until("the copy", lambda: west.log.state.scopes.namespace("ours"))
    tokens = {
        "expired": await new_token(leader, type="management", global_=True, ttl_s=1),
        "theirs": await token_for(leader, "theirs", everything_in("theirs"), global_=True),
        "management": await new_token(leader, type="management", global_=True),
    }
    for number, least in enumerate(each for each in LEAST if each not in ("management", "no token")):
        tokens[least] = await token_for(leader, f"p{number}", rules_for(least), global_=True)
    await asyncio.sleep(1.5)
    for host in network.hosts.values():
        disarm(host.dispatcher)
    follower = next(host for host in network.hosts.values() if host not in (leader, west))
    secrets = {name: token.secret_id for name, token in tokens.items()}
    secrets |= {
        "none": "",
        "wrong": "0b7c2a44-0000-4000-8000-000000000000",
        "no token": secrets["management"],
    }
    yield SimpleNamespace(network=network, leader=leader, follower=follower, west=west, secrets=secrets)
    await network.close()


async def outcome(connection, operation, request):
    try:
        if operation.is_stream:
            async with connection.stream(operation, request) as stream:
                await stream.recv()
        else:
            await connection.call_raw(operation.name, encode(request))
    except PermissionDenied:
        return "refused"
    except NotFound as error:
        return "not served" if "does not serve" in str(error) else "not found"
    return "allowed"


def expected(name, token, way):
    least, operation = NEEDS[name], api.OPERATIONS[name]
    if way == "node" and least == "no token" and (name in OF_NODES or operation.served_by == "agent"):
        return "not served"
    if least == "no token" or token in ("wrong", "expired"):
        return "refused"
    if way == "node" and token == "none":
        # the agent's own socket may ask all about that agent; the rest has the rights of the node's key
        return "allowed" if operation.served_by == "agent" else "refused"
    if way == "region" and token == "none" and operation.served_by != "agent":
        # that region does not know the key, and so does not even apply the anonymous policy
        return "refused"
    if token == least or least == "nothing":
        return "allowed"
    # an id in another namespace is not even confirmed
    kind = getattr(operation.needs.of, "kind", "")
    return "not found" if kind in ("allocation", "evaluation", "deployment") else "refused"


def test_the_table_has_every_operation():
    assert sorted(" ".join(LEAST.values()).split()) == sorted(api.OPERATIONS), "add it to LEAST"


@pytest.mark.parametrize("way", ["leader", "follower", "node", "region"])
@pytest.mark.sampled
async def test_every_operation_with_every_token(cluster, way):
    state = (cluster.west if way == "region" else cluster.leader).log.state
    first = {"leader": cluster.leader, "node": node_agent(cluster.network, "agent", cluster.follower)}.get(
        way, cluster.follower
    )
    caller = Caller(Role.LOCAL) if way == "node" else Caller(Role.GUEST, key="ab" * 32)
    connection = MemoryConnection(first, first.name, caller)
    cases = [(name, token) for name in NEEDS for token in ("none", "wrong", "expired", "theirs", NEEDS[name])]

    def attempt(name, token):
        operation = api.OPERATIONS[name]
        region = "west" if way == "region" else ""
        return outcome(
            connection,
            operation,
            request_about(state, operation, "ours", token=cluster.secrets[token], region=region),
        )

    seen = await asyncio.gather(*(attempt(*case) for case in cases))
    wrong = {case: got for case, got in zip(cases, seen, strict=True) if got != expected(*case, way)}
    assert not wrong
