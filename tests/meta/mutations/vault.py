"""Mistakes about secrets of Vault, grants and certificates."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_SERVER = ("tests/unit/server/vault/test_vault.py",)
_CORE = ("tests/unit/node/vault/test_core.py",)

MUTATIONS = [
    Mutation("daemon/model/vault.py", "rest[:2] == [namespace, job_id]", "job_id in rest", _SERVER),
    Mutation(
        "daemon/model/vault.py",
        'f"{path}/".startswith(f"{each.path}/")',
        "path.startswith(each.path)",
        _SERVER,
    ),
    Mutation("daemon/model/vault.py", ' and each.job in ("", job_id)', "", _SERVER),
    Mutation("daemon/model/vault.py", "name.endswith(granted[1:])", "name.endswith(granted[2:])", _SERVER),
    Mutation("daemon/node/vault/core.py", "or entry.fetched.lease.id or", "or", _CORE),
    Mutation("daemon/node/vault/core.py", "if duration_s < _SHORT * token.duration_s:", "if False:", _CORE),
    Mutation(
        "daemon/node/vault/core.py", "if not failure.is_outage and entry.ends_s == inf:", "if True:", _CORE
    ),
    Mutation(
        "daemon/node/vault/client.py",
        '(tls is not None and urlsplit(url).scheme != "https")',
        "False",
        ("tests/unit/node/vault/test_client.py",),
    ),
]
