"""What works below allocations reaches files by descriptors: a task may have put a link into any path there."""

import ast
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
#: where files below allocations are touched.
PLACES = (
    "daemon/node/disk",
    "daemon/node/artifacts/fetcher.py",
    "daemon/node/runner/hooks/artifacts.py",
    "daemon/node/artifacts/staging.py",
    "daemon/node/migration.py",
    "daemon/node/runner",
    "daemon/node/services",
    "daemon/node/templates",
    "daemon/node/serve",
    "daemon/node/volumes/archives.py",
    "daemon/node/volumes/files.py",
    "daemon/node/volumes/mirror.py",
    "daemon/node/volumes/steps.py",
    "plugins/folder.py",
    "plugins/mounts.py",
    "plugins/docker_driver/pins.py",
    "plugins/logs",
    "plugins/docker_driver/launch.py",
)
#: calls that look a path up, unless they say which directory they begin in.
OS = {
    *("access", "chmod", "chown", "link", "listdir", "lstat", "makedirs", "mkdir", "mkfifo", "mknod", "open"),
    *(
        "readlink",
        "remove",
        "removedirs",
        "rename",
        "replace",
        "rmdir",
        "scandir",
        "stat",
        "symlink",
        "truncate",
    ),
    *("unlink", "utime", "walk"),
}
PATH = {
    *(
        "chmod",
        "glob",
        "hardlink_to",
        "is_dir",
        "is_file",
        "is_symlink",
        "iterdir",
        "mkdir",
        "open",
        "read_bytes",
    ),
    *("read_text", "rename", "rglob", "rmdir", "symlink_to", "touch", "unlink", "write_bytes", "write_text"),
}
#: a line that may use a path all the same says whose path it is.
EXCUSE = "# path: "


def offence(call: ast.Call) -> str:
    """What is wrong with a call; "": nothing."""
    words = {word.arg for word in call.keywords}
    if words & {"dir_fd", "src_dir_fd"}:
        return ""
    first = ast.unparse(call.args[0]) if call.args else ""
    if first.startswith(("'/proc/", "f'/proc/", "by_descriptor(")) or first.endswith(".fd"):
        return ""
    match call.func:
        case ast.Name(id="open") if not isinstance(call.args[0], ast.Call):
            return "open"
        case ast.Attribute(value=ast.Name(id="os"), attr=name) if name in OS:
            return f"os.{name}"
        case ast.Attribute(value=ast.Name(id="shutil"), attr=name):
            return f"shutil.{name}"
        case ast.Attribute(attr=name) if name in PATH:
            return f".{name}"
    return ""


def test_nothing_below_an_allocation_is_reached_by_a_path() -> None:
    found = []
    for place in PLACES:
        path = ROOT / place
        for file in sorted(path.rglob("*.py")) if path.is_dir() else [path]:
            lines = file.read_text().splitlines()
            for node in ast.walk(ast.parse("\n".join(lines))):
                if isinstance(node, ast.Call) and (what := offence(node)):
                    if EXCUSE not in lines[node.lineno - 1]:
                        found.append(f"{file.relative_to(ROOT)}:{node.lineno} {what}")
    assert not found, (
        f"use plugins.folder, or say after `{EXCUSE.strip()}` why no task can change that path: {found}"
    )


def test_the_rule_can_fail() -> None:
    for text, wrong in (
        ("os.mkdir(path)", True),
        ("os.mkdir(name, dir_fd=fd)", False),
        ("path.write_text('x')", True),
        ("open(path)", True),
        ("open('/proc/self/mountinfo')", False),
        ("shutil.rmtree(path)", True),
        ("layout.root.exists()", False),
    ):
        [call] = [node for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Call)]
        assert bool(offence(call)) is wrong, text
