"""Mistakes in quotas, and in what preemption tells another namespace."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_STATE = ("tests/unit/state/apply/test_quotas.py",)
_SERVER = ("tests/unit/server/endpoints/test_quotas.py",)
_CLUSTER = ("tests/unit/server/cluster/test_quotas.py",)

MUTATIONS = [
    Mutation("daemon/state/apply/plan_quota.py", "budget.fitting(charge, count)", "count", _CLUSTER),
    Mutation("daemon/model/budget.py", " or alloc.id in self._stopped", "", _STATE),
    Mutation(
        "daemon/evaluation/service.py",
        "self.blocked.unblock_all()",
        "[]",
        _SERVER,
    ),
    Mutation("daemon/state/apply/plan.py", " and before.namespace == run.command.namespace", "", _SERVER),
]
