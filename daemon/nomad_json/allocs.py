"""The shapes of allocations, evaluations and deployments. Pure."""

from typing import Any

from daemon.model.alloc import Allocation, AllocHealth, DesiredTransition, NetworkStatus
from daemon.model.job import Job
from daemon.model.releases.deployment import Deployment, GroupDeployment
from daemon.model.resources import AllocatedResources, AllocatedShared, AllocatedTask, Network, Resources
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.metrics import NO_CLASS, AllocMetric
from daemon.model.tasks import TaskState
from daemon.nomad_json.shapes import shape
from daemon.nomad_json.write import to_nomad

_EVAL_STUB = [
    "ID",
    "Namespace",
    "Priority",
    "Type",
    "TriggeredBy",
    "JobID",
    "NodeID",
    "DeploymentID",
    "Status",
    "StatusDescription",
    "NextEval",
    "PreviousEval",
    "BlockedEval",
    "CreateIndex",
    "ModifyIndex",
    "CreateTime",
    "ModifyTime",
]


def alloc_stub(alloc: Allocation, *, resources: bool = False, task_states: bool = True) -> dict[str, Any]:
    """An allocation in a list."""
    found: dict[str, Any] = to_nomad(alloc)
    for key in (
        ("Metrics", "NetworkStatus") if resources else ("Metrics", "NetworkStatus", "AllocatedResources")
    ):
        del found[key]
    if resources:
        # only the job has them, and a list does not load it
        found["AllocatedResources"]["TaskLifecycles"] = None
    return found if task_states else found | {"TaskStates": None}


def alloc_json(alloc: Allocation, job: Job | None) -> dict[str, Any]:
    """A whole allocation, with the version of the job that it runs."""
    found: dict[str, Any] = to_nomad(alloc)
    given = found["AllocatedResources"]
    tasks, disk_mb = alloc.allocated_resources.tasks, alloc.allocated_resources.shared.disk_mb
    group = job.group(alloc.task_group) if job is not None else None
    lifecycles = {task.name: to_nomad(task.lifecycle) for task in group.tasks} if group is not None else None
    networks = given["Shared"]["Networks"]
    asked = group.networks[0] if group is not None and group.networks else Network()
    host_networks = {port.label: port.host_network for port in (*asked.reserved_ports, *asked.dynamic_ports)}
    for network in networks or ():
        network["Mode"] = asked.mode if group is not None and group.networks else ""
        network["DNS"] = to_nomad(asked.dns)
        for port in (*(network["ReservedPorts"] or ()), *(network["DynamicPorts"] or ())):
            port["HostNetwork"] = host_networks.get(port["Label"], "")
    metrics = found["Metrics"] or to_nomad(AllocMetric())
    total = _resources(
        sum(each.cpu_shares for each in tasks.values()),
        sum(each.memory_mb for each in tasks.values()),
        sum(each.memory_max_mb or each.memory_mb for each in tasks.values()),
    )
    return found | {
        "Job": to_nomad(job),
        "JobType": job.type if job is not None else alloc.job_type,
        "AllocatedResources": given | {"TaskLifecycles": lifecycles},
        "Metrics": metrics | {"NodePool": job.node_pool if job is not None else ""},
        "NetworkStatus": found["NetworkStatus"] or to_nomad(NetworkStatus()),
        "SigningKeyID": "",
        # older forms of the same figures, without which Nomad's command crashes
        "Resources": total | {"DiskMB": disk_mb, "Networks": networks},
        "SharedResources": _resources(0, 0, 0) | {"DiskMB": disk_mb, "Networks": networks},
        "TaskResources": {
            name: _resources(t.cpu_shares, t.memory_mb, t.memory_max_mb) for name, t in tasks.items()
        },
    }


def eval_stub(evaluation: Evaluation) -> dict[str, Any]:
    """An evaluation that is related to another."""
    found = to_nomad(evaluation)
    stub = {
        key: found.get(key, 0 if key.endswith(("Index", "Time", "Priority")) else "") for key in _EVAL_STUB
    }
    return stub | {"WaitUntil": found.get("WaitUntil")}


def _resources(cpu: int, memory_mb: int, memory_max_mb: int) -> dict[str, Any]:
    found: dict[str, Any] = to_nomad(Resources(cpu=cpu, memory_mb=memory_mb, memory_max_mb=memory_max_mb))
    return found


def _task(_: AllocatedTask, found: dict[str, Any]) -> None:
    found["Cpu"] = {"CpuShares": found.pop("CPUShares"), "ReservedCores": found.pop("ReservedCores")}
    found["Memory"] = {key: found.pop(key) for key in ("MemoryMB", "MemoryMaxMB")}


def _shared(shared: AllocatedShared, found: dict[str, Any]) -> None:
    """Clients show the ports only if there is a network."""

    def ports(*, static: bool) -> list[dict[str, Any]] | None:
        chosen = (each for each in shared.ports if each.static == static)
        return [
            {"Label": each.label, "Value": each.value, "To": each.to, "HostNetwork": ""} for each in chosen
        ] or None

    found["Networks"] = None
    if shared.ports:
        address = shared.ports[0].host_ip
        found["Networks"] = [
            {
                "IP": address,
                "DNS": None,
                "ReservedPorts": ports(static=True),
                "DynamicPorts": ports(static=False),
            }
        ]


def _transition(transition: DesiredTransition, found: dict[str, Any]) -> None:
    if transition.by_user:
        found |= {key: bool(found[key]) for key in ("NoShutdownDelay", "Reschedule")}


def _metric(metric: AllocMetric, found: dict[str, Any]) -> None:
    """Nomad does not count the nodes without a class."""
    for key, counts in (("ClassFiltered", metric.class_filtered), ("ClassExhausted", metric.class_exhausted)):
        found[key] = {name: count for name, count in counts.items() if name != NO_CLASS} or None


# fmt: off
shape(Allocation, hidden=("job_spec_index", "away_since_ns", "holds_quota", "overlaps",
                          "condition", "stop", "predecessor_stop", "awaits_probe", "input"))
shape(AllocatedResources, hidden=("usage",))
shape(AllocatedTask, constants={"Networks": None}, finish=_task)
shape(AllocatedShared, hidden=("csi_volumes",), finish=_shared)
shape(AllocHealth, times=("timestamp_ns",))
shape(DesiredTransition, hidden=("by_user", "to_node", "batch_size", "stops_now"),
      null_if_unset=DesiredTransition.__struct_fields__,
      finish=_transition)
shape(NetworkStatus, constants={"DNS": None})
shape(TaskState, times=("last_restart_ns", "started_at_ns", "finished_at_ns"), constants={"Paused": ""})
shape(AllocMetric, never_null=("nodes_available",),
      constants={"Scores": None, "ResourcesExhausted": None}, finish=_metric)
shape(Evaluation, times=("wait_until_ns",), omit_empty=True,
      constants={"NodeModifyIndex": 0, "PlanAnnotations": None})
shape(Deployment, constants={"IsMultiregion": False}, times=("probation_until_ns",))
shape(GroupDeployment, times=("require_progress_by_ns",))
# fmt: on
