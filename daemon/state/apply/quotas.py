"""Apply: quotas, and the quota of a namespace. Pure."""

from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.scheduling.quota import QuotaSpec, QuotaUsed, StoredQuota, enforced_in
from daemon.model.scopes import Namespace
from daemon.model.security.acl import as_kind
from daemon.state.allocs.holdings import holdings
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands import QuotaDelete, QuotaRegionSet, QuotaUpsert


@applies(QuotaUpsert)
def apply_quota(draft: Draft, command: QuotaUpsert) -> None:
    """Create or replace a quota. A limit below the usage stops nothing."""
    if command.quota.name not in draft.tables.quotas:
        draft.upsert(draft.tables.quota_usage, QuotaUsed(name=command.quota.name))
    _store(draft, command.quota, command.region)


@applies(QuotaRegionSet)
def apply_quota_region(draft: Draft, command: QuotaRegionSet) -> None:
    """Select the limits of another region."""
    for quota in sorted(draft.tables.quotas.values(), key=lambda quota: quota.name):
        if quota.region != command.region:
            _store(draft, quota, command.region)


def _store(draft: Draft, spec: QuotaSpec, region: str) -> None:
    row = as_kind(StoredQuota, spec, region=region, enforced=enforced_in(spec, region))
    draft.upsert(draft.tables.quotas, row)
    draft.changes.quota_room += (spec.name,)


@applies(QuotaDelete)
def apply_quota_delete(draft: Draft, command: QuotaDelete) -> None:
    """Remove a quota that no namespace uses."""
    name = command.name
    if any(space.quota == name for space in draft.tables.namespaces.values()):
        # the caller may have no right to know which one
        draft.changes.result = Conflict(
            f"quota {name!r} is in use by a namespace; `encamp quota status {name}` lists its namespaces, and "
            '`encamp namespace apply -quota "" NAME` detaches it',
            quota=name,
        )
    elif draft.remove(draft.tables.quotas, name):
        draft.remove(draft.tables.quota_usage, name)
    else:
        draft.changes.result = NotFound(f"quota not found: {name!r}; `encamp quota list` lists them")


def put_namespace(draft: Draft, namespace: Namespace) -> None:
    """Store a namespace, unless its quota is missing. If the quota changes, its usage moves to the new one."""
    tables = draft.tables
    if namespace.quota and namespace.quota not in tables.quotas:
        draft.changes.result = InvalidInput(
            f"there is no quota {namespace.quota!r}; create it first, with `encamp quota apply`",
            quota=namespace.quota,
        )
        return
    before = tables.namespaces.get(namespace.name)
    had = before.quota if before is not None else ""
    if had and had != namespace.quota:
        _count_all(draft, namespace.name, -1)
        draft.changes.quota_room += (had,)
    draft.upsert(tables.namespaces, namespace)
    if namespace.quota and had != namespace.quota:
        _count_all(draft, namespace.name, 1)


def _count_all(draft: Draft, namespace: str, sign: int) -> None:
    """Add the namespace's allocations to the quota that it has now, or remove them."""
    if draft.quotas is None or not any(job.namespace == namespace for job in draft.tables.jobs.values()):
        return
    draft.quotas.forget(namespace)
    blocks, allocs = holdings(draft.tables.allocs)
    for block in blocks:
        if block.namespace == namespace:
            draft.quotas.count(namespace, block.allocated_resources, sign * block.count)
    for alloc in allocs:
        if alloc.namespace == namespace and alloc.counts_in_quota:
            draft.quotas.count(namespace, alloc.allocated_resources, sign)
