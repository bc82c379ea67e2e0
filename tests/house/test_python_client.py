"""The Python client has encamp's version, stands alone, and type-checks in a user's program."""

import ast
import os
import subprocess
import sys
import tomllib

import encamp
from tests.support.client_kit import CLIENT, manual_blocks


def test_its_version_is_that_of_encamp():
    project = tomllib.loads((CLIENT / "pyproject.toml").read_text())["project"]
    assert project["version"] == encamp.__version__, "set the version in contrib/client/pyproject.toml, too"


def test_it_imports_only_httpx_and_has_the_syntax_of_its_oldest_python():
    package = CLIENT / "encamp_client"
    modules = set()
    for path in (*package.glob("*.py"), *package.glob("_folders/*.py")):
        for node in ast.walk(ast.parse(path.read_text(), path, feature_version=(3, 10))):
            if isinstance(node, ast.Import):
                modules.update(alias.name for alias in node.names)
            elif isinstance(node, ast.ImportFrom) and not node.level:
                modules.add(node.module)
    assert {name.partition(".")[0] for name in modules} - sys.stdlib_module_names == {"httpx"}


def test_the_program_of_the_manual_is_short_and_passes_mypy(tmp_path):
    program = manual_blocks("python")[0]
    assert len(program.splitlines()) < 10
    (tmp_path / "program.py").write_text(program)
    checked = subprocess.run(
        [sys.executable, "-m", "mypy", "--strict", "--python-version", "3.10", "program.py"],
        cwd=tmp_path,
        env=os.environ | {"MYPYPATH": str(CLIENT)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert checked.returncode == 0, checked.stdout + checked.stderr
