"""Quotas for tests, and a count of their usage that shares no code with the product. `admin`: a `Kit` or a `Host`."""

from collections import Counter

from daemon.api import catalog as api
from daemon.model.scheduling.quota import QuotaDevice, QuotaLimit, QuotaResources, QuotaSpec
from daemon.model.scopes import Namespace
from daemon.state.commands import NamespaceUpsert


def quota(name="team", region="global", devices=None, **amounts):
    listed = tuple(QuotaDevice(name=key, count=count) for key, count in (devices or {}).items())
    limit = QuotaLimit(region=region, region_limit=QuotaResources(devices=listed, **amounts))
    return QuotaSpec(name=name, limits=(limit,))


async def put_quota(admin, name="team", **amounts):
    await admin.call(api.QUOTA_PUT, api.QuotaPutRequest(quota=quota(name, **amounts)))


async def attach(admin, name="team", namespace="default"):
    context = admin.server.context
    space = Namespace(name=namespace, quota=name)
    await context.propose(NamespaceUpsert(time_ns=context.clock.now_ns(), namespace=space))


def stored_usage(state, name="team"):
    return state.table("quota_usage").get(name).amounts


def counted_usage(state, name="team"):
    """From the tasks of every allocation. Right for groups without lifecycle hooks."""
    used = Counter()
    for alloc in state.allocs():
        is_wanted = (alloc.desired_status == "run" or alloc.holds_quota) and alloc.client_status in (
            "pending",
            "running",
            "unknown",
        )
        if not is_wanted or state.scopes.namespace(alloc.namespace).quota != name:
            continue
        for task in alloc.allocated_resources.tasks.values():
            used.update(
                cpu=task.cpu_shares,
                cores=len(task.reserved_cores),
                memory=task.memory_mb,
                memory_max=task.memory_max_mb or task.memory_mb,
            )
            for each in task.devices:
                for key in (
                    each.type,
                    f"{each.vendor}/{each.type}",
                    f"{each.vendor}/{each.type}/{each.name}",
                ):
                    used[f"device {key}"] += len(each.device_ids)
    return dict(+used)
