"""Finds out whether the engine sees the directories of tasks. A confined one, such as Docker's snap, may not.

Theory: Docker checks the source of a bind mount before it looks for the image. So a request for a container of an image
that cannot exist creates nothing, and its error says whether the engine sees the source.
"""

from pathlib import Path
from typing import Any, Final

from plugins.docker_driver.engine import Engine
from plugins.docker_driver.stream import EngineError

_NO_IMAGE: Final = f"sha256:{'0' * 64}"
_SNAP_DATA: Final = "/var/snap/"


async def why_hidden(engine: Engine, directory: Path, info: dict[str, Any]) -> str:
    """Why the engine cannot mount a directory of this machine, and the remedy; "" unless the engine says so itself.

    `info`: its /info. Raises: EngineDown.
    """
    mount = {"Type": "bind", "Source": str(directory), "Target": "/alloc"}
    body = {"Image": _NO_IMAGE, "HostConfig": {"Mounts": [mount]}}
    try:
        async with engine.stream("POST", "/containers/create", body=body):
            pass
    except EngineError as error:
        if error.status == 400 and "invalid mount config" in error.message:
            return f"the Docker engine cannot see {directory}, so no container can start: {_remedy(info)}"
    return ""


def _remedy(info: dict[str, Any]) -> str:
    if str(info.get("DockerRootDir")).startswith(_SNAP_DATA):
        return (
            "Docker's snap reads only home directories and its own. Replace it with the package docker.io or "
            "docker-ce, or move the agent's data_dir to where the snap can read it"
        )
    return "let the engine read that directory at the same path, or move the agent's data_dir to where it can"
