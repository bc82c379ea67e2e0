"""Mistakes in who may call what."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_TABLE = ("tests/unit/api/test_access.py",)
_TEAMS = ("tests/unit/server/auth/test_authorize.py",)
_HOPS = ("tests/unit/server/routing/test_caller.py",)

MUTATIONS = [
    Mutation("daemon/api/access.py", "if peer.role not in _TRUSTED:", "if False:", _TABLE),
    Mutation("daemon/api/access.py", "if caller is not peer:", "if False:", _TABLE),
    Mutation("daemon/api/access.py", "if node_id != caller.node_id:", "if False:", _TABLE),
    Mutation("daemon/server/auth/authorize.py", "isinstance(needs, Filtered) and (", "(", _TEAMS),
    Mutation("daemon/server/auth/authorize.py", "named, call.rights.has_any)", "named)", _TEAMS),
    Mutation(
        "daemon/server/auth/authorize.py",
        "namespace_of(target.namespace)",
        "namespace_of(request.namespace)",
        _TEAMS,
    ),
    Mutation("daemon/server/queries.py", "return call.may_see if", "return bool if", _TEAMS),
    Mutation(
        "daemon/server/routing/to_leader.py",
        "body = encode(call.on_behalf(request))",
        "body = encode(request)",
        _HOPS,
    ),
]
