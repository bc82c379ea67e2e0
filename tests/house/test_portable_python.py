"""What differs between builds of Python is used in one module only."""

import ast
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
SOURCES = [path for top in ("daemon", "plugins", "gossip", "tui") for path in (ROOT / top).rglob("*.py")]
#: prefixes of names that depend on the headers that Python was compiled with.
OPTIONAL = (
    *("ctypes", "os.pidfd_", "os.P_PIDFD", "os.PIDFD_", "signal.pidfd_", "os.memfd_create", "os.MFD_"),
    *(
        "os.posix_spawn",
        "os.copy_file_range",
        "os.RWF_",
        "os.getrandom",
    ),
    *(
        "os.timerfd_",
        "os.statx",
        "fcntl.F_SEAL_",
        "fcntl.F_ADD_SEALS",
        "fcntl.F_OFD_",
        "select.EPOLLEXCLUSIVE",
    ),
)
CONTEXTS = ("ssl.create_default_context", "ssl.PROTOCOL_TLS_CLIENT")


def uses(text, prefixes):
    names = []
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name):
            names.append(f"{node.value.id}.{node.attr}")
        elif isinstance(node, ast.ImportFrom):
            names += [f"{node.module}.{each.name}" for each in node.names]
        elif isinstance(node, ast.Import):
            names += [each.name for each in node.names]
    return [name for name in names if name.startswith(prefixes)]


@pytest.mark.parametrize(
    ("home", "prefixes"), [("plugins/syscalls.py", OPTIONAL), ("plugins/tls.py", CONTEXTS)]
)
def test_only_one_module_uses_them(home, prefixes):
    found = {
        str(path.relative_to(ROOT)): names
        for path in SOURCES
        if path != ROOT / home and (names := uses(path.read_text(), prefixes))
    }
    assert not found, f"use {home} instead, and add to it what is missing: {found}"


@pytest.mark.parametrize(
    "text", ["os.pidfd_open(1)", "from os import P_PIDFD", "def f():\n    import ctypes"]
)
def test_each_form_of_use_is_detected(text):
    assert uses(text, OPTIONAL)
