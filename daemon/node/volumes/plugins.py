"""Makes and removes the directories of dynamic volumes: with the built-in `mkdir`, or a program of the operator.

A program gets the operation as its argument and the volume in variables DHV_*, and prints JSON, as Nomad's do.
"""

import asyncio
import json
import logging
import os
import tempfile
import uuid
from itertools import count
from pathlib import Path
from typing import IO, Annotated

import msgspec

from daemon.aio.threads import in_thread
from daemon.model.storage.backup import RESTIC_ATTRIBUTE
from daemon.model.storage.directories import COPY_MARK, Directory, is_inner_copy
from daemon.model.storage.volume import (
    MKDIR,
    PENDING,
    Adoption,
    DynamicVolume,
    Role,
    VolumeKind,
    outdated,
    plugin_attribute,
)
from daemon.node.config import NodeConfig
from daemon.node.disk.prepare import remove_tree
from daemon.node.disk.probe import DiskProbe
from plugins import mounts
from plugins.folder import Folder
from plugins.python_command import find_program
from plugins.waits import kill_and_wait
lazy from daemon.node.volumes import files
lazy from daemon.node.volumes.directories import look_at
lazy from daemon.node.volumes.files import RESTORING
lazy from plugins import configblock
lazy from plugins.docker_driver.settings import DockerSettings

log = logging.getLogger("encamp.volumes")

_FINGERPRINT_S = 5.0
WORK_S = 60.0
_AT_ONCE = 4
_ANSWER_BYTES_MAX = 65536
_ERROR_MAX = 500
_JOURNAL_SUFFIX = ".swap"


class VolumeProblem(Exception):
    """A volume cannot be made or removed. The text is for people."""


class _PluginOutput(msgspec.Struct):
    version: Annotated[str, msgspec.Meta(max_length=64)] = ""
    path: str = ""
    bytes: Annotated[int, msgspec.Meta(ge=0, lt=2**62)] = 0
    error: str = ""


class VolumePlugins:
    """Owned by the node's machine."""

    def __init__(self, config: NodeConfig, probe: DiskProbe) -> None:
        self._probe = probe
        self._volumes_dir = config.volumes_path
        self._plugin_dir = Path(
            config.client.host_volume_plugin_dir or config.data_dir / "host_volume_plugins"
        )
        self._roots = config.client.host_volume_roots
        #: the folder of a Compose project may also be where its containers could mount it anyway.
        self._docker = config.plugin_config.get("docker", {})
        self._version = config.version or "1"
        self._running = asyncio.Semaphore(_AT_ONCE)

    async def find(self) -> dict[str, str]:
        """The node's attributes: the versions of the plugins that work, and whether it has restic."""
        versions = {MKDIR: self._version}
        candidates = sorted(self._plugin_dir.glob("*")) if os.path.isdir(self._plugin_dir) else []
        for path in candidates:
            if path.name != MKDIR and os.path.isfile(path) and os.access(path, os.X_OK):
                try:
                    output = await self._run(path.name, "fingerprint", {}, _FINGERPRINT_S)
                    versions[path.name] = output.version
                except (VolumeProblem, OSError) as error:
                    log.warning("%s is not used for volumes: %s", path, error)
        attributes = {plugin_attribute(name): version for name, version in versions.items()}
        if find_program("restic"):
            attributes[RESTIC_ATTRIBUTE] = "true"
        return attributes

    async def create(self, volume: DynamicVolume) -> tuple[str, int]:
        """Make what is missing of a volume. Returns its path and capacity. Raises: VolumeProblem, OSError."""
        await in_thread(self._check_superseded, volume)
        path, capacity = await self._create(volume)
        await in_thread(files.settle_import, path)
        is_new_copy = volume.copy_of and not volume.host_path and not volume.superseded_by
        if is_new_copy:
            with Folder.at(path) as root:
                if not await in_thread(files.is_empty, root):
                    raise VolumeProblem(f"plugin {volume.plugin_id} returned {path}, which is not empty")
        return path, capacity

    def _superseded_mark(self, storage_id: str) -> Path:
        return self._volumes_dir / f"{storage_id}.superseded"

    def _check_superseded(self, volume: DynamicVolume) -> None:
        """Mark a superseded volume, and refuse a marked one whose record says that it is current.

        The mark is a file on the node, because servers that were restored from an old snapshot do not know of the move
        or restore that has superseded the data. Only servers that know of it can undo it.
        """
        mark = self._superseded_mark(volume.storage_id)
        if volume.superseded_by and not mark.exists():
            self._make_root()
            with Folder.at(mark.parent) as folder:
                folder.write(mark.name, volume.superseded_by.encode(), 0o600)
                mounts.sync(folder)
        elif not volume.superseded_by and mark.exists():
            if (place := mark.read_text()) != volume.reinstated_from:
                raise VolumeProblem(outdated(place))
            mark.unlink()

    async def look_at(self, volume: DynamicVolume, path: str) -> Directory:
        """The identity of the volume's directory, and whether it is empty. Raises: OSError."""
        if volume.adoption is Adoption.ACCEPTED:
            self._probe.forget(path)
        return await asyncio.to_thread(look_at, path)

    def anonymous_path(self, seed: str) -> str:
        """The directory for anonymous volumes, which is not created here. Blocking. Raises: OSError.

        Its name is the first id derived from `seed` whose data no move or restore has superseded.
        """
        self._make_root()
        ids = (str(uuid.uuid5(uuid.NAMESPACE_OID, f"{seed} {number}")) for number in count())
        not_superseded = (storage_id for storage_id in ids if not self._superseded_mark(storage_id).exists())
        return str(self._volumes_dir.resolve() / next(not_superseded))

    async def _create(self, volume: DynamicVolume) -> tuple[str, int]:
        if not volume.plugin_id:
            await in_thread(self._check_registered, volume)
            return volume.host_path, volume.capacity_bytes
        await in_thread(self._make_root)
        if volume.plugin_id == MKDIR:
            return await in_thread(self._mkdir, volume), 0
        output = await self._run(volume.plugin_id, "create", self._plugin_variables(volume), WORK_S)
        if not output.path.startswith("/") or not await asyncio.to_thread(os.path.exists, output.path):
            raise VolumeProblem(
                f"plugin {volume.plugin_id} returned the path {output.path!r}, which does not exist"
            )
        return output.path, output.bytes

    async def delete(self, volume: DynamicVolume) -> None:
        """Remove a volume with its data, unless it was registered. Raises: VolumeProblem, OSError."""
        if volume.plugin_id == MKDIR:
            await in_thread(self._remove, volume)
        elif not volume.plugin_id and volume.role is Role.INCOMING:
            await in_thread(_remove_unfinished_restore, volume.host_path)
        elif volume.plugin_id and volume.host_path:
            # Only a volume with a path is deleted. Without one, `create` has failed, perhaps because somebody else's
            # data has that name.
            await self._run(
                volume.plugin_id,
                "delete",
                {**self._plugin_variables(volume), "CREATED_PATH": volume.host_path},
                WORK_S,
            )

    def _remove(self, volume: DynamicVolume) -> None:
        path = self._path(volume)
        if not is_inner_copy(path.name):
            remove_tree(path)
        elif os.path.lexists(path):
            # a task could replace it by a link, below which nothing may be unmounted
            with Folder.at(path.parent) as parent:
                parent.remove(path.name)

    def journal_of(self, volume: DynamicVolume) -> Path:
        """The file that exists while a restore in place may have to be undone."""
        return self._volumes_dir / f"{volume.storage_id}{_JOURNAL_SUFFIX}"

    def journals(self) -> list[Path]:
        """Those that exist. Blocking."""
        return list(self._volumes_dir.glob(f"*{_JOURNAL_SUFFIX}"))

    def _check_registered(self, volume: DynamicVolume) -> None:
        """Check that a registered path is a real directory below an allowed root. Raises: VolumeProblem."""
        path = volume.host_path
        roots = list(self._roots)
        if volume.kind is VolumeKind.FOLDER:
            roots += configblock.decode(DockerSettings, self._docker).volumes.allowed_paths
        if not any(Path(path).is_relative_to(os.path.realpath(root)) for root in roots):
            known = ", ".join(self._roots) or "none"
            raise VolumeProblem(f"{path} is not below client.host_volume_roots of the node's agent ({known})")
        is_to_be_restored = volume.operation is not None and volume.operation.in_place
        if is_to_be_restored and volume.role is Role.INCOMING and os.path.realpath(path) == path:
            os.makedirs(path, 0o755, exist_ok=True)
        if not os.path.isdir(path):
            raise VolumeProblem(f"the node has no directory {path}")
        if (real := os.path.realpath(path)) != path:
            raise VolumeProblem(f"{path} passes through a symbolic link; register {real}")

    def _make_root(self) -> None:
        self._volumes_dir.parent.mkdir(parents=True, exist_ok=True)
        with Folder.at(self._volumes_dir.parent) as parent:
            if not self._volumes_dir.exists():
                parent.make(self._volumes_dir.name, 0o711).close()

    def _path(self, volume: DynamicVolume) -> Path:
        """Where mkdir has made it, or makes it. Blocking."""
        mark = COPY_MARK + volume.storage_id[:8]
        if volume.host_path:
            made = Path(volume.host_path)
            return made if made.name.endswith(mark) else made.parent / volume.storage_id
        usual = self._volumes_dir.resolve() / volume.storage_id
        original = Path(volume.beside)
        if not volume.beside or original.parent == usual.parent:
            return usual
        is_mount_point = original in mounts.mounts_below(original)
        is_in_place = volume.operation is not None and volume.operation.in_place
        if is_in_place and is_mount_point:
            return original / mark
        if is_in_place or (not is_mount_point and os.access(original.parent, os.W_OK)):
            return original.with_name(original.name.partition(COPY_MARK)[0] + mark)
        return usual

    def _mkdir(self, volume: DynamicVolume) -> str:
        path = self._path(volume)
        if volume.host_path and volume.state != PENDING:
            # The volume was created earlier. It keeps the owner and mode that its tasks have set, and is not created
            # again, because an empty directory would hide that the data is gone.
            if not path.is_dir():
                raise VolumeProblem(f"its directory {path} is gone; is the disk mounted?")
            return str(path)
        self._probe.check_parent_mounted(path.parent)
        given = volume.parameters
        with Folder.at(path.parent) as parent, parent.make(path.name, 0o700) as folder:
            try:
                os.fchown(folder.fd, int(given.get("uid", -1)), int(given.get("gid", -1)))
                if "mode" in given:
                    os.fchmod(folder.fd, int(given["mode"], 8))
            except OSError as error:
                if not volume.host_path:
                    path.rmdir()
                raise VolumeProblem(f"the agent cannot set this owner or mode: {error.strerror}") from error
            os.fsync(parent.fd)
        return str(path)

    def _plugin_variables(self, volume: DynamicVolume) -> dict[str, str]:
        return {
            "VOLUMES_DIR": str(self._volumes_dir),
            "PLUGIN_DIR": str(self._plugin_dir),
            "NAMESPACE": volume.namespace,
            "VOLUME_NAME": volume.copy_of or volume.name,
            "VOLUME_ID": volume.storage_id,
            "NODE_ID": volume.node_id,
            "NODE_POOL": volume.node_pool,
            "CAPACITY_MIN_BYTES": str(volume.requested_capacity_min_bytes),
            "CAPACITY_MAX_BYTES": str(volume.requested_capacity_max_bytes),
            "PARAMETERS": json.dumps(volume.parameters),
        }

    async def _run(self, name: str, operation: str, facts: dict[str, str], limit_s: float) -> _PluginOutput:
        async with self._running:
            # no pipes: a plugin may leave a process behind that serves its file system, and would keep them open
            with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as errors:
                process = await asyncio.create_subprocess_exec(
                    self._plugin_dir / os.path.basename(name),
                    operation,
                    env={f"DHV_{key}": value for key, value in {**facts, "OPERATION": operation}.items()},
                    stdin=asyncio.subprocess.DEVNULL,
                    stdout=out,
                    stderr=errors,
                    start_new_session=True,
                )
                try:
                    async with asyncio.timeout(limit_s):
                        code = await process.wait()
                except TimeoutError:
                    raise VolumeProblem(f"`{name} {operation}` did not finish within {limit_s:g} s") from None
                finally:
                    await kill_and_wait(process, with_group=True)
                return _parse_output(
                    name, operation, code, _tail(out, _ANSWER_BYTES_MAX), _tail(errors, _ERROR_MAX)
                )


def _remove_unfinished_restore(path: str) -> None:
    """The rest of a registered directory is the user's."""
    if os.path.lexists(f"{path}/{RESTORING}"):
        with Folder.at(path) as root:
            root.remove(RESTORING)


def _tail(file: IO[bytes], length: int) -> str:
    size = file.seek(0, os.SEEK_END)
    file.seek(max(0, size - length))
    return file.read(length).decode(errors="replace").strip()


def _parse_output(name: str, operation: str, code: int, out: str, errors: str) -> _PluginOutput:
    """Parse what a plugin has printed; `delete` need not print anything. Raises: VolumeProblem."""
    output = _PluginOutput()
    try:
        output = msgspec.json.decode(out, type=_PluginOutput)
    except (msgspec.DecodeError, RecursionError) as error:
        if not code and operation != "delete":
            raise VolumeProblem(f"the output of `{name} {operation}` cannot be read: {error}") from None
    if code:
        why = output.error[:_ERROR_MAX] or errors or "no error message"
        raise VolumeProblem(f"`{name} {operation}` failed with exit code {code}: {why}")
    return output
