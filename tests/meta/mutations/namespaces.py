"""Mistakes in the limits of namespaces and node pools."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_LIMITS = ("tests/unit/jobspec/test_limits.py",)
_SERVER = ("tests/unit/server/endpoints/test_namespaces.py",)
_KEYS = ("tests/unit/server/auth/test_pool_keys.py",)
_TEAMS = ("tests/unit/server/endpoints/test_restricted.py",)
_EXPANDED = ("tests/unit/node/runner/hooks/test_expanded_services.py",)
_WAITS = ("tests/unit/server/auth/test_after_the_wait.py",)

MUTATIONS = [
    Mutation("daemon/model/scopes.py", "    if pool == ALL:", "    if False:", _LIMITS),
    Mutation("daemon/state/apply/jobs.py", " or _deleted_place(draft, command.job)", "", _SERVER),
    Mutation(
        "daemon/server/auth/node_secret.py", "state.scopes.node_refusal(node.id, node.node_pool)", '""', _KEYS
    ),
    Mutation(
        "daemon/scheduler/preempt/preempt.py", "if job is None or not job.restricted:", "if True:", _TEAMS
    ),
    Mutation("daemon/server/places.py", "is_stored and job.restricted is None", "is_stored", _TEAMS),
    Mutation("daemon/node/services/registrations.py", "keeps_port=True", "keeps_port=False", _EXPANDED),
    Mutation("daemon/node/services/expanded.py", "Report(is_expanded=True)", "Report()", _EXPANDED),
    Mutation("daemon/rpc/dispatch.py", "if call.rights is rights:", "if True:", _WAITS),
    Mutation(
        "daemon/server/auth/acl.py", "if self._context.state.index != call.judged_at:", "if False:", _WAITS
    ),
]
