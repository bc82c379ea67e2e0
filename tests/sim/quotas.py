"""Quotas in a cluster: a scenario in which an operator keeps changing one, and the rules that it must keep."""

from collections import Counter

from daemon.api import catalog as api
from daemon.model.enums import EvalStatus
from daemon.model.scopes import Namespace
from daemon.state.commands import NamespaceUpsert
from tests.sim.jobs import make_job
from tests.sim.sizes import size_of
from tests.support.quotakit import quota, stored_usage

_REFUSED, _WAITED = "apply kept a plan within a quota", "an evaluation waited for a quota"


def quotas(cluster):
    """Users compete for a quota that is attached while work runs, lowered, raised, exchanged and detached."""
    world, users, random = cluster.world, cluster.users, cluster.world.stream("quotas")

    def limit(name, cpu):
        users.submit(api.QuotaPutRequest(quota=quota(name, cpu=cpu, memory_mb=cpu + 300)), api.QUOTA_PUT)

    def attach(name):
        known = cluster.leader is not None and cluster.leader.state.table("quotas")
        if known and (not name or name in known):
            users.submit(
                api.NamespacePutRequest(spec=Namespace(name="default", quota=name)), api.NAMESPACE_PUT
            )
        else:
            world.later(1.0, attach, name)

    for turn in range(int(cluster.plan.virtual_s) // 4):
        for name in ("one", "two"):
            world.at(3.0 + 4.0 * turn, limit, name, random.randrange(1000, 9000))
        # both are planned while the limit changes
        for id_ in ("wide-0", "wide-1"):
            job = make_job(random, id_, f"{id_} {turn}")
            world.at(
                3.0 - random.uniform(0, 0.05) + 4.0 * turn, users.submit, api.JobRegisterRequest(job=job)
            )
    for at, name in ((0.1, "one"), (0.45, "two"), (0.6, ""), (0.7, "one")):
        world.at(at * cluster.plan.virtual_s, attach, name)
    return (_REFUSED, _WAITED)


class QuotaRules:
    """Looks at each entry once."""

    def __init__(self, world):
        self.world = world
        #: quota -> its usage after the last entry.
        self.used = {}

    def check(self, state, command, changes):
        """The stored usage is the counted one, and nothing but attaching a namespace raises it above a limit."""
        if not {"allocs", "settings", "quota_usage"} & set(changes.tables):
            return
        if any(reason.startswith("quota ") for reason in changes.dropped.values()):
            self.world.saw(_REFUSED)
        for spec in state.table("quotas").values():
            before, used = self.used.get(spec.name, {}), counted_usage(state, spec.name)
            self.used[spec.name] = used
            if used != stored_usage(state, spec.name):
                stored = stored_usage(state, spec.name)
                self.world.violated(
                    f"entry {changes.index}: quota {spec.name} counts {stored}, and {used} is in use"
                )
            most = spec.limits[0].region_limit
            for dimension, limit in (("cpu", most.cpu), ("memory", most.memory_mb)):
                # a replacement counts beside the allocation that stops for it
                growth = used.get(dimension, 0) - before.get(dimension, 0) - _replaced(changes, dimension)
                is_over = used.get(dimension, 0) > limit + _replaced(changes, dimension) and growth > 0
                if is_over and not isinstance(command, NamespaceUpsert):
                    self.world.violated(f"entry {changes.index}: quota {spec.name} is exceeded: {used}")
        if any(after is not None and after.quota_limit_reached for _, after in changes.evals):
            self.world.saw(_WAITED)


def counted_usage(state, quota_name):
    used = Counter()
    for alloc in state.allocs():
        is_wanted = alloc.desired_status == "run" or alloc.holds_quota
        has_ended = alloc.client_status not in ("pending", "running", "unknown")
        if is_wanted and not has_ended and state.scopes.namespace(alloc.namespace).quota == quota_name:
            used.update(size_of(alloc))
    return dict(used)


def _replaced(changes, dimension):
    stopped = (new for old, new in changes.allocs if old and new and new.next_allocation and not old.terminal)
    return sum(size_of(alloc)[dimension] for alloc in stopped)


def waiting_in_vain(state):
    """For a cluster at rest: evaluations that wait for a quota that has room for one more of their allocations."""
    found = []
    for each in state.evals():
        if each.status != EvalStatus.BLOCKED or not each.waits_only_for_quota:
            continue
        name, job = state.scopes.namespace(each.namespace).quota, state.job(each.namespace, each.job_id)
        if name != each.quota_limit_reached:
            found.append(f"{each.job_id} waits for quota {each.quota_limit_reached}, which is not its quota")
        elif job is not None and job.job_modify_index == each.job_modify_index:
            most, used = state.table("quotas").get(name).limits[0].region_limit, counted_usage(state, name)
            # a replacement may be of an older version
            asks = [old.task_groups[0].tasks[0].resources for old in state.job_versions(*job.key)]
            if all(
                used.get("cpu", 0) + ask.cpu <= most.cpu
                and used.get("memory", 0) + ask.memory_mb <= most.memory_mb
                for ask in asks
            ):
                found.append(f"{job.id} waits for quota {name}, which has room")
    return found
