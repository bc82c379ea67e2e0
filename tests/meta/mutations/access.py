"""Mistakes in who may call what."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_TABLE = ("tests/unit/api/test_access.py",)
_RIGHTS = ("tests/unit/api/test_rights.py",)
_WALK = ("tests/unit/server/auth/test_every_operation.py", "-k", "leader")
_WALLS = ("tests/unit/server/auth/test_walls.py",)
_TOKENS = ("tests/unit/server/auth/test_acl.py",)
_HOPS = ("tests/unit/server/routing/test_caller.py",)
_HTTP = ("tests/unit/server/auth/test_http_access.py",)
_GUARD = ("tests/unit/http/test_guard.py",)
_AUTHORIZE, _ACL = "daemon/server/auth/authorize.py", "daemon/server/auth/acl.py"

# fmt: off
MUTATIONS = [
    Mutation("daemon/rpc/dispatch.py", "if call.caller.entry is not Entry.BASIC:", "if False:", _HTTP),
    Mutation("daemon/api/access.py", "Role.HTTP, Role.NODE)", "Role.HTTP, Role.NODE, Role.READER)", _HTTP),
    Mutation(_ACL, "if call.caller.is_unencrypted and", "if False and", _GUARD),
    Mutation(_ACL, "if is_local and next(", "if next(", _GUARD),
    Mutation("daemon/api/access.py", "if peer.role not in _TRUSTED:", "if False:", _TABLE),
    Mutation("daemon/api/access.py", "if caller is not peer:", "if False:", _TABLE),
    Mutation("daemon/api/access.py", "if node_id != caller.node_id:", "if False:", _TABLE),
    Mutation("daemon/api/rights.py", "    if denying:", "    if False:", _RIGHTS),
    Mutation("daemon/api/rights.py", 'p.count("*") - len(p)', "len(p)", _RIGHTS),
    Mutation(_AUTHORIZE, 'isinstance(needs, Filtered) and namespace == "*"', 'namespace == "*"', _WALLS),
    Mutation(_AUTHORIZE, "named, call.rights.has_any)", "named)", _WALK),
    Mutation(_AUTHORIZE, "namespace_of(target.namespace)", "namespace_of(request.namespace)", _WALK),
    Mutation(_ACL, "if token.is_expired(self._context.clock.wall_ns()):", "if False:", _WALK),
    Mutation(_ACL, "if call.rights is not before:", "if False:", _TOKENS),
    Mutation("daemon/server/auth/workload_tokens.py", " or alloc.client_terminal", "", _TOKENS),
    Mutation("daemon/server/routing/to_node.py", ', token="")', ")", _WALK),
    Mutation("daemon/server/queries.py", "return call.may_see if", "return bool if", _WALLS),
    Mutation("daemon/server/routing/to_leader.py",
             "body = encode(call.on_behalf(request))", "body = encode(request)", _HOPS),
]
