"""The shapes of a job and its parts, as the servers store them. Pure."""

from base64 import b64encode
from dataclasses import replace
from typing import Any

from daemon.api.job_list import JobChildren, JobStub, WholeJobStub
from daemon.jobspec.schema.tables import JOB
from daemon.model.base import decode
from daemon.model.enums import JobType
from daemon.model.job import Job, JobLink, JobSource, Task, TaskGroup
from daemon.model.networking.service import Check, Service
from daemon.model.policies import MigrateStrategy, PeriodicConfig
from daemon.model.resources import Network, Resources
from daemon.model.runs.payload import unpack_payload
from daemon.model.scheduling.annotation import GroupAnnotation
from daemon.model.scheduling.scaling import ScalingEvent, ScalingPolicy
from daemon.model.scheduling.scaling_policy import policy_id
from daemon.model.security.credentials import Identity
from daemon.model.summary import GroupSummary
from daemon.model.template import ChangeScript, Template
from daemon.nomad_json.shapes import PLAIN, SHAPES, nulls, shape
from daemon.nomad_json.write import to_nomad

#: what Nomad shows as the `Update` of a job; the groups have the values that count.
_NO_UPDATE = dict.fromkeys(
    ("Stagger", "MaxParallel", "MinHealthyTime", "HealthyDeadline", "ProgressDeadline", "Canary"), 0
)
_NO_UPDATE_REST = {"HealthCheck": "", "AutoRevert": False, "AutoPromote": False}
_DEFAULT_IDENTITY = Identity(aud=("nomadproject.io",), change_mode="")


def _job(job: Job, found: dict[str, Any]) -> None:
    found["Payload"] = b64encode(unpack_payload(job.payload)).decode() if job.payload else None
    found["Update"] = _NO_UPDATE | _NO_UPDATE_REST
    if update := job.update or next((group.update for group in job.task_groups if group.update), None):
        found["Update"] |= {
            "Stagger": update.stagger_ns,
            "MaxParallel": job.update.max_parallel if job.update else 1,
        }
    for group, shown in zip(job.task_groups, found["TaskGroups"] or (), strict=True):
        if job.type is JobType.SERVICE and group.migrate is None:
            shown["Migrate"] = to_nomad(MigrateStrategy())
        target = {"Namespace": job.namespace, "Job": job.id, "Group": group.name}
        if group.scaling is not None:
            _aim(job, shown["Scaling"], target)
        for task in shown["Tasks"] or ():
            for policy in task["ScalingPolicies"] or ():
                _aim(job, policy, target | {"Task": task["Name"]})


def _aim(job: Job, policy: dict[str, Any], target: dict[str, str]) -> None:
    """Give a scaling policy its target, and the id that follows from it once the job is stored."""
    policy["Target"] = target
    if job.create_index:
        policy["ID"] = policy_id(policy["Type"], target)


def _group(_: TaskGroup, found: dict[str, Any]) -> None:
    for task in found["Tasks"] or ():
        task["RestartPolicy"] = task["RestartPolicy"] or dict(found["RestartPolicy"])


def _task(task: Task, found: dict[str, Any]) -> None:
    own = next((each for each in task.identities if each.name == _DEFAULT_IDENTITY.name), None)
    found["Identity"] = to_nomad(own or _DEFAULT_IDENTITY)
    found["Identities"] = [to_nomad(each) for each in task.identities if each is not own] or None


def _periodic(periodic: PeriodicConfig, found: dict[str, Any]) -> None:
    found |= {"Spec": periodic.specs[0], "Specs": []} if len(periodic.specs) == 1 else {"Spec": ""}


def _scaling_event(event: ScalingEvent, found: dict[str, Any]) -> None:
    found["Meta"] = event.meta | event.data or None


def _stub(stub: JobStub, found: dict[str, Any]) -> None:
    found["JobSummary"] = summary_json(stub, stub.job_summary, stub.children, stub.modify_index)
    found["ParameterizedJob"] = stub.parameterized_job and not stub.parent_id
    if isinstance(stub, WholeJobStub):
        found["Meta"] = job_of(stub).meta or None


def job_of(stub: WholeJobStub) -> Job:
    """The job in an entry of a list."""
    return decode(stub.encoded_job, Job)


def summary_json(
    job: Job | JobStub, groups: dict[str, GroupSummary], children: JobChildren | None, index: int
) -> dict[str, Any]:
    """The counts of a job's allocations and children."""
    return {
        "JobID": job.id,
        "Namespace": job.namespace,
        "Summary": to_nomad(groups),
        "Children": to_nomad(children) if children else {"Pending": 0, "Running": 0, "Dead": 0},
        "CreateIndex": job.create_index,
        "ModifyIndex": index,
    }


def _texts(keys: str) -> dict[str, str]:
    return dict.fromkeys(keys.split(), "")


# fmt: off
shape(Job, finish=_job, hidden=("enclosure", "env_overrides", "env_file_tasks", "is_undone_on_failure",
                                "excused_groups", "mounts", "files_id", "plain_versions", "plain_files",
                                "values_of", "rehearsal"),
      constants=_texts("ConsulNamespace VaultNamespace NomadTokenID"))
shape(TaskGroup, null_if_unset=("shutdown_delay_ns", "max_run_duration_ns"), finish=_group,
      constants=nulls("Consul MaxClientDisconnect StopAfterClientDisconnect") | {"PreventRescheduleOnLost": False})
shape(Task, finish=_task, hidden=("variables",), constants=nulls("Consul Schedule") | _texts("Kind"))
shape(Resources, constants=nulls("NUMA Networks") | {"DiskMB": 0, "IOPS": 0})
shape(Network, constants=_texts("CIDR Device IP"))
shape(Service, constants=nulls("CheckRestart Identity TaggedAddresses Weights") | _texts("Kind TaskName")
      | {"EnableTagOverride": False, "Cluster": "default", "Namespace": "default", "OnUpdate": "require_healthy"})
shape(Check, constants=_texts("Advertise InitialStatus Notes") | {"FailuresBeforeWarning": 0},
      finish=lambda check, found: found.update(GRPCService=check.grpc_service or ""))
shape(Template, constants={"VaultGrace": 0})
shape(Identity, constants=nulls("ExtraClaims") | _texts("ServiceName"))
shape(PeriodicConfig, never_null=("specs",), constants={"SpecType": "cron"}, finish=_periodic)
shape(ScalingPolicy, constants={"Type": "horizontal", "ID": "", "Namespace": "", "CreateIndex": 0, "ModifyIndex": 0})
shape(ChangeScript, never_null=("args",))
shape(JobLink, finish=lambda link, found: found.update(Url=link.url))
shape(ScalingEvent, hidden=("data",), null_if_unset=("eval_id",), finish=_scaling_event)
shape(JobSource, keys={"variables": "VariableFlags", "variables_text": "Variables"}, hidden=("written_counts",))
for kind in (JobStub, WholeJobStub):
    shape(kind, hidden=("job_summary", "children", "encoded_job"), constants=nulls("Multiregion"), finish=_stub)
shape(GroupAnnotation, constants={"Disconnect": 0, "Reconnect": 0})
# fmt: on
for block in JOB.walk():
    if renamed := {field: member.api for field, member in block.linked.items() if member.api}:
        SHAPES[block.struct] = replace(SHAPES.get(block.struct, PLAIN), keys=renamed)
