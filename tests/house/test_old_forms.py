"""Only the replay of the log and the conversions know old levels and old forms; see docs/decisions/old-data.md."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.model.levels import OLDEST_LEVEL
from tests.support.syntax import imported_names

ROOT = Path(__file__).resolve().parents[2]
TREES = {
    path.relative_to(ROOT).as_posix(): ast.parse(path.read_text())
    for package in ("daemon", "plugins", "tui", "encamp")
    for path in (ROOT / package).rglob("*.py")
}
REPLAY_AND_CONVERSIONS = ("daemon/state/", "daemon/model/older/", "daemon/node/migrate.py")
OTHER_READERS = {
    "daemon/model/alloc.py": "the replay reads the reason of a stop through this struct",
    "daemon/model/node.py": "the replay reads the kind of an event through this struct",
    "daemon/jobspec/cron.py": "jobs are launched at level 6 too, before the conversion",
    "daemon/health/conditions.py": "an allocation has no condition until its node reports one",
    "daemon/cli/token_descendants.py": "nothing can convert the id of a deleted token",
    "daemon/rpc/frames.py": "a command says that a server is too old",
}
#: the levels of the replay, and the default of commands that every level has.
WITH_OLD_LEVELS = {"daemon/state/since.py", "daemon/state/commands/base.py"}


def importers(module: str) -> set[str]:
    """The files besides the replay and the conversions that import a module, or anything from it."""
    return {
        name
        for name, tree in TREES.items()
        if not name.startswith(REPLAY_AND_CONVERSIONS)
        and any(f"{imported}.".startswith(f"{module}.") for imported in imported_names(tree).values())
    }


def levels_in(node: ast.AST) -> Iterator[ast.AST]:
    """The parts of a statement or an expression that stand for feature levels."""
    match node:
        case ast.Compare(left=left, comparators=others):
            if any(ast.unparse(side).endswith(("feature_level", "common_level")) for side in (left, *others)):
                yield from (left, *others)
        case ast.Assign(targets=[*_, ast.Name(id=name)]) if name.endswith("SINCE"):
            yield from ast.walk(node.value)
        case ast.AnnAssign(target=ast.Name(id="since" | "newer")) if "ClassVar" in ast.unparse(
            node.annotation
        ):
            yield from ast.walk(node)
        case ast.Call(keywords=keywords) if "Resource" in ast.unparse(node.func):
            yield from (keyword.value for keyword in keywords if keyword.arg == "since")


def old_levels(tree: ast.AST) -> list[int]:
    """The lines with a level that every supported agent has."""
    levels = (
        level for node in ast.walk(tree) for level in levels_in(node) if isinstance(level, ast.Constant)
    )
    return [level.lineno for level in levels if isinstance(level.value, int) and level.value <= OLDEST_LEVEL]


def test_old_forms_have_no_other_readers() -> None:
    assert importers("daemon.model.older") == OTHER_READERS.keys(), "convert it in daemon/state/migrate.py"


def test_only_the_replay_knows_old_levels() -> None:
    assert not importers("daemon.state.since")
    found = {name: lines for name, tree in TREES.items() if (lines := old_levels(tree))}
    assert found.keys() <= WITH_OLD_LEVELS, (
        f"every agent has level {OLDEST_LEVEL}; delete these gates: {found}"
    )


@pytest.mark.parametrize(
    "gate",
    [
        "state.feature_level >= LEVEL",
        "ROUTES_SINCE = LEVEL",
        "since: ClassVar[int] = LEVEL",
        "newer: ClassVar[dict[str, int]] = dict.fromkeys(('a', 'b'), LEVEL)",
        "PlainResource(since=LEVEL)",
    ],
)
def test_each_form_of_a_gate_is_seen(gate: str) -> None:
    assert old_levels(ast.parse(gate.replace("LEVEL", str(OLDEST_LEVEL)))) == [1]
    assert old_levels(ast.parse(gate.replace("LEVEL", str(OLDEST_LEVEL + 1)))) == []
