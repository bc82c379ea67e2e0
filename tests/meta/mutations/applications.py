"""Mistakes about Compose files, `apply`, colocation, and jobs in several regions."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_COMPOSE = ("tests/unit/compose/test_convert.py",)
_COLOCATION = ("tests/unit/server/test_colocation.py",)
_ROLLOUTS = ("tests/unit/server/multiregion/test_rollouts.py",)
_PRUNE = ("tests/unit/cli/apply/test_prune.py",)

MUTATIONS = [
    Mutation("daemon/cli/apply/resources.py", "if self.region == home else", "if False else", _PRUNE),
    Mutation("daemon/cli/apply/prune.py", "folder.unread() if missing else []", "[]", _PRUNE),
    Mutation("daemon/cli/apply/others.py", "* (key in keys)", "* 0", _PRUNE),
    Mutation("daemon/cli/commands/apply.py", "() if code else run.to_remove", "run.to_remove", _PRUNE),
    Mutation(
        "daemon/compose/files.py", "Path(os.path.realpath(path))", "Path(os.path.abspath(path))", _COMPOSE
    ),
    Mutation("daemon/compose/network.py", '"loopback": is_loopback or None', '"loopback": None', _COMPOSE),
    Mutation("daemon/scheduler/colocation.py", "suitable &= ranker_of", "_ = ranker_of", _COLOCATION),
    Mutation(
        "daemon/server/multiregion/rules.py", "len(busy) < strategy", "len(busy) <= strategy", _ROLLOUTS
    ),
    Mutation("daemon/server/multiregion/rules.py", '"fail_all": rest', '"fail_all": before', _ROLLOUTS),
]
