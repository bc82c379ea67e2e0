"""Mistakes in the limits of namespaces and node pools."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_LIMITS = ("tests/unit/jobspec/test_limits.py",)
_SERVER = ("tests/unit/server/endpoints/test_namespaces.py",)
_KEYS = ("tests/unit/server/auth/test_pool_keys.py",)

MUTATIONS = [
    Mutation("daemon/model/scopes.py", "    if pool == ALL:", "    if False:", _LIMITS),
    Mutation("daemon/state/apply/jobs.py", " or _deleted_place(draft, command.job)", "", _SERVER),
    Mutation(
        "daemon/server/auth/node_secret.py", "state.scopes.node_refusal(node.id, node.node_pool)", '""', _KEYS
    ),
]
