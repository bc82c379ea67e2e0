"""The invented cluster's answers about usage, versions, variables and other lists."""

import math
import zlib
from collections import Counter
from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from contrib.pictures import application
from daemon.api.allocs import TaskUsage
from daemon.api.ingress import RouteStatus
from daemon.api.operation import Operation
from daemon.api.volumes import VolumeSummary
from daemon.model.job import Job
from daemon.model.monitoring.alert import Alert
from daemon.model.networking.route import Route
from daemon.model.scheduling.quota import QuotaLimit, QuotaResources, QuotaSpec, QuotaUsage
from daemon.model.scopes import Namespace, NodePool
from daemon.model.security.acl import TokenStub
from daemon.model.security.variable import Variable, VariableStub
from daemon.model.storage.volume import DynamicVolume

SECRET = "correct-horse-battery"
_VOLUME = DynamicVolume(
    id="5d1c",
    name="orders",
    node_id="9e3779b9",
    host_path="/srv/orders",
    plugin_id="mkdir",
    capacity_bytes=50 << 30,
)


class Answers:
    """Counts the measurements of each object."""

    def __init__(self, now_ns: int) -> None:
        self._hour_ago_ns = now_ns - 3600 * 10**9
        self.measured: Counter[str] = Counter()
        #: the usage changes with each measurement.
        self.varies = False

    def to(self, method: Operation[Any, Any], job: Job, fields: Mapping[str, Any]) -> Any:
        """The answer to a call; None for an unknown one."""
        if method.name.endswith(".Stats"):
            return method.response(**self._usage(method.name, fields["id"]))
        at = self._hour_ago_ns
        if (about_job := application.answers(job, at).get(method.name)) is not None:
            return method.response(**about_job)
        limit, used = (
            QuotaLimit(region="europe", region_limit=QuotaResources(cpu=cpu, memory_mb=mb))
            for cpu, mb in ((64_000, 131_072), (49_000, 53_000))
        )
        found: dict[str, dict[str, Any]] = {
            "Job.GetJobVersions": {
                "versions": tuple(replace(job, version=n, stable=n == 3, submit_time_ns=at) for n in (4, 3, 2))
            },
            "Variables.List": {
                "variables": tuple(
                    VariableStub(namespace="default", path=f"nomad/jobs/{name}", modify_time_ns=at)
                    for name in ("billing", "checkout", "web")
                )
            },
            "Variables.Read": {
                "variable": Variable(namespace="default", path="p", items={"password": SECRET, "user": "shop"})
            },
            "HostVolume.Summaries": {"summaries": (VolumeSummary(volume=_VOLUME, node_name="node-1"),)},
            "HostVolume.Get": {"volume": _VOLUME},
            **{f"HostVolume.{change}": {} for change in ("Backup", "Restore", "Move")},
            **{f"Variables.{change}": {} for change in ("Apply", "Delete")},
            "Backup.ListRepositories": {},
            "CSIVolume.List": {},
            "Namespace.ListNamespaces": {
                "namespaces": (Namespace(name="default"), Namespace(name="shop", quota="shop", description="The shop"))
            },
            "NodePool.List": {"node_pools": (NodePool(name="default"), NodePool(name="gpu", description="Training"))},
            "Route.List": {"routes": (RouteStatus(id="shop.example.com", url="http://shop.example.com/", status="ready",
                                                  route=Route(), namespace="default", job_id="shop", instances=3),)},
            "Alert.List": {"alerts": (Alert(id="cluster/server/s3", summary="server s3 is down"),)},
            "Quota.ListQuotaSpecs": {"quotas": (QuotaSpec(name="shop", limits=(limit,)),)},
            "Quota.ListQuotaUsages": {"usages": (QuotaUsage(name="shop", used={"europe": used}),)},
            "ACL.ListTokens": {
                "tokens": (TokenStub(accessor_id="7f3a", name="ci", policies=("deploy",), create_time_ns=at),)
            },
        }  # fmt: skip
        return method.response(**found[method.name]) if method.name in found else None

    def _usage(self, name: str, id_: str) -> dict[str, Any]:
        self.measured[id_] += 1
        seed, step = zlib.crc32(id_.encode()), self.measured[id_] * self.varies
        wave = 0.16 * math.sin(step / 4) + 0.09 * math.sin(step * 1.3 + seed)
        cpu, memory = 0.26 + seed % 45 / 100 + wave, 0.3 + seed % 37 / 100 + wave / 6
        if name == "Allocations.Stats":
            return {"tasks": {"server": TaskUsage(cpu_mhz=900 * cpu, memory_rss_bytes=int(memory * 2**30))}}
        return {
            "cpu_percent": 100 * cpu,
            "memory_total_bytes": 2**35,
            "memory_used_bytes": int(memory * 2**35),
        }
