"""Makes the mounts of a create request mean to Podman what they mean to Docker.

Theory: Podman turns each mount of the request into the text of a `--mount` option. That drops a volume's driver and its
options, so the data would go into a plain volume, which is removed with the container. Therefore volumes with a driver
are created by a request of their own. The text has no escapes either, so a comma in a path would begin another option.
"""

from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from typing import Any

from plugins.docker_driver.engine import Engine
from plugins.docker_driver.stream import EngineError
from plugins.driver import DriverError


def refuse_commas(mounts: Sequence[dict[str, Any]]) -> None:
    for mount in mounts:
        for path in (mount.get("Source", ""), mount["Target"]):
            if "," in path:
                raise DriverError(
                    f"podman cannot mount {path!r}, because it has a comma; choose another path"
                )


def set_tmpfs_modes(mounts: Sequence[dict[str, Any]]) -> None:
    """Docker takes the mode 0 for its default, and Podman for a directory that only root can use."""
    for options in (mount["TmpfsOptions"] for mount in mounts if "TmpfsOptions" in mount):
        options["Mode"] = options["Mode"] or 0o1777


async def create_volumes(engine: Engine, mounts: Sequence[dict[str, Any]]) -> None:
    """Create the missing volumes that have a driver, as Docker does with the container. Raises: DriverError."""
    for mount in mounts:
        if "DriverConfig" not in mount.get("VolumeOptions", {}):
            continue
        if not mount["Source"]:
            raise DriverError(
                f"mount of {mount['Target']}: with podman, a volume with a driver_config needs a name; set `source`"
            )
        # podman returns a volume that exists as it is
        await engine.call(partial(_create_volume, mount=mount))


async def fill(engine: Engine, image_id: str, mounts: Sequence[dict[str, Any]]) -> None:
    """Copy the image's files into the empty directories behind these volumes. Raises: DriverError.

    Podman does so when it prepares a container for its start. This one never starts.
    """

    def prepare_and_remove(client: Any) -> None:
        with ExitStack() as cleanup:
            volumes = []
            for mount in mounts:
                name = _create_volume(client, mount)
                cleanup.callback(client.remove_volume, name)
                volumes.append({"Type": "volume", "Source": name, "Target": mount["Target"]})
            body = {
                "Image": image_id,
                # the runtime looks for the program, and every image has this one
                "Entrypoint": ["/proc/self/exe"],
                # podman would hand a volume to the image's user, where the image has no folder with an owner
                "User": "0",
                "HostConfig": {"Mounts": volumes, "NetworkMode": "none"},
            }
            container_id = client.create_container_from_config(body)["Id"]
            cleanup.callback(client.remove_container, container_id, v=True, force=True)
            _prepare(client, container_id)

    await engine.call(prepare_and_remove)


def _create_volume(client: Any, mount: dict[str, Any]) -> str:
    """Returns its name. Blocking."""
    options = mount["VolumeOptions"]
    driver = options["DriverConfig"]
    volume = client.create_volume(
        mount.get("Source"), driver["Name"], driver["Options"], options.get("Labels")
    )
    return str(volume["Name"])


def _prepare(client: Any, container_id: str) -> None:
    """`podman init`, which only Podman's own API has. Blocking."""
    url = f"{client.base_url}/v4.0.0/libpod/containers/{container_id}/init"
    response = client.post(url, timeout=client.timeout)
    if not response.ok:
        raise EngineError(
            f"the volumes cannot be filled with the image's files: {response.text.strip()}",
            status=response.status_code,
            recoverable=True,
        )
