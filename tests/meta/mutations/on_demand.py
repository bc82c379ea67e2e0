"""Mistakes in what is loaded, connected or started only when it is needed."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_DEALER = ("daemon/rpc/transport/ipc_dealer.py", ("tests/unit/rpc/transport/test_ipc_dealer.py",))
_KEEPER = (
    "plugins/supervisor/keeper.py",
    ("tests/unit/plugins/supervisor/test_tasks.py::test_a_supervisor_runs_only_while_it_has_tasks",),
)

_TEXTS: list[tuple[tuple[str, tuple[str, ...]], str, str]] = [
    (_DEALER, "if len(body) < 256:", "if len(body) <= 256:"),
    (_DEALER, "self._unsent.appendleft(message)\n                self._read()", "self._unsent.appendleft(message)"),
    (_KEEPER, 'if page["tasks"] or self._used_s != asked_s:', "if self._used_s != asked_s:"),
]  # fmt: skip

MUTATIONS = [Mutation(file, before, after, tests) for (file, tests), before, after in _TEXTS]
