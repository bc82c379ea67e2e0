"""No module needs itself, by whatever way round: also not inside functions or for types alone."""

import ast
import sys
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


def modules(root: Path) -> dict[str, Path]:
    found = {}
    for top in ("daemon", "plugins", "gossip", "tui", "encamp"):
        for path in (root / top).rglob("*.py"):
            found[".".join(path.relative_to(root).with_suffix("").parts).removesuffix(".__init__")] = path
    return found


def imports(root: Path) -> dict[str, set[str]]:
    """Module -> all that it imports, anywhere in its text."""
    known = modules(root)
    graph: dict[str, set[str]] = {name: set() for name in known}
    for name, path in known.items():
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.ImportFrom) and node.module:
                for each in node.names:
                    inner = f"{node.module}.{each.name}"
                    graph[name].add(inner if inner in known else node.module)
            elif isinstance(node, ast.Import):
                graph[name].update(each.name for each in node.names)
        graph[name] &= known.keys() - {name}
    return graph


def test_there_is_no_circle() -> None:
    try:
        TopologicalSorter(imports(ROOT)).prepare()
    except CycleError as error:
        pytest.fail(f"put what they share into a module below them: {' -> '.join(reversed(error.args[1]))}")


def test_a_circle_is_seen_inside_a_function_and_for_types(tmp_path: Path) -> None:
    for package in ("daemon", "plugins", "gossip"):
        (tmp_path / package).mkdir()
    (tmp_path / "daemon/one.py").write_text("def f():\n    from daemon import two\n")
    (tmp_path / "daemon/two.py").write_text("if TYPE_CHECKING:\n    from daemon.one import f\n")
    with pytest.raises(CycleError):
        TopologicalSorter(imports(tmp_path)).prepare()


def late_submodules(text: str) -> list[str]:
    """Submodules of libraries that a function imports before the library itself is imported."""
    tree = ast.parse(text)
    ours = {"daemon", "plugins", "gossip", "tui", *sys.stdlib_module_names}

    def names(node: ast.AST) -> list[str]:
        if isinstance(node, ast.Import):
            return [each.name for each in node.names]
        return [node.module] if isinstance(node, ast.ImportFrom) and node.module else []

    at_top = {name.split(".")[0] for node in tree.body for name in names(node)}
    found = []
    for function in ast.walk(tree):
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            inside = [name for node in ast.walk(function) for name in names(node)]
            known = ours | at_top
            found += [
                name
                for at, name in enumerate(inside)
                if name.split(".")[0] not in {*known, *inside[: at + 1]}
            ]
    return found


def test_a_function_imports_a_library_before_its_submodules() -> None:
    """Python locks the submodule first, so two threads that enter a library at different places get half of it."""
    assert late_submodules("def f():\n    from hcl.lexer import Lexer\n") == ["hcl.lexer"]
    assert late_submodules("def f():\n    import hcl\n    import hcl.lexer\n") == []
    found = {
        name: late for name, path in modules(ROOT).items() if (late := late_submodules(path.read_text()))
    }
    assert found == {}
