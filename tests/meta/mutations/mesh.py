"""Mistakes in the service mesh."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_PROXY = ("tests/unit/proxy/test_connections.py",)
_SERVER = ("tests/unit/server/endpoints/test_connect.py",)

MUTATIONS = [
    Mutation("daemon/proxy/connections.py", "(sock)) != destination:", "(sock)) is None:", _PROXY),
    Mutation("daemon/proxy/connections.py", "not self._routes.allows(source, destination)", "False", _PROXY),
    Mutation(
        "daemon/proxy/routes.py", "parts(destination)[0] not in self._table.intentions", "False", _PROXY
    ),
    Mutation("daemon/model/intention.py", "parts(source)[0] == parts(destination)[0]", "True", _SERVER),
    Mutation("daemon/server/endpoints/connect.py", "request.service not in names", "False", _SERVER),
    Mutation(
        "daemon/state/apply/settings.py", "        forget_intentions(draft, name)", "        pass", _SERVER
    ),
]
