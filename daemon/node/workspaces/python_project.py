"""How uv builds the Python environment that a folder declares. Pure."""

import tomllib
from collections.abc import Mapping

from daemon.folders.text import read_text

#: where a task sees its environment, and a Python that uv has downloaded for it.
PYTHON_DIR = "/python"
BIN_DIR = f"{PYTHON_DIR}/venv/bin"
UV = "/uv"
BUILD_ENV = {
    "UV_PROJECT_ENVIRONMENT": f"{PYTHON_DIR}/venv",
    "VIRTUAL_ENV": f"{PYTHON_DIR}/venv",
    "UV_PYTHON_INSTALL_DIR": f"{PYTHON_DIR}/installs",
    # the environment is read-only later, so each input would compile its libraries again
    "UV_COMPILE_BYTECODE": "1",
    "UV_NO_CACHE": "1",
    "UV_LINK_MODE": "copy",
    "UV_NO_PROGRESS": "1",
    "HOME": "/tmp",
}
# the project's own code comes from the workspace, so that a change of it needs no new environment
_SYNC = f"exec {UV} sync --no-dev --no-install-project --no-editable"
_INSTALL = f'{UV} venv --no-project "$VIRTUAL_ENV" && exec {UV} pip install -r requirements.txt'


def build_script(files: Mapping[str, bytes]) -> str:
    """A script for sh; "" if the files declare no environment. `files`: those of DECLARING that the folder has."""
    return {"": "", "requirements.txt": _INSTALL}.get(source_of(files), _SYNC)


def source_of(files: Mapping[str, bytes]) -> str:
    """The file that names the dependencies; "" if there is none. `files`: as for `build_script`."""
    if "pyproject.toml" in files:
        project = _project_table(files["pyproject.toml"])
        if "uv.lock" in files:
            return "uv.lock"
        if "dependencies" in project or (project and "requirements.txt" not in files):
            return "pyproject.toml"
    return "requirements.txt" if "requirements.txt" in files else ""


def _project_table(content: bytes) -> Mapping[str, object]:
    """Many projects have this file only for the settings of their tools."""
    try:
        project = tomllib.loads(read_text(content)).get("project", {})
    except ValueError, RecursionError:
        # uv says what is wrong with it
        return {"dependencies": None}
    return project if isinstance(project, dict) else {"dependencies": None}
