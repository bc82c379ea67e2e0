"""Who may call which operation. The table is written by hand, so that a wrong declaration is noticed."""

import re
from typing import Any

import msgspec
import pytest

from daemon.api import catalog as api
from daemon.api.access import Caller, Principal, Role, Servers
from daemon.api.catalog import OPERATIONS
from daemon.api.operation import Kind, Operation
from daemon.model.base import encode
from daemon.model.errors import PermissionDenied
from daemon.model.security.capabilities import ALL
from daemon.rpc.dispatch import Call, Dispatcher
from tests.support.requests import least_request

#: operation, capability, and who may call it besides servers and the agent's own socket. `node`: only about itself.
TABLE = """
ACL.BlockDescendants                cluster:manage               operator
ACL.Bootstrap                       cluster:manage               operator
ACL.Check                           self:read                    operator reader
ACL.DeleteAuthMethod                cluster:manage               operator
ACL.DeleteBindingRule               cluster:manage               operator
ACL.DeletePolicy                    cluster:manage               operator
ACL.DeleteRole                      cluster:manage               operator
ACL.DeleteToken                     cluster:manage               operator
ACL.GetAuthMethod                   cluster:manage               operator
ACL.GetBindingRule                  cluster:manage               operator
ACL.GetOwnToken                     self:read                    operator reader
ACL.UpsertOneTimeToken              self:read                    operator reader
ACL.GetPolicy                       self:read                    operator reader
ACL.GetRole                         self:read                    operator reader
ACL.GetRoleByName                   self:read                    operator reader
ACL.GetToken                        self:read                    operator reader
ACL.ListAuthMethods                 status:read                  operator reader http
ACL.ListBindingRules                cluster:manage               operator
ACL.ListOwnPolicies                 self:read                    operator reader
ACL.ListPolicies                    self:read                    operator reader
ACL.ListRoles                       self:read                    operator reader
ACL.ListTokens                      cluster:manage               operator
ACL.Login                           status:read                  operator reader http
ACL.ExchangeOneTimeToken            status:read                  operator reader http
ACL.OIDCAuthURL                     status:read                  operator reader http
ACL.OIDCCompleteAuth                status:read                  operator reader http
ACL.UpsertAuthMethod                cluster:manage               operator
ACL.UpsertBindingRule               cluster:manage               operator
ACL.UpsertPolicy                    cluster:manage               operator
ACL.UpsertRole                      cluster:manage               operator
ACL.UpsertToken                     cluster:manage               operator
Agent.Diagnose                      -
Agent.Health                        status:read                  operator reader http
Agent.Metrics                       metrics:read                 operator reader http
Agent.Monitor                       agent:debug                  operator reader
Agent.MonitorNode                   agent:debug                  operator reader
Agent.Self                          agent:read                   operator reader
Agent.Stacks                        agent:debug                  operator reader
Agent.SuspendTasks                  -
Alloc.GetAlloc                      read-job                     operator reader
Alloc.GetAllocs                     -                            node
Node.PublicAddresses                -                            node
Alloc.GetServiceRegistrations       read-job                     operator reader
Alloc.Instances                     alloc-forward                operator
Alloc.List                          read-job                     operator reader
Alloc.Stop                          alloc-lifecycle              operator
Allocations.Checks                  read-job                     operator reader
Allocations.Copy                    alloc-exec                   operator
Allocations.Exec                    alloc-exec                   operator
Allocations.Forward                 alloc-forward                operator
Allocations.GarbageCollectAll       node:write                   operator
Allocations.ReadDisk                -
Allocations.Restart                 alloc-lifecycle              operator
Allocations.Signal                  alloc-lifecycle              operator
Allocations.Stats                   read-job                     operator reader
Allocations.Traffic                 read-job                     operator reader
Alert.List                          read-job                     operator reader
Alert.Dismiss                       node:write                   operator
Alert.SilenceInNamespace            silence-alerts               operator
Alert.Silence                       operator:write               operator
Ingress.Approve                     cluster:manage               operator
Ingress.Root                        read-job                     operator reader
Ingress.SetAcme                     cluster:manage               operator
Ingress.SetUI                       cluster:manage               operator
Ingress.Status                      operator:read                operator reader
Network.Disable                     cluster:manage               operator
Network.Enable                      cluster:manage               operator
Network.Status                      node:read                    operator reader
ClientNetwork.Check                 -
ClientNetwork.Status                -
Node.ReportNetwork                  -                            node
Node.WatchNetwork                   -                            node
Batch.JobFile                       register-job                 operator
Batch.ReadResult                    read-fs                      operator
Batch.Status                        read-job                     operator reader
Job.Retry                           evaluate-job                 operator
Node.WriteResult                    -                            node
Node.GetUpload                      -                            node
Node.ReadBlob                       -                            node
Server.BlobBacklog                  -
Server.HoldBlobs                    -
Server.ReadBlob                     -
Server.WriteBlobs                   -
Upload.Delete                       register-job                 operator
Upload.Get                          read-job                     operator reader
Upload.List                         read-job                     operator reader
Upload.Put                          register-job                 operator
Upload.Read                         register-job                 operator
Upload.Survey                       register-job                 operator
Upload.Write                        register-job                 operator
Node.AskStore                       -                            node
Node.AwaitRelease                   -                            node
Node.BriefInstance                  -                            node
Node.ReportArchive                  -                            node
Node.WatchIngress                   -                            node
Node.ReportLoad                     -                            node
Notifier.Compare                    cluster:manage               operator
Notifier.Delete                     cluster:manage               operator
Notifier.Test                       cluster:manage               operator
Notifier.Upsert                     cluster:manage               operator
Notifier.Get                        operator:read                operator reader
Notifier.List                       operator:read                operator reader
Backup.ListRepositories             host-volume-read             operator reader
Backup.Password                     host-volume-export           operator
BackupTarget.Delete                 cluster:manage               operator
BackupTarget.Get                    operator:read                operator reader
BackupTarget.List                   operator:read                operator reader
BackupTarget.TakeOver               cluster:manage               operator
BackupTarget.Test                   cluster:manage               operator
BackupTarget.Upsert                 cluster:manage               operator
ClientStats.ReadUsage               -
ClientStats.Stats                   node:read                    operator reader
CSIPlugin.Get                       plugin:read                  operator reader
CSIPlugin.List                      plugin:list                  operator reader
CSIVolume.Delete                    csi-write-volume             operator
CSIVolume.Deregister                csi-write-volume             operator
CSIVolume.Detach                    csi-write-volume             operator
CSIVolume.Get                       csi-read-volume              operator reader
CSIVolume.List                      csi-list-volume              operator reader
CSIVolume.Put                       csi-write-volume             operator
ClientImage.Check                   -
ClientImage.Prepare                 -
Image.Check                         read-job                     operator reader
Image.Hosts                         register-job                 operator
Image.Prepare                       register-job                 operator
Job.PlanDataRevert                  revert-job                   operator
Job.PlanRevert                      revert-job                   operator
Job.PlanRollback                    read-job                     operator reader
Node.KeptImages                     -                            node
ClientIngress.Logs                  -
ClientLogArchive.List               -
ClientLogArchive.Read               -
ClientLogs.Scan                     -
ClientTasks.Preflight               -
ClientVolume.CheckSeed              -
ClientVolume.Export                 -
ClientVolume.Import                 -
ClientVolume.Measure                -
ClientVolume.Read                   -
Connect.Rotate                      keyring:rotate               operator
Connect.Status                      read-job                     operator reader
Database.Copy                       host-volume-restore          operator
Database.Restore                    host-volume-restore          operator
Database.Handover                   register-job                 operator
Database.Status                     read-job                     operator reader
Deployment.Allocations              read-job                     operator reader
Deployment.Fail                     fail-deployment              operator
Deployment.GetDeployment            read-job                     operator reader
Deployment.List                     read-job                     operator reader
Deployment.Pause                    pause-deployment             operator
Deployment.Promote                  promote-deployment           operator
Deployment.SetAllocHealth           set-alloc-health-deployment  operator
Deployment.Unblock                  unblock-deployment           operator
Eval.GetEval                        read-job                     operator reader
Eval.List                           read-job                     operator reader
Event.Stream                        read-job                     operator reader
Event.Subscribe                     status:read                  operator reader http
FileSystem.List                     list-fs                      operator reader
FileSystem.Logs                     read-logs                    operator reader
FileSystem.Stat                     list-fs                      operator reader
FileSystem.Stream                   read-fs                      operator
Gossip.Keyring                      agent:write                  operator
HTTPS.Root                          status:read                  operator reader http
HTTPS.Rotate                        cluster:manage               operator
HTTPS.Sign                          -                            node
HTTPS.Watch                         -                            node
HostVolume.Accept                   host-volume-restore          operator
HostVolume.Backup                   host-volume-create           operator
HostVolume.Cancel                   host-volume-create           operator
HostVolume.CheckSeed                host-volume-create           operator
HostVolume.Confirm                  host-volume-delete           operator
HostVolume.Delete                   host-volume-delete           operator
HostVolume.DeleteClaim              host-volume-delete           operator
HostVolume.Export                   host-volume-export           operator
HostVolume.FetchFile                host-volume-export           operator
HostVolume.Get                      host-volume-read             operator reader
HostVolume.Import                   host-volume-import           operator
HostVolume.List                     host-volume-read             operator reader
HostVolume.ListClaims               host-volume-read             operator reader
HostVolume.Move                     host-volume-move             operator
HostVolume.Put                      host-volume-create           operator
HostVolume.Release                  register-job                 operator
HostVolume.Restore                  host-volume-restore          operator
HostVolume.Summaries                host-volume-read             operator reader
Intention.Check                     read-intentions              operator reader
Intention.Delete                    write-intentions             operator
Intention.List                      read-intentions              operator reader
Intention.Upsert                    write-intentions             operator
Job.Deployments                     read-job                     operator reader
Job.Deregister                      deregister-job               operator
Job.Dispatch                        dispatch-job                 operator
Job.Rehearse                        host-volume-restore          operator
Job.CancelRehearsal                 host-volume-restore          operator
Job.Rehearsals                      host-volume-read             operator reader
Allocations.RehearseAction          alloc-exec                   operator
Job.RunOnce                         dispatch-job                 operator
Job.WithdrawRun                     dispatch-job                 operator
Allocations.Attach                  alloc-exec                   operator
Job.Evaluate                        evaluate-job                 operator
Job.Failures                        read-job                     operator reader
Job.GetJob                          read-job                     operator reader
Job.CompareSource                   read-job                     operator reader
Job.GetJobSubmission                read-job                     operator reader
Job.RevealFiles                     read-variables               operator
Job.GetJobSummary                   read-job                     operator reader
Job.GetJobVersions                  read-job                     operator reader
Job.GetServiceRegistrations         read-job                     operator reader
Job.LatestDeployment                read-job                     operator reader
Job.Launches                        read-job                     operator reader
Job.List                            list-jobs                    operator reader
Job.Outcome                         read-job                     operator reader
Job.Parse                           parse-job                    operator reader
Job.Plan                            plan-job                     operator reader
Job.Recommend                       read-job                     operator reader
Job.Register                        register-job                 operator
Job.Releases                        read-job                     operator reader
Job.Lock                            register-job                 operator
Job.Restart                         alloc-lifecycle              operator
Job.Revert                          revert-job                   operator
Job.RevertWithData                  revert-job                   operator
Job.Scale                           scale-job                    operator
Job.ScaleStatus                     read-job-scaling             operator reader
Job.Stable                          stable-job                   operator
Job.TagVersion                      tag-job-version              operator
Job.Usage                           read-job                     operator reader
Job.FailureUsage                    read-job                     operator reader
Job.Validate                        read-job                     operator reader
Job.Why                             read-job                     operator reader
JoinToken.Check                     -                            operator node stranger
JoinToken.Create                    cluster:manage               operator
JoinToken.List                      operator:read                operator reader
JoinToken.Redeem                    -                            operator node stranger
JoinToken.Revoke                    cluster:manage               operator
Key.Add                             cluster:manage               operator
Key.Enrol                           -                            operator node stranger
Key.List                            operator:read                operator reader
Key.Revoke                          cluster:manage               operator
Key.Revoked                         -
Keyring.Delete                      keyring:delete               operator
Keyring.GetConfig                   status:read                  operator reader http
Keyring.List                        keyring:read                 operator reader http
Keyring.Rotate                      keyring:rotate               operator
Namespace.DeleteNamespace           cluster:manage               operator
Namespace.GetNamespace              self:read                    operator reader
Namespace.ListNamespaces            self:read                    operator reader
Namespace.UpsertNamespace           cluster:manage               operator
Node.AddAnonymousVolume             -                            node
Node.MeetForFreeze                  -                            node
Node.BeginVolumeStep                -                            node
Node.Deregister                     node:write                   operator
Node.Diagnose                       node:read                    operator reader
Node.PreflightDrain                 node:write                   operator
Env.Change                          register-job                 operator
Env.List                            read-job                     operator reader
Env.Reveal                          register-job                 operator
HostVolume.PlanPurge                host-volume-delete           operator
HostVolume.Purge                    host-volume-delete           operator
HostVolume.PurgeProgress            host-volume-delete           operator
Node.Evaluate                       node:write                   operator
LogArchive.List                     read-logs                    operator reader
LogArchive.Read                     read-logs                    operator reader
Logs.Search                         read-logs                    operator reader
Machine.PlanRemoval                 cluster:manage               operator
Machine.PreflightRemoval            cluster:manage               operator
Machine.WasRemoved                  -                            operator node stranger
Machine.Remove                      cluster:manage               operator
Machine.PlanPatch                   cluster:manage               operator
Machine.BeginPatch                  cluster:manage               operator
Machine.AdvancePatch                cluster:manage               operator
Machine.CancelPatch                 cluster:manage               operator
Node.LogOwners                      -                            node
Node.FetchDisk                      -                            node
Node.FetchVolumeFiles               -                            node
Node.GetClientAllocs                -                            node
Node.GetNode                        node:read                    operator reader node
Node.IssueCertificate               -                            node
Node.Left                           -
Node.List                           node:read                    operator reader
Node.ReadCatalog                    -                            node
Node.ReadSources                    -                            node
Node.Register                       -                            node
Node.CSIVolume                      -                            node
Node.ReportCSI                      -                            node
Node.ReportUnlistedVolume           -                            node
Node.ReportVolume                   -                            node
Node.ReportVolumeStep               -                            node
Node.ReadEncryptedEnv               -                            node
Node.RegistryCredentials            -                            node
Node.SignIdentities                 -                            node
Node.SignMesh                       -                            node
Node.TakeTurn                       -                            node
Node.UpdateAlloc                    -                            node
Node.UpdateDrain                    node:write                   operator node
Node.UpdateEligibility              node:write                   operator
Node.UpdateStatus                   -                            node
Node.UpdateStatuses                 -
Node.WatchMesh                      -                            node
Node.Usage                          node:read                    operator reader
NodeMeta.Apply                      node:write                   operator
NodeMeta.Read                       node:read                    operator reader
NodePool.DeleteNodePool             delete-node-pool             operator
NodePool.GetNodePool                read-node-pool               operator reader
NodePool.List                       self:read                    operator reader
NodePool.ListJobs                   read-node-pool               operator reader
NodePool.ListNodes                  read-node-pool               operator reader
NodePool.UpsertNodePool             write-node-pool              operator
Operator.AutopilotGetConfiguration  operator:read                operator reader
Operator.AutopilotSetConfiguration  operator:write               operator
Operator.RaftRemovePeerByID         cluster:manage               operator
Operator.ReadAudit                  cluster:manage               operator
Operator.Recover                    cluster:manage               operator
Operator.SchedulerGetConfiguration  operator:read                operator reader
Operator.SchedulerSetConfiguration  operator:write               operator
Operator.ServerHealth               operator:read                operator reader
Operator.SnapshotRestore            cluster:manage               operator
Operator.SnapshotSave               snapshot:save                operator
Operator.TransferLeadershipToPeer   cluster:manage               operator
Periodic.Force                      force-periodic-job           operator
Quota.DeleteQuotaSpec               quota:write                  operator
Quota.GetQuotaSpec                  self:read                    operator reader
Quota.GetQuotaUsage                 self:read                    operator reader
Quota.ListQuotaSpecs                self:read                    operator reader
Quota.ListQuotaUsages               self:read                    operator reader
Quota.UpsertQuotaSpec               quota:write                  operator
Raft.Snapshot                       -
Rebalance.Cancel                    cluster:manage               operator
Rebalance.Get                       cluster:manage               operator
Rebalance.Plan                      cluster:manage               operator
Rebalance.SetAuto                   cluster:manage               operator
Rebalance.UnmetSpreads              read-job                     operator reader
Rebalance.Start                     cluster:manage               operator
Region.AcceptAuthority              cluster:manage               operator
Region.Ask                          -
Region.List                         status:read                  operator reader http
Region.ReadShared                   -
Region.Stream                       -
Registry.List                       register-job                 operator
Registry.Login                      register-job                 operator
Registry.Logout                     register-job                 operator
Rollout.Get                         read-job                     operator reader
Rollout.Phases                      -
Rollout.Stage                       register-job                 operator
Rollout.Unblock                     unblock-deployment           operator
Route.List                          read-job                     operator reader
Route.Logs                          read-logs                    operator reader
Job.SetMaintenance                  register-job                 operator
Job.SetOutagePage                   register-job                 operator
Route.Retry                         register-job                 operator
Route.Usage                         read-job                     operator reader
Scaling.GetPolicy                   read-scaling-policy          operator reader
Scaling.ListPolicies                list-scaling-policies        operator reader
Search.FuzzySearch                  self:read                    operator reader
Search.PrefixSearch                 self:read                    operator reader
Server.Diagnose                     agent:read                   operator reader
Server.ForceLeave                   agent:write                  operator
Server.Join                         agent:write                  operator
Server.Pledge                       -
Server.ReadAudit                    -
Server.Register                     -
Server.Relay                        -
Server.Status                       -
Service.Delete                      delete-service-registration  operator
Service.Get                         read-services                operator reader http
Service.List                        read-services                operator reader http
Status.Features                     status:read                  operator reader http
Status.Leader                       status:read                  operator reader http
Status.Members                      node:read                    operator reader
System.GarbageCollect               cluster:manage               operator
Variables.AcquireLock               write-variables              operator
Variables.Apply                     write-variables              operator
Variables.Delete                    destroy-variables            operator
Variables.List                      list-variables               operator reader
Variables.Read                      read-variables               operator
Variables.ReleaseLock               write-variables              operator
Variables.RenewLock                 write-variables              operator
Vault.GetAuthority                  read-job                     operator reader
Vault.Grant                         cluster:manage               operator
Vault.ListGrants                    read-job                     operator reader
Vault.Revoke                        cluster:manage               operator
View.Stream                         self:read                    operator reader
Worker.Lend                         -
"""
EXPECTED = {
    name: (capability, {Role.LOCAL, Role.SERVER, *map(Role, roles)})
    for name, capability, *roles in map(str.split, TABLE.strip().splitlines())
}
#: `least_request` puts this into every id, and into the key.
OWN = "own"


async def handled_as(operation: Operation[Any, Any], request: Any, peer: Caller) -> Caller | None:
    """The caller that the handler sees; None when the request is refused."""
    seen = []

    async def handler(request: Any, call: Call) -> None:
        seen.append(call.caller)

    dispatcher = Dispatcher()
    dispatcher.serve(operation, handler)
    try:
        await dispatcher.call(
            operation.name, encode(request), peer, stream=object() if operation.is_stream else None
        )
    except PermissionDenied:
        assert not seen
        return None
    return seen[0]


def test_the_table_has_every_operation() -> None:
    assert sorted(EXPECTED) == sorted(OPERATIONS), "add the operation to TABLE, with those who may call it"


@pytest.mark.parametrize("name", EXPECTED)
async def test_who_may_call(name: str) -> None:
    operation, (capability, roles) = OPERATIONS[name], EXPECTED[name]
    assert getattr(operation.needs, "capability", "-") == capability
    request = least_request(operation, OWN)
    assert {role for role in Role if await handled_as(operation, request, Caller(role, OWN, OWN))} == roles
    # a node acts for itself alone, and enrols its own key alone
    for other in ("other", OWN[:2], ""):
        assert not await handled_as(operation, request, Caller(Role.NODE, other, other))


@pytest.mark.parametrize(
    "name", sorted(name for name, each in OPERATIONS.items() if issubclass(each.request, api.Request))
)
async def test_a_forwarded_request_has_the_rights_of_its_caller(name: str) -> None:
    operation, (_, roles) = OPERATIONS[name], EXPECTED[name]
    for origin in Role:
        request = least_request(operation, OWN, on_behalf_of=Principal(origin, OWN, OWN))
        for peer in Role:
            seen = await handled_as(operation, request, Caller(peer, OWN, OWN))
            # only a server or a local caller is believed; anybody can give up rights
            expected = origin if peer in (Role.SERVER, Role.LOCAL) or origin is Role.HTTP else peer
            assert (seen and seen.role) == (expected if {peer, expected} <= roles else None), (peer, origin)


async def test_a_refusal_names_the_operation_and_what_to_do() -> None:
    dispatcher = Dispatcher()
    dispatcher.serve(api.VARIABLE_GET, pytest.fail)
    with pytest.raises(PermissionDenied, match="Variables.Read is refused: this key may only read; `encamp"):
        await dispatcher.call("Variables.Read", b"not even decoded", Caller(Role.READER))


def test_permission_and_route_have_no_default() -> None:
    for given in ({"needs": Servers()}, {"http": None}):
        with pytest.raises(TypeError):
            Operation("New.Read", api.Query, api.Empty, Kind.READ, **given)
    with pytest.raises(ValueError, match="declared twice"):
        Operation("Job.List", api.Query, api.Empty, Kind.READ, needs=Servers(), http=None)


def test_declarations_fit_their_requests() -> None:
    routes = [each.http for each in OPERATIONS.values() if each.http]
    assert len(set(routes)) == len(routes)
    assert {capability for capability, _ in EXPECTED.values()} <= {"-", *ALL}
    for each in OPERATIONS.values():
        fields = {field.name for field in msgspec.structs.fields(each.request)}
        target = getattr(each.needs, "of", None)
        assert each.http is None or re.fullmatch(r"(GET|PUT|DELETE) /(v1|\.well-known)/\S+", each.http), (
            each.name
        )
        assert set(re.findall(r"\{(\w+)", each.http or "")) <= fields, each.name
        assert target.field in fields if target else each.served_by != "node", each.name
        if each.served_by == "server":
            assert {Kind.READ: "allow_stale", Kind.WRITE: "write_id"}.get(each.kind, "region") in fields, (
                each.name
            )
        is_login = each in (api.LOGIN, api.OIDC_COMPLETE, api.ONE_TIME_CREATE, api.ONE_TIME_EXCHANGE)
        assert is_login or not (each.is_write and Role.READER in EXPECTED[each.name][1]), each.name
