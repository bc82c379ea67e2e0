"""Apply: settings of the scheduler, namespaces, node pools. Pure."""

from typing import Any

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.enums import JobStatus
from daemon.model.errors import Conflict, EncampError, InvalidInput
from daemon.model.monitoring.usage import DAY_S, HISTORY_S
from daemon.model.scheduling.scheduler_config import ALGORITHMS, QUARANTINE_MODES, QuarantineConfig
from daemon.model.scopes import BUILT_IN_POOLS, DEFAULT, DeletedNamespace
from daemon.model.security.vault import authority_name
from daemon.state import since
from daemon.state.apply.acl import detach_policies
from daemon.state.apply.alerts import end_silences
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.env import forget_waiting_env
from daemon.state.apply.ingress import forget_certificates
from daemon.state.apply.jobs import is_on_nodes, purge_with_evaluations
from daemon.state.apply.nodes import lock_out
from daemon.state.apply.quotas import put_namespace
from daemon.state.commands import (
    NamespaceDelete,
    NamespaceUpsert,
    NodePoolDelete,
    NodePoolUpsert,
    SchedulerConfigSet,
)
from daemon.state.scopes import Scopes

#: longer than any chart reaches back.
_DELETION_KEPT_NS = (HISTORY_S + DAY_S) * NS_PER_S


@applies(SchedulerConfigSet)
def apply_scheduler_config(draft: Draft, command: SchedulerConfigSet) -> None:
    """Replace the settings; with `check_index`, only if they have not changed since."""
    stored = draft.tables.scheduler_config
    refused = (
        _bad_algorithm(command.config.scheduler_algorithm)
        or _bad_quarantine(command.config.quarantine)
        or _bad_share(command.config.mass_loss_share_percent)
    )
    if refused is None and command.check_index is not None and command.check_index != stored.modify_index:
        refused = Conflict(
            f"the scheduler's settings are at index {stored.modify_index}, not {command.check_index}: "
            "they were changed meanwhile; read them again",
            modify_index=stored.modify_index,
        )
    if refused is not None:
        draft.changes.result = refused
        return
    config = replace(
        command.config, create_index=stored.create_index or draft.index, modify_index=draft.index
    )
    draft.set_scheduler_config(config)


@applies(NamespaceUpsert)
def apply_namespace(draft: Draft, command: NamespaceUpsert) -> None:
    """Create or change a namespace."""
    put_namespace(draft, command.namespace)


@applies(NamespaceDelete)
def apply_namespace_delete(draft: Draft, command: NamespaceDelete) -> None:
    """Remove a namespace with its ended jobs, if nothing else is in it. The next one of that name would inherit it."""
    name, tables = command.name, draft.tables
    if name == DEFAULT:
        # programs match on these words, and on "non-terminal jobs"
        draft.changes.result = InvalidInput(
            "can not delete default namespace: it always exists", namespace=name, reason="default_namespace"
        )
        return
    jobs = [job for job in tables.jobs.values() if job.namespace == name]
    ended = sorted((job for job in jobs if job.status == JobStatus.DEAD), key=lambda job: job.id)
    takes_ended = tables.feature_level >= since.DELETED_ENDED_JOBS
    stopping = [job.id for job in ended if takes_ended and is_on_nodes(draft, job)]
    contents = {
        "non-terminal jobs": [job.id for job in jobs if job.status != JobStatus.DEAD],
        "ended jobs": [] if takes_ended else [job.id for job in ended],
        "allocations of jobs": stopping if jobs else tables.allocs.job_ids_in(name),
        "variables": [each.path for each in tables.variables.values() if each.namespace == name],
        "volumes": [each.name for each in tables.volumes.values() if each.namespace == name],
        "CSI volumes": [each.id for each in tables.csi_volumes.values() if each.namespace == name],
    }
    if left := [
        f"{what} ({len(names)}, such as {min(names)!r})" for what, names in contents.items() if names
    ]:
        draft.changes.result = Conflict(
            f"namespace {name!r} is in use: it has {', '.join(left)}; remove them first with `encamp job stop "
            "-purge`, `encamp var purge` and `encamp volume delete`",
            namespace=name,
            reason="namespace_has_allocs" if contents["allocations of jobs"] else "",
        )
    elif draft.remove(draft.tables.namespaces, name):
        for job in ended:
            purge_with_evaluations(draft, job, keeps_history=True)
        _forget_contents(draft, name)
        if tables.feature_level >= since.DELETED_LEFTOVERS:
            detach_policies(draft, name)
            forget_certificates(draft, name)
            end_silences(draft, name)
            _record_deletion(draft, name)
    else:
        draft.drop(name, "there is no such namespace")


def _forget_contents(draft: Draft, name: str) -> None:
    """Remove the rows of a deleted namespace: whoever gets its name next must not inherit them."""
    tables = draft.tables

    def is_in_namespace(row: Any) -> bool:
        return bool(row.namespace == name)

    draft.remove_where(tables.vault_grants, is_in_namespace)
    draft.remove_where(tables.authorities, lambda row: row.name.startswith(authority_name(name, "")))
    draft.remove_where(tables.intentions, lambda row: name in (row.namespace, row.source_namespace))
    draft.remove_where(tables.registry_logins, is_in_namespace)
    draft.remove_where(tables.uploads, is_in_namespace)
    forget_waiting_env(draft, name)
    draft.remove_where(tables.failures, is_in_namespace)
    draft.remove_where(tables.job_logs, is_in_namespace)
    draft.remove_where(tables.bindings, is_in_namespace)
    draft.remove_where(tables.release_histories, is_in_namespace)
    draft.remove_where(tables.full_purges, is_in_namespace)
    draft.remove_where(tables.rollouts, is_in_namespace)


def _record_deletion(draft: Draft, name: str) -> None:
    rows = draft.tables.deleted_namespaces
    draft.remove_where(rows, lambda row: row.day_ns < draft.day_ns - _DELETION_KEPT_NS)
    draft.put(rows, DeletedNamespace(name=name, day_ns=draft.day_ns))


@applies(NodePoolUpsert)
def apply_node_pool(draft: Draft, command: NodePoolUpsert) -> None:
    """Create or change a pool."""
    pool = command.pool
    own = pool.scheduler_configuration
    refused = _bad_algorithm(own.scheduler_algorithm) if own and own.scheduler_algorithm else None
    if refused is not None:
        draft.changes.result = refused
        return
    draft.upsert(draft.tables.node_pools, pool)
    for node in Scopes(draft.tables).without_key(pool.name) if pool.require_join_key else ():
        lock_out(draft, node, "Node lacks the join key that its pool requires")


@applies(NodePoolDelete)
def apply_node_pool_delete(draft: Draft, command: NodePoolDelete) -> None:
    """Remove a pool that no node is in and no live job asks for."""
    name = command.name
    if name in BUILT_IN_POOLS:
        draft.changes.result = InvalidInput(
            f"the node pool {name!r} is built in, and cannot be deleted", node_pool=name
        )
        return
    # the caller may be unable to read the nodes, jobs and namespaces, so none is named
    tables = draft.tables
    uses = {
        ("pool_has_nodes", f"nodes are in it (`encamp node pool nodes {name}`)"): (
            each.node_pool for each in tables.nodes.values()
        ),
        ("pool_has_jobs", f"jobs ask for it (`encamp node pool jobs -namespace '*' {name}`)"): (
            job.node_pool for job in tables.jobs.values() if not job.stop
        ),
        ("", "it is the default pool of a namespace"): (
            each.default_pool for each in tables.namespaces.values()
        ),
    }
    if found := dict(use for use, pools in uses.items() if name in pools):
        message = f"node pool {name!r} is in use: {'; '.join(found.values())}"
        draft.changes.result = Conflict(message, node_pool=name, reason=next(iter(found)))
    elif not draft.remove(draft.tables.node_pools, name):
        draft.drop(name, "there is no such node pool")


def _bad_algorithm(algorithm: str) -> EncampError | None:
    if algorithm in ALGORITHMS:
        return None
    known = " or ".join(ALGORITHMS)
    return InvalidInput(f"the scheduler's algorithm is {known}, not {algorithm!r}")


def _bad_quarantine(config: QuarantineConfig) -> EncampError | None:
    if config.mode not in QUARANTINE_MODES:
        return InvalidInput(f"quarantine is {', '.join(QUARANTINE_MODES)}; not {config.mode!r}")
    if config.jobs < 1:
        return InvalidInput(f"quarantine after failures of at least 1 job, not {config.jobs}")
    if not 0 <= config.share_percent <= 100:
        return InvalidInput(f"the share of quarantined nodes is 0 to 100 percent, not {config.share_percent}")
    if config.half_life_ns <= 0:
        return InvalidInput(f"the half-life of failures is more than 0, not {config.half_life_ns} ns")
    return None


def _bad_share(percent: int) -> EncampError | None:
    if 0 <= percent <= 100:
        return None
    return InvalidInput(f"the share of nodes in a mass loss is 0 to 100 percent, not {percent}")
