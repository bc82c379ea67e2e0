"""The environment of a Python that is like that of a Mac. The type stubs of the standard library say what it lacks."""

import ast
import json
import sys
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from types import SimpleNamespace

from tests.support.harness import environment

MODULES = (
    "os", "posix", "socket", "_socket", "select", "signal", "fcntl", "resource", "termios", "time", "errno", "mmap",
)  # fmt: skip


def _names(statements, platform):
    """The names that a stub defines on a platform."""
    for statement in statements:
        if isinstance(statement, ast.If):
            facts = {"sys": SimpleNamespace(platform=platform, version_info=sys.version_info)}
            holds = eval(ast.unparse(statement.test), facts)
            yield from _names(statement.body if holds else statement.orelse, platform)
        elif isinstance(statement, ast.FunctionDef | ast.ClassDef):
            yield statement.name
        elif isinstance(statement, ast.AnnAssign):
            yield statement.target.id
        elif isinstance(statement, ast.Assign):
            yield from (target.id for target in statement.targets)
        elif isinstance(statement, ast.ImportFrom):
            yield from (alias.asname for alias in statement.names if alias.asname == alias.name)


@cache
def linux_only():
    """By module, the names that Linux has and macOS lacks."""
    stubs = Path(find_spec("mypy").origin).with_name("typeshed") / "stdlib"
    names = {}
    for module in MODULES:
        file = stubs / module / "__init__.pyi" if (stubs / module).is_dir() else stubs / f"{module}.pyi"
        body = ast.parse(file.read_text()).body
        names[module] = sorted(set(_names(body, "linux")) - set(_names(body, "darwin")))
    return names


def mac_environment(home):
    """For a user whose files are in `home`."""
    kept = {name: value for name, value in environment().items() if not name.startswith("XDG_")}
    path = f"{Path(__file__).parent}:{kept['PYTHONPATH']}"
    return kept | {"PYTHONPATH": path, "LINUX_ONLY": json.dumps(linux_only()), "HOME": str(home)}
