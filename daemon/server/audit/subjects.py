"""What the audit line of each change names. Pure.

Theory: only the fields that are listed here reach the log, so a new field of a request cannot put a secret there. A
test fails for a change that has no entry.
"""

from typing import Any

from daemon.api.resource import payload_field
from daemon.api.resources import PLAIN_RESOURCES

_JOB = "job.id | eval_priority preserve_counts preserve_resources"
_GRANT = "path | namespace policy jobs names"
# fmt: off
#: operation -> "the field that names its object | further fields that say what changes".
NAMED = {
    "ACL.Bootstrap": "",
    "ACL.UpsertPolicy": "policy.name | policy.job_acl",
    "ACL.DeletePolicy": "name",
    "ACL.UpsertRole": "role.name | role.id role.policies",
    "ACL.DeleteRole": "id",
    "ACL.UpsertToken": """acl_token.name | acl_token.accessor_id acl_token.type acl_token.policies acl_token.roles
        acl_token.global_ acl_token.expiration_time_ns expiration_ttl_ns""",
    "ACL.DeleteToken": "id",
    "ACL.BlockDescendants": "id",
    "ACL.UpsertOneTimeToken": "",
    "ACL.ExchangeOneTimeToken": "",
    "ACL.UpsertAuthMethod": "auth_method.name | auth_method.type auth_method.token_locality auth_method.default",
    "ACL.DeleteAuthMethod": "name",
    "ACL.UpsertBindingRule": """binding_rule.id | binding_rule.auth_method binding_rule.selector binding_rule.bind_type
        binding_rule.bind_name""",
    "ACL.DeleteBindingRule": "id",
    "ACL.Login": "auth_method_name",
    "ACL.OIDCCompleteAuth": "auth_method_name",
    "Key.Add": "name | key read_only token_only",
    "Key.Revoke": "id",
    "JoinToken.Create": "| role node_pool ttl_ns max_uses",
    "JoinToken.Revoke": "id",
    "JoinToken.Redeem": "id | name node_id",
    "HTTPS.Rotate": "",
    "Keyring.Delete": "id",
    "Keyring.Rotate": "",
    "Vault.Grant": _GRANT,
    "Vault.Revoke": _GRANT,
    "Intention.Upsert": """intention.destination_name | intention.source_namespace intention.source_name
        intention.action""",
    "Intention.Delete": "destination | source",
    "Registry.Login": "registry | username",
    "Registry.Logout": "registry",
    "Connect.Rotate": "| revoke",
    "Namespace.UpsertNamespace": (
        "spec.name | spec.restricted keeps_restricted spec.max_priority spec.quota spec.allowed_devices "
        "spec.allowed_plugin_drivers"
    ),
    "Namespace.DeleteNamespace": "name",
    "NodePool.UpsertNodePool": "pool.name | pool.require_join_key keeps_require_join_key force",
    "NodePool.DeleteNodePool": "name",
    "Quota.UpsertQuotaSpec": "quota.name",
    "Quota.DeleteQuotaSpec": "name",
    "Job.Register": _JOB,
    "Rollout.Stage": _JOB,
    "Rollout.Unblock": "job_id",
    "Job.Deregister": "id | purge global_ no_shutdown_delay",
    "Job.RevealFiles": "id | version",
    "Job.Evaluate": "id | force_reschedule",
    "Job.Retry": "id | memory_mb upload",
    "Job.Dispatch": "job_id | priority",
    "Periodic.Force": "job_id | group",
    "Job.RunOnce": "job_id | group task memory_mb all_volumes detach",
    "Job.WithdrawRun": "job_id",
    "Job.Rehearse": "job_id | action node upgrade.id",
    "Job.CancelRehearsal": "job_id",
    "Allocations.RehearseAction": "id",
    "Allocations.Attach": "id | task",
    "Job.Scale": "job_id | group count",
    "Job.Revert": "job_id | job_version",
    "Job.RevertWithData": "job_id | job_version snapshot volumes",
    "Job.Lock": "job_id | unlock",
    "Env.Change": "job_id | group names unset",
    "Env.Reveal": "job_id | group",
    "Job.Stable": "job_id | job_version stable",
    "Job.TagVersion": "job_id | name version unset",
    "Deployment.Promote": "deployment_id | all groups",
    "Deployment.Pause": "deployment_id | pause",
    "Deployment.Fail": "deployment_id",
    "Deployment.Unblock": "deployment_id",
    "Deployment.SetAllocHealth": "deployment_id | healthy_allocation_ids unhealthy_allocation_ids",
    "Alloc.Stop": "id | no_shutdown_delay",
    "Allocations.Exec": "id | task action",
    "Allocations.Forward": "id | task port is_probe",
    "Allocations.Copy": "id | task path is_upload name",
    "Image.Prepare": "job.id | group node_id",
    "Job.Restart": "job_id | group task all_tasks reschedule batch_size",
    "Allocations.Restart": "id | task all_tasks",
    "Allocations.Signal": "id | task signal",
    "Allocations.GarbageCollectAll": "id",
    "Upload.Write": "",
    "Upload.Put": "upload.name | upload.kind upload.job_id",
    "Upload.Delete": "id",
    "Service.Delete": "id | name",
    "Variables.Apply": "path | jobs keeps_jobs",
    "Variables.Delete": "path",
    "Variables.AcquireLock": "path",
    "Variables.ReleaseLock": "path",
    "HostVolume.Put": "volume.id | volume.name volume.node_id volume.plugin_id volume.host_path",
    "HostVolume.Delete": "id | force",
    "HostVolume.Purge": "id | no_shutdown_delay",
    "HostVolume.DeleteClaim": "id",
    "HostVolume.Move": "id | node_id",
    "HostVolume.Backup": "id | with_companions",
    "HostVolume.Accept": "id",
    "HostVolume.Confirm": "id",
    "BackupTarget.Test": "name",
    "BackupTarget.TakeOver": "name",
    "HostVolume.Restore": "id | node_id snapshot force with_companions cluster in_place",
    "HostVolume.Cancel": "id",
    "HostVolume.Release": "job_id | volume",
    "HostVolume.Export": "id | path",
    "HostVolume.FetchFile": "id | path snapshot",
    "HostVolume.Import": "id",
    "HostVolume.CheckSeed": "id | wins",
    "Notifier.Upsert": "notifier.name | notifier.events notifier.namespaces",
    "Ingress.Approve": "id | revoke",
    "Ingress.SetAcme": "acme.directory | acme.email acme.skip_check",
    "Ingress.SetUI": "route.host | route.tls route.allow",
    "Route.Retry": "host",
    "Database.Copy": "job_id | group source_namespace source_job_id source_group dry_run",
    "Database.Restore": "job_id | group time_ns dry_run",
    "Database.Handover": "job_id | group node force dry_run",
    "Job.SetMaintenance": "job_id | enabled allow",
    "Job.SetOutagePage": "job_id",
    "Notifier.Delete": "name",
    "Notifier.Test": "name",
    "Alert.Silence": "pattern | duration_ns in_namespace job_id node",
    "Alert.SilenceInNamespace": "pattern | duration_ns job_id",
    "Alert.Dismiss": "node",
    "Backup.Password": "name",
    "CSIVolume.Put": "volume.id | volume.name volume.plugin_id volume.external_id",
    "CSIVolume.Deregister": "id | force",
    "CSIVolume.Delete": "id | force",
    "CSIVolume.Detach": "id | node",
    "Node.UpdateEligibility": "node_id | eligibility",
    "Node.UpdateDrain": "node_id | drain_spec mark_eligible",
    "Node.Evaluate": "node_id",
    "Machine.Remove": "id",
    "Machine.BeginPatch": "| reboots",
    "Machine.AdvancePatch": "| exit_code",
    "Machine.CancelPatch": "",
    "Node.Deregister": "node_id",
    "Network.Enable": "| subnet port force",
    "Network.Disable": "| force",
    "NodeMeta.Apply": "id",
    "Server.Join": "| addresses wan",
    "Server.ForceLeave": "id | wan",
    "Gossip.Keyring": "| step wan",
    "Operator.AutopilotSetConfiguration": "| config",
    "Operator.SchedulerSetConfiguration": "| scheduler_config",
    "Operator.RaftRemovePeerByID": "id",
    "Operator.TransferLeadershipToPeer": "id",
    "Operator.Recover": "| confirmed",
    "Operator.SnapshotRestore": "",
    "Rebalance.Start": "",
    "Rebalance.Cancel": "",
    "Rebalance.SetAuto": "| moves_per_hour",
    "Region.AcceptAuthority": "region",
    "System.GarbageCollect": "",
    **{each.put.name: f"{payload_field(each.put.request)}.{each.key}" for each in PLAIN_RESOURCES},
    **{each.delete.name: payload_field(each.delete.request) for each in PLAIN_RESOURCES},
}
# fmt: on
#: the fields that name the object of a read, which has a line only when it is refused; the first that is set counts.
_OF_READS = ("path", "job_id", "id", "name", "auth_method_name")


def field_of(value: Any, path: str) -> Any:
    """The field at a dotted path; "" if it does not exist."""
    for name in path.split("."):
        value = getattr(value, name, "")
    return value


def object_of(operation: str, request: Any) -> str:
    """The name or id of what a request is about."""
    paths = NAMED[operation].partition("|")[0].split() if operation in NAMED else _OF_READS
    return str(next(filter(None, (field_of(request, each) for each in paths)), ""))


def details_of(operation: str, request: Any) -> dict[str, Any]:
    """The further fields that are set, by the last part of their paths. A count or a version of 0 is set."""
    found = {}
    for path in NAMED.get(operation, "").partition("|")[2].split():
        value, name = field_of(request, path), path.rpartition(".")[2]
        if value or (name in ("count", "job_version", "version") and type(value) is int):
            found[name.rstrip("_")] = value
    return found
