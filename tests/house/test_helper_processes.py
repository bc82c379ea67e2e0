"""Every Python process that encamp starts is started in the same way."""

import ast
import subprocess

from plugins.python_command import python_command
from tests.house.test_house_rules import SOURCES, relative

#: the files that may name the interpreter, or a library that starts one.
ALLOWED = {
    "plugins/python_command.py",
    # looks for the command beside it
    "daemon/cli/commands/operator/install_service.py",
    # runs its own command line again
    "plugins/supervisor/__main__.py",
    # copy it for a container, and start that copy there
    "daemon/postgres/runtime.py",
    "daemon/postgres/patroni_process.py",
}
STARTERS = {"executable", "orig_argv", "multiprocessing", "ProcessPoolExecutor", "python", "python3"}


def words_of(node: ast.AST) -> set[str]:
    match node:
        case ast.Attribute(value=ast.Name(id="sys" | "futures") | ast.Attribute(attr="futures")):
            return {node.attr}
        case ast.Import() | ast.ImportFrom():
            names = [getattr(node, "module", None) or "", *(each.name for each in node.names)]
            return {name.partition(".")[0] for name in names}
        case (
            ast.List(elts=[ast.Constant(value=str(word)), *_])
            | ast.Call(args=[ast.Constant(value=str(word)), _, *_])
        ):
            return {word} & {"python", "python3"}
    return set()


def test_only_one_function_builds_the_command_line_of_a_helper() -> None:
    found = {
        relative(path)
        for path in SOURCES
        if any(words_of(node) & STARTERS for node in ast.walk(ast.parse(path.read_text())))
    }
    assert found == ALLOWED, "start it with plugins.python_command"


def test_the_working_directory_supplies_no_module(tmp_path) -> None:
    for name in ("daemon", "msgspec"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('taken from the working directory')")
    done = subprocess.run(
        python_command("daemon.cli.main", "version"), cwd=tmp_path, capture_output=True, check=False
    )
    assert done.returncode == 0, done.stderr
