"""Makes host volumes visible to a task.

Theory: if a driver can mount, it gets the volumes as mounts. raw_exec cannot: its tasks run in the host's file system.
There a volume appears below the task's directory, at the destination without its leading `/`: `/srv/data` is
TASK_DIR/srv/data, a relative path in the task's working directory. A writable volume is a symbolic link there. A
read-only volume is a read-only bind mount, which needs root; without root it is refused with the reason. A volume is
read-only if the operator, the group's volume or the task's mount says so. A volume with `mount_flags` is always mounted
by the node, in the task's `private` directory for a driver that mounts it again, so that all drivers have the flags.

Nothing is created through a symbolic link, because an earlier attempt of the task may have created that link
(`plugins.folder`).
"""

import errno
import os
from collections.abc import Collection, Mapping
from pathlib import Path

from msgspec.structs import replace

from daemon.model.job import Task, TaskGroup, VolumeMount, VolumeRequest
from daemon.model.node import HostVolume
from daemon.model.storage.volume import MOUNT_FLAGS, source_of
from daemon.node.env.interpolate import Interpolator
from plugins import mounts
from plugins.driver import Capabilities, DriverError, Mount
from plugins.folder import Folder

_PROPAGATION = {
    "": "private",
    "private": "private",
    "host-to-task": "host-to-task",
    "bidirectional": "bidirectional",
}


class CreatedVolume(HostVolume, frozen=True, kw_only=True):
    """A directory that encamp has created, so that nothing else depends on its labels."""


def volume_mounts(
    task: Task,
    group: TaskGroup,
    volumes: Mapping[str, HostVolume],
    interpolator: Interpolator,
    index: int,
    csi: Collection[str] = (),
) -> tuple[Mount, ...]:
    """The mounts of host volumes that a task requests. Raises DriverError when a volume does not exist.

    `index` is the allocation's number. A volume with `per_alloc` has it in its source: `data[3]`. `csi`: the ids
    of the allocation's CSI volumes.
    """
    wanted = []
    for mount in task.volume_mounts:
        request = group.volumes.get(mount.volume)
        if request is None:
            raise DriverError(
                f"volume_mount names volume {mount.volume!r}, which group {group.name!r} does not have"
            )
        source = source_of(request, index)
        if request.type == "csi" and source in csi:
            continue
        volume = volumes.get(source)
        if volume is None:
            known = ", ".join(sorted(volumes)) or "none"
            raise DriverError(f"this node has no host volume {source!r} (it has: {known})")
        if not os.path.isdir(volume.path):
            raise DriverError(
                f"host volume {source!r} is at {volume.path}, which is not a directory on this node"
            )
        wanted.append(_mount(mount, volume, request, interpolator))
    return tuple(wanted)


def csi_mounts(
    task: Task,
    group: TaskGroup,
    paths: Mapping[str, str],
    interpolator: Interpolator,
    index: int,
    of_driver: Capabilities,
) -> tuple[Mount, ...]:
    """The mounts of CSI volumes that a task requests. `paths`: where their plugins have mounted them."""
    # Without flags, `show` would create a symbolic link, which only the agent's user could follow to the volume.
    # Any flag makes it create a bind mount instead.
    flags = ("nodev",) if not of_driver.mounts and mounts.can_mount() else ()
    wanted = []
    for mount in task.volume_mounts:
        request = group.volumes[mount.volume]
        if request.type != "csi":
            continue
        if path := paths.get(source_of(request, index)):
            volume = HostVolume(name=mount.volume, path=path)
            wanted.append(replace(_mount(mount, volume, request, interpolator), flags=flags))
    return tuple(wanted)


def _mount(
    mount: VolumeMount, volume: HostVolume, request: VolumeRequest, interpolator: Interpolator
) -> Mount:
    propagation = _PROPAGATION.get(mount.propagation_mode)
    if propagation is None:
        raise DriverError(f"unknown propagation_mode {mount.propagation_mode!r} of volume {mount.volume!r}")
    return Mount(
        host_path=volume.path,
        task_path=interpolator.text(mount.destination),
        read_only=volume.read_only or request.read_only or mount.read_only or "ro" in request.mount_flags,
        # a request of the type `csi` may have flags that only its storage knows
        flags=tuple(flag for flag in request.mount_flags if flag in MOUNT_FLAGS and flag not in ("ro", "rw")),
        propagation=propagation,
        populate=mount.populate,
        subpath=mount.subpath,
        selinux_label=mount.selinux_label or ("z" if isinstance(volume, CreatedVolume) else ""),
    )


def show(
    wanted: tuple[Mount, ...], task_dir: Path, capabilities: Capabilities, driver: str
) -> tuple[Mount, ...]:
    """Create the mounts in the task's directory if the driver cannot mount. Returns those that the driver has to mount.

    Blocking. Raises: DriverError, OSError.
    """
    if capabilities.mounts or not wanted:
        return tuple(
            _staged(mount, task_dir, at) if mount.flags else mount for at, mount in enumerate(wanted)
        )
    if capabilities.fs_isolation != "none":
        raise DriverError(f"driver {driver!r} cannot mount host volumes")
    with Folder.at(task_dir.parent) as root, root.folder(task_dir.name) as folder:
        for mount in wanted:
            *parts, name = _parts(mount.task_path)
            with _parent(folder, parts, mount.task_path) as parent:
                if mount.read_only or mount.flags:
                    _bind(mount, parent, name)
                else:
                    _link(mount, parent, name)
    return ()


def _staged(mount: Mount, task_dir: Path, number: int) -> Mount:
    """Bind the volume with its flags in the task's `private` directory, from where the driver mounts it."""
    name = f"volume-{number}"
    with Folder.at(task_dir.parent) as root, root.reach((task_dir.name, "private")) as private:
        _bind(mount, private, name)
    return replace(mount, host_path=str(task_dir / "private" / name))


def _parts(destination: str) -> list[str]:
    parts = [part for part in destination.split("/") if part not in ("", ".")]
    if not parts or ".." in parts:
        raise DriverError(f"destination {destination!r} of a volume_mount is not inside the task's directory")
    return parts


def _parent(folder: Folder, parts: list[str], destination: str) -> Folder:
    try:
        return folder.reach(parts, make=0o755)
    except NotADirectoryError:
        raise DriverError(
            f"destination {destination!r} of a volume_mount passes through a symbolic link or a file"
        ) from None


def _link(mount: Mount, parent: Folder, name: str) -> None:
    """Make `name` a symbolic link to the volume. A link to another place is replaced."""
    try:
        if os.readlink(name, dir_fd=parent.fd) == mount.host_path:
            return
        os.unlink(name, dir_fd=parent.fd)
    except FileNotFoundError:
        pass  # the first attempt of the task
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        raise DriverError(
            f"something is already at the destination {mount.task_path!r} of a volume_mount"
        ) from None
    os.symlink(mount.host_path, name, dir_fd=parent.fd)


def _bind(mount: Mount, parent: Folder, name: str) -> None:
    """Bind-mount the volume at `name`, unless it is mounted there already."""
    try:
        with parent.make(name, 0o755) as target:
            if mounts.mount_of(target) != mounts.mount_of(parent):
                wanted = os.stat(mount.host_path)  # path: no task can replace the root of a volume
                if os.path.samestat(os.fstat(target.fd), wanted):
                    return
                mounts.unmount(target)  # a restore has given the volume another directory
    except NotADirectoryError:
        raise DriverError(
            f"the destination {mount.task_path!r} of a volume_mount is a symbolic link or a file"
        ) from None
    flags = ("ro", "nosuid", "nodev", *mount.flags) if mount.read_only else mount.flags
    try:
        mounts.bind_with(flags, mount.host_path, parent, name)
    except OSError as error:
        raise DriverError(
            f"the volume for {mount.task_path!r} "
            f"{'has mount_flags' if mount.flags else 'is read-only'}: that needs an agent with "
            f"permission to mount ({error.strerror}); the volume was not mounted"
        ) from error
