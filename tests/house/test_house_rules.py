"""Rules of the house that no linter knows; each failure says what to do."""

import ast
import configparser
import re
import subprocess
import sys
from pathlib import Path

import hypothesis
import pytest

from tests.support.syntax import full_name, imported_names

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = [name for name in ("daemon", "plugins", "gossip", "tui") if (ROOT / name).is_dir()]
SOURCES = sorted(path for name in PACKAGES for path in (ROOT / name).rglob("*.py")) + [
    ROOT / "encamp/__init__.py"
]

#: cores: nothing in them may wait, read a clock or draw randomness.
PURE = (
    "daemon/api",
    "daemon/model",
    "daemon/state",
    "daemon/fleet",
    "daemon/scheduler",
    "daemon/simulate",
    "daemon/template",
)
IMPURE_CALLS = re.compile(
    r"\b(time\.(time|monotonic|perf_counter|sleep|time_ns|monotonic_ns)|random\.|uuid\.uuid|os\.urandom|datetime\.now)"
)


def relative(path: Path) -> str:
    return path.relative_to(ROOT).as_posix()


def test_our_daemon_package_is_the_one_that_is_imported() -> None:
    import daemon

    assert daemon.__file__ is not None
    assert Path(daemon.__file__).is_relative_to(ROOT), (
        "another distribution (python-daemon?) has installed a package named daemon: uninstall it"
    )


def test_functions_fit_on_a_screen() -> None:
    found = []
    for path in SOURCES:
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                length = (node.end_lineno or node.lineno) - node.lineno + 1
                if length > 70:
                    found.append(f"{relative(path)}:{node.lineno} {node.name} ({length} lines)")
    assert not found, f"take pieces out of: {found}"


def test_every_module_says_what_it_is() -> None:
    silent = [relative(path) for path in SOURCES if not ast.get_docstring(ast.parse(path.read_text()))]
    assert not silent, f"these need a module docstring: {silent}"


def test_pure_cores_have_no_clock_randomness_or_await() -> None:
    found = []
    for path in SOURCES:
        if not relative(path).startswith(PURE):
            continue
        text = path.read_text()
        found += [f"{relative(path)}: {match.group()}" for match in IMPURE_CALLS.finditer(text)]
        for node in ast.walk(ast.parse(text)):
            if isinstance(node, ast.AsyncFunctionDef | ast.Await):
                found.append(f"{relative(path)}:{node.lineno} awaits")
    assert not found, f"pass time and randomness in as arguments: {found}"


def dangers(text: str) -> list[int]:
    """The lines that use pickle, `eval`, a shell, or `asyncio.TaskGroup` (see daemon/aio/scope.py)."""
    tree = ast.parse(text)
    names = imported_names(tree)

    def is_dangerous(node: ast.AST) -> bool:
        match node:
            case ast.keyword(arg="shell", value=value):
                return ast.unparse(value) != "False"
            case ast.Call(func=ast.Name(id="eval")):
                return True
            case ast.Name() | ast.Attribute():
                name = full_name(node, names)
                return name == "asyncio.TaskGroup" or name.partition(".")[0] == "pickle"
        return False

    return sorted({node.lineno for node in ast.walk(tree) if is_dangerous(node)})


def test_nothing_dangerous_is_called() -> None:
    found = [f"{relative(path)}:{line}" for path in SOURCES for line in dangers(path.read_text())]
    assert not found, f"use no pickle, eval or shell, and a Scope in place of a TaskGroup: {found}"


@pytest.mark.parametrize(
    ("text", "lines"),
    [
        ("from pickle import loads as read\nread(data)", [2]),
        ("'TaskGroup keeps'\nimport asyncio as aio\naio.TaskGroup()", [3]),
        ("run(line, shell = wanted)", [1]),
        ("eval(text)", [1]),
        ("from daemon.model.job import TaskGroup\nTaskGroup(), state.eval(id_)  # no pickle.loads", []),
    ],
)
def test_dangers_are_found_by_syntax(text: str, lines: list[int]) -> None:
    assert dangers(text) == lines


def test_the_architecture_page_names_folders_and_files_that_exist() -> None:
    text = (ROOT / "ARCHITECTURE.md").read_text()
    named = set(re.findall(r"`((?:daemon|plugins|gossip|tui|tests|docs)/[\w/.]+)`", text))
    missing = sorted(name for name in named if not (ROOT / name).exists())
    assert not missing, f"ARCHITECTURE.md names what is not there: {missing}"
    for package in sorted(path for path in (ROOT / "daemon").iterdir() if (path / "__init__.py").exists()):
        assert f"daemon/{package.name}" in text, f"ARCHITECTURE.md does not mention {package.name}"


@pytest.mark.parametrize(
    "page",
    sorted((ROOT / "docs").rglob("*.md")) + [ROOT / "README.md", ROOT / "CONTRIBUTING.md"],
    ids=relative,
)
def test_links_between_pages_lead_somewhere(page: Path) -> None:
    for target, anchor in re.findall(r"\]\(([^)#]*)(?:#([^)]*))?\)", page.read_text()):
        if "://" not in target:
            linked = page.parent / target if target else page
            assert linked.exists(), f"{relative(page)} links to {target}"
            if anchor:
                headings = re.findall(r"^#+ (.*)$", linked.read_text().lower(), re.MULTILINE)
                anchors = {re.sub(r"[^\w -]", "", each).replace(" ", "-") for each in headings}
                assert anchor in anchors, f"{relative(page)} links to {target}#{anchor}"


def test_a_worker_imports_nothing_that_scheduling_does_not_need() -> None:
    code = "import sys, daemon.evaluation.worker; print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, cwd=ROOT)
    loaded = set(done.stdout.split())
    assert "daemon.evaluation.worker" in loaded
    assert loaded & {"asyncio", "zmq.asyncio", "textual", "docker", "hcl2", "click"} == set()


def test_property_tests_try_the_same_cases_unless_new_ones_are_asked_for(pytestconfig: pytest.Config) -> None:
    is_new = pytestconfig.getoption("--hypothesis-profile") == "new"
    assert hypothesis.settings(max_examples=3).derandomize is not is_new


def test_the_architecture_lists_the_layers_in_the_order_that_is_enforced():
    settings = configparser.ConfigParser()
    settings.read(ROOT / "setup.cfg")
    enforced = re.findall(r"daemon\.(\w+)", settings["importlinter:contract:layers"]["layers"])
    listed = re.findall(r"(?m)^    daemon/(\w+)", (ROOT / "ARCHITECTURE.md").read_text())
    assert [name for name in listed if name != "template"] == enforced
