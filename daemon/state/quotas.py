"""The usage of quotas: counted while entries are applied, and read. Pure.

Theory: the usage is a table of the state, so a snapshot contains it and nothing is counted again at a start. A block
of allocations is counted once, with its size. An entry's changes are summed up, and written at its end.
"""

from daemon.model.resources import AllocatedResources
from daemon.model.scheduling.budget import Budget, QuotaView
from daemon.model.scheduling.quota import Amounts, QuotaUsed, StoredQuota, charge_of
from daemon.state import since
from daemon.state.apply.plain_draft import PlainDraft
from daemon.state.tables import Tables


def _quota_of(tables: Tables, namespace: str) -> StoredQuota | None:
    space = tables.namespaces.get(namespace)
    return tables.quotas.get(space.quota) if space is not None and space.quota else None


def _stored_usage(tables: Tables, name: str) -> QuotaUsed:
    return tables.quota_usage.get(name) or QuotaUsed(name=name)


def counts_stops(tables: Tables) -> bool:
    """Whether an allocation that is stopped now counts until it has ended. Older servers free it at once."""
    return tables.feature_level >= since.QUOTA_OF_STOPS


def quota_view(tables: Tables, namespace: str) -> QuotaView | None:
    """The limits and the usage of a namespace's quota; None when nothing limits the namespace."""
    quota = _quota_of(tables, namespace)
    if quota is None or not quota.enforced:
        return None
    used = _stored_usage(tables, quota.name).amounts
    return QuotaView(name=quota.name, limits=quota.enforced, used=used, counts_stops=counts_stops(tables))


class QuotaLedger:
    """The usage of quotas during one entry."""

    __slots__ = ("_accounts", "_last", "_tables", "_used")

    def __init__(self, tables: Tables) -> None:
        self._tables = tables
        #: by quota, for those that the entry has touched.
        self._used: dict[str, Amounts] = {}
        #: namespace -> its quota and that usage, because one entry has many plans or allocations.
        self._accounts: dict[str, tuple[StoredQuota, Amounts] | None] = {}
        self._last: tuple[object, Amounts] = (None, {})

    def _account(self, namespace: str) -> tuple[StoredQuota, Amounts] | None:
        if namespace in self._accounts:
            return self._accounts[namespace]
        quota, account = _quota_of(self._tables, namespace), None
        if quota is not None:
            stored = _stored_usage(self._tables, quota.name).amounts
            account = quota, self._used.setdefault(quota.name, dict(stored))
        self._accounts[namespace] = account
        return account

    def forget(self, namespace: str) -> None:
        """The namespace has got another quota."""
        self._accounts.pop(namespace, None)

    def charge(self, resources: AllocatedResources) -> Amounts:
        """What one allocation counts. A placement is checked and then counted, so the last result is kept."""
        if resources is not self._last[0]:
            self._last = resources, charge_of(resources)
        return self._last[1]

    def budget(self, namespace: str) -> Budget | None:
        """For a plan of the namespace; None when nothing limits it."""
        account = self._account(namespace)
        if account is None or not account[0].enforced:
            return None
        return Budget(
            QuotaView(
                name=account[0].name,
                limits=account[0].enforced,
                used=account[1],
                counts_stops=counts_stops(self._tables),
            )
        )

    def count(self, namespace: str, resources: AllocatedResources, count: int) -> None:
        """Add allocations to the usage of their namespace's quota; a negative count removes them."""
        account = self._account(namespace)
        if account is not None:
            used = account[1]
            for dimension, amount in self.charge(resources).items():
                used[dimension] = used.get(dimension, 0) + amount * count

    def write(self, draft: PlainDraft) -> None:
        """Store the usage that has changed, and report where it has fallen."""
        for name, used in self._used.items():
            before = _stored_usage(self._tables, name)
            amounts = {dimension: amount for dimension, amount in sorted(used.items()) if amount}
            if amounts == before.amounts:
                continue
            row = QuotaUsed(
                name=name, amounts=amounts, create_index=before.create_index, modify_index=draft.index
            )
            draft.put(self._tables.quota_usage, row)
            if any(used[dimension] < amount for dimension, amount in before.amounts.items()):
                draft.changes.quota_room += (name,)
