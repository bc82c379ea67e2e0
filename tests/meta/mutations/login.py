"""Mistakes in logins and in the audit log."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_LOGIN = ("tests/unit/server/login/test_login.py",)
_AUDIT = ("tests/unit/server/audit/test_auditor.py",)

MUTATIONS = [
    Mutation(
        "daemon/server/login/verify.py",
        '"verify_aud": bool(config.bound_audiences)',
        '"verify_aud": False',
        _LOGIN,
    ),
    Mutation("daemon/server/login/bindings.py", "rule.auth_method == method.name and ", "", _LOGIN),
    Mutation(
        "daemon/server/login/oidc.py",
        "request.redirect_uri, request.client_nonce]",
        "request.redirect_uri]",
        _LOGIN,
    ),
    Mutation("daemon/server/audit/auditor.py", "if is_wrapper or _is_passed_on(call):", "if False:", _AUDIT),
    Mutation(
        "daemon/server/audit/auditor.py", '"node" and call.caller.is_forwarded', '"node" and False', _AUDIT
    ),
]
