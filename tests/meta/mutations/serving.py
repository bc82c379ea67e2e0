"""Mistakes about services and their checks."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_RULES = ("tests/unit/node/services/test_checks.py",)
_CHECKS = ("daemon/node/services/checks.py", _RULES)
_RESTART = ("daemon/node/services/check_restart.py", _RULES)
_PROBE = ("daemon/node/services/probe.py", _RULES)
_REGISTRATIONS = ("daemon/node/services/registrations.py", ("tests/unit/node/runner/hooks/test_services.py",))
_FOUND = ("tests/unit/server/endpoints/test_services.py",)
_DRAFT = ("daemon/state/apply/draft.py", _FOUND)
_TABLE = ("daemon/state/service_table.py", _FOUND)
_FEED = ("tests/unit/server/endpoints/test_consul_catalog.py",)
_CATALOG = ("daemon/server/endpoints/consul.py", _FEED)
_API = ("tests/unit/consul/test_consul_api.py",)

_TEXTS: list[tuple[tuple[str, tuple[str, ...]], str, str]] = [
    (_RESTART, "now_ns - self.began_ns < rule.grace_ns", "False"),
    (_RESTART, "self.failures, self.began_ns = 0, now_ns", "self.failures = 0"),
    (_CHECKS, " and state.streak >= needed", ""),
    (_CHECKS, "if all(times) else 0", "if any(times) else 0"),
    (_RESTART, " and rule.ignore_warnings", ""),
    (_CHECKS, "(state.good_since_ns or now_ns)", "now_ns"),
    (_CATALOG, 'each.strip("/") + "/" for', 'each.strip("/") for'),
    (_CATALOG, " if not each.nomad_only", ""),
    (_CATALOG, "key[0] in request.namespaces and ", ""),
    (("daemon/state/service_table.py", _FEED), "            self._index.pop(key, None)\n", ""),
    (("daemon/consul/shapes.py", _API), "if instance.status == Health.UNCHECKED:", "if False:"),
    (("daemon/consul/app.py", _API), "if index >= self", "if index > self"),
    (_PROBE, "0 < code < 400", "0 < code < 300"),
    (_REGISTRATIONS, "if is_canary and service.canary_tags", "if service.canary_tags"),
    (_REGISTRATIONS, "if duplicates else", "if False else"),
    (_DRAFT, "if after.client_terminal and after.id in self.tables.services.rows:", "if False:"),
    (_TABLE, "changed |= {each.key for each in before.values()}", "pass"),
]

MUTATIONS = [Mutation(file, before, after, tests) for (file, tests), before, after in _TEXTS]
