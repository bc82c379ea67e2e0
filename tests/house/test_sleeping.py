"""Tests wait for a condition: a pause of fixed length is too long on a fast machine and too short on a busy one."""

import ast

import pytest

from tests import ROOT
from tests.support.syntax import full_name, imported_names

#: the longest pause between two looks at a condition.
POLL_S = 0.1
#: where `asyncio.sleep` takes no real time, except in tests with the marker `real_time`.
VIRTUAL = ("tests/sim/", "tests/unit/server/", "tests/unit/tui/", "tests/support/database_site.py")
#: benchmarks measure during a given time.
BENCHMARKS = "tests/meta/bench/"
#: a line that sleeps all the same says why no condition would do.
EXCUSE = "# sleep: "


def in_real_time(tree: ast.Module) -> list[ast.AST]:
    """The module, if all its tests have the marker `real_time`; otherwise those tests."""
    marked = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "pytestmark":
            marked += [tree] * ("mark.real_time" in ast.unparse(node.value))
        elif any("mark.real_time" in ast.unparse(each) for each in getattr(node, "decorator_list", ())):
            marked.append(node)
    return marked


def is_short(call: ast.Call) -> bool:
    """Only a literal counts: a name or an expression could have any value."""
    return bool(call.args) and isinstance(call.args[0], ast.Constant) and call.args[0].value <= POLL_S


def sleeps(text: str, *, is_virtual: bool) -> list[int]:
    """The lines that sleep in real time without an excuse, on that line or the one above."""
    tree, lines = ast.parse(text), ["", *text.splitlines()]
    names = imported_names(tree)
    real = {node for part in (in_real_time(tree) if is_virtual else [tree]) for node in ast.walk(part)}
    return sorted(
        node.lineno
        for node in ast.walk(tree)
        if isinstance(node, ast.Call)
        and full_name(node.func, names) in ("time.sleep", "asyncio.sleep" if node in real else None)
        and not is_short(node)
        and EXCUSE not in lines[node.lineno]
        and not lines[node.lineno - 1].lstrip().startswith(EXCUSE)
    )


def test_tests_do_not_sleep() -> None:
    found = []
    for path in sorted((ROOT / "tests").rglob("*.py")):
        name, text = path.relative_to(ROOT).as_posix(), path.read_text()
        if "sleep" in text and not name.startswith(BENCHMARKS):
            found += [f"{name}:{line}" for line in sleeps(text, is_virtual=name.startswith(VIRTUAL))]
    assert not found, f"wait for a condition, or say after `{EXCUSE.strip()}` why there is none: {found}"


@pytest.mark.parametrize(
    ("text", "is_virtual", "is_refused"),
    [
        ("asyncio.sleep(1.0)", False, True),
        ("asyncio.sleep(30)", False, True),
        ("asyncio.sleep(delay=PAUSE_S)", False, True),
        ("from time import sleep as rest; rest(2 * 0.1)", True, True),
        ("@pytest.mark.real_time\nasync def test(): await asyncio.sleep(5)", True, True),
        ("pytestmark = [pytest.mark.real_time]\nasyncio.sleep(5)", True, True),
        ("asyncio.sleep(5)", True, False),
        ("asyncio.sleep(0.05)", False, False),
        ("# sleep: a slow peer\nasyncio.sleep(5)", False, False),
    ],
)
def test_each_form_of_sleeping_is_seen(text: str, is_virtual: bool, is_refused: bool) -> None:
    assert bool(sleeps(f"import asyncio\n{text}", is_virtual=is_virtual)) is is_refused
