"""Mistakes in the terminal UI and in contexts."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_FEATURES = ("tests/unit/tui/test_features.py",)

MUTATIONS = [
    Mutation(
        "daemon/cli/settings.py", "(self.address or not os", "(not os", ("tests/unit/cli/test_contexts.py",)
    ),
    Mutation("tui/listings.py", "value if key in self._revealed else HIDDEN", "value", _FEATURES),
    Mutation("tui/changes.py", " and await app.push_screen_wait(Confirm(prepared[0]))", "", _FEATURES),
    Mutation(
        "daemon/server/views/capacity.py",
        ' and rights.has("read-job", alloc.namespace)',
        "",
        ("tests/unit/tui/test_live.py",),
    ),
]
