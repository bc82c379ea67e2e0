"""Turns volumes, mount blocks and the node's own mounts into the engine's Mounts and Binds.

Theory: a relative host path starts in the task's directory. It must stay inside the allocation, even after symbolic
links are followed, because a task may have created one. Every other host path needs the operator's `volumes { enabled =
true }`, or must be below its `allowed_paths`. The three directories of each task, and the mounts that the agent has
resolved from host volumes, come from the agent itself and are always allowed.

Pure except for `keep_anonymous`, `is_empty`, `resolve`, which follows symbolic links, and `hold`, which prevents that
they are changed (see pins).
"""

import json
import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import PurePosixPath
from typing import Any, Final
from urllib.parse import quote

from msgspec.structs import replace

from plugins.docker_driver.config import DockerConfig, MountBlock
from plugins.docker_driver.permissions import refuse
from plugins.docker_driver.settings import DockerSettings
from plugins.driver import DriverError, Mount, TaskConfig
from plugins.folder import Folder

#: where images written for Nomad expect these directories.
ALLOC_PATH: Final = "/alloc"
LOCAL_PATH: Final = "/local"
SECRETS_PATH: Final = "/secrets"
#: mount propagation: the word in the job file -> the kernel's word.
PROPAGATION: Final = {
    "private": "rprivate",
    "host-to-task": "rslave",
    "bidirectional": "rshared",
}
Resolve = Callable[[str], str]
#: (an allocation's directory, a path in it, whether to create it) -> the path for the engine.
Hold = Callable[[str, str, bool], str]


def as_it_is(root: str, inside: str, make: bool) -> str:
    """The path itself, whose target the allocation's tasks can change."""
    return f"{root}/{inside}".rstrip("/")


def task_mounts(
    task: TaskConfig,
    config: DockerConfig,
    settings: DockerSettings,
    resolve: Resolve = os.path.realpath,
    hold: Hold = as_it_is,
    *,
    shows_names: bool = False,
) -> tuple[list[dict[str, Any]], list[str]]:
    """The engine's `Mounts` and `Binds`. Raises DriverError for host paths that are not allowed.

    `shows_names`: with the node's files for the network of the allocation.
    """
    own = {
        ALLOC_PATH: task.alloc_dir,
        LOCAL_PATH: f"{task.task_dir}/local",
        SECRETS_PATH: f"{task.task_dir}/secrets",
    }
    # an image may expect its own files at one of these paths
    wanted = [each.task_path for each in task.mounts] + [
        each.target for each in (*config.mount, *config.mounts)
    ]
    for target in (*wanted, *(text.split(":")[1] for text in config.volumes if ":" in text)):
        own.pop(os.path.normpath(target), None)
    mounts: list[dict[str, Any]] = []
    binds: list[str] = []
    if label := settings.volumes.selinuxlabel:
        # only a bind can have a label, and without a label SELinux denies the container access. `Z` would lock out the
        # other containers of the allocation, which share this directory
        labels = {ALLOC_PATH: label.lower()}
        binds += [f"{source}:{target}:{labels.get(target, label)}" for target, source in own.items()]
    else:
        mounts += [_bind(source, target) for target, source in own.items()]
    for mount in (*task.mounts, *task.devices.mounts):
        # a source with flags is read-only already where it should be. Asked for that, the engine would clear the others
        read_only = mount.read_only and not mount.flags
        propagation = (
            "" if mount.propagation == "private" else mount.propagation
        )  # the default of a volume_mount
        if mount.subpath:
            source = _subpath(task, mount, settings, (resolve, hold))
            mounts.append(_bind(source, mount.task_path, read_only, propagation))
        elif mount.populate and is_empty(mount.host_path):
            mounts.append(_populated(mount.host_path, mount.task_path, read_only))
        else:
            mounts.append(_bind(mount.host_path, mount.task_path, read_only, propagation))
    for block in (*config.mount, *config.mounts):
        if block.target not in tmpfs_with_options(config):
            mounts.append(_mount(task, block, settings, (resolve, hold)))
    binds += [_volume(task, text, config, settings, (resolve, hold)) for text in config.volumes]
    _refuse_doubles(mounts, binds)
    if shows_names and task.network is not None:
        names = {"/etc/hosts": task.network.hosts_file, "/etc/resolv.conf": task.network.resolver_file}
        taken = mount_targets(mounts, binds)
        mounts += [_bind(source, target) for target, source in names.items() if target not in taken]
    return mounts, binds


def _subpath(task: TaskConfig, mount: Mount, settings: DockerSettings, ways: tuple[Resolve, Hold]) -> str:
    """A link that leaves the volume counts as a host path. Raises: DriverError, OSError."""
    resolve, hold = ways
    root = resolve(mount.host_path)
    real = PurePosixPath(resolve(f"{root}/{mount.subpath}"))
    if not real.is_relative_to(root):
        what = f"mount of {mount.task_path}: {mount.subpath} is a link that leaves its volume"
        if mount.is_confined:
            raise DriverError(f"{what}, which a rehearsal does not follow; mount {real} in its place")
        # a task may have planted it, so `enabled` is not enough
        strict = replace(settings, volumes=replace(settings.volumes, enabled=False))
        return _host_path(task, str(real), what, strict, ways, read_only=mount.read_only)
    parts = real.relative_to(root).parts
    if not os.path.lexists(real):
        with Folder.at(root) as top:
            top.reach(parts, make=0o755).close()
    return hold(root, "/".join(parts), False)


def tmpfs_with_options(config: DockerConfig) -> dict[str, str]:
    """The engine's `Tmpfs`, because its `Mounts` take only a size and a mode."""
    found = {}
    for block in (*config.mount, *config.mounts):
        if (given := block.tmpfs_options) is not None and given.options:
            options = ["ro" if block.readonly else "rw", given.options.rstrip(",")]
            if given.size:
                options.append(f"size={given.size}")
            if given.mode:
                options.append(f"mode={given.mode:o}")
            found[block.target] = ",".join(options)
    return found


def take_fills(host: dict[str, Any], *, only_read_only: bool) -> list[dict[str, Any]]:
    """Turn the volumes that are to be filled into binds, and return them in their writable form."""
    fills = []
    for at, mount in enumerate(host["Mounts"]):
        is_fill = mount["Type"] == "volume" and "Source" not in mount
        if is_fill and (mount["ReadOnly"] or not only_read_only):
            fills.append(mount | {"ReadOnly": False})
            source = mount["VolumeOptions"]["DriverConfig"]["Options"]["device"]
            host["Mounts"][at] = _bind(source, mount["Target"], mount["ReadOnly"])
    return fills


def _bind(source: str, target: str, read_only: bool = False, propagation: str = "") -> dict[str, Any]:
    return {
        "Type": "bind",
        "Source": source,
        "Target": target,
        "ReadOnly": read_only,
        **_propagation(propagation),
    }


def is_empty(directory: str) -> bool:
    """Whether a directory has no entries. Blocking. Raises: OSError."""
    with os.scandir(directory) as entries:
        return next(entries, None) is None


def _populated(source: str, target: str, read_only: bool) -> dict[str, Any]:
    """The engine fills only volumes. So the directory is bound to an anonymous one, whose removal keeps the data."""
    driver = {"Name": "local", "Options": {"type": "none", "o": "bind", "device": source}}
    return {
        "Type": "volume",
        "Target": target,
        "ReadOnly": read_only,
        "VolumeOptions": {"DriverConfig": driver},
    }


def keep_anonymous(task: TaskConfig, host: dict[str, Any], declared: Iterable[str], hold: Hold) -> None:
    """Give the anonymous volumes in a `HostConfig`, and those that the image has `declared`, lasting directories.

    Blocking. Raises: OSError, DriverError.
    """
    mounts: list[dict[str, Any]] = host["Mounts"]
    taken = {*mount_targets(mounts, host.get("Binds") or []), *(host.get("Tmpfs") or ())}
    targets = {os.path.normpath("/" + each.lstrip("/")) for each in declared}
    mounts += [{"Type": "volume", "Source": "", "Target": each} for each in sorted(targets - taken)]
    above, name = os.path.split(task.anonymous_volumes_dir)
    for at, mount in enumerate(mounts):
        options = mount.get("VolumeOptions", {})
        if mount["Type"] == "volume" and mount.get("Source") == "" and "DriverConfig" not in options:
            inside = anonymous_folder(
                task.alloc_name.rpartition("[")[2].rstrip("]"), task.task, mount["Target"]
            )
            with Folder.at(above) as parent, parent.make(name, 0o700) as root:
                root.reach(inside.split("/"), make=0o755).close()
            source, fills = hold(task.anonymous_volumes_dir, inside, False), False
            # an agent without root cannot list the directory of another user, which has been filled already
            with suppress(PermissionError):
                fills = is_empty(source) and not options.get("NoCopy")
            is_read_only = task.only_reads_anonymous_volumes or mount.get("ReadOnly", False)
            mounts[at] = (_populated if fills else _bind)(source, mount["Target"], is_read_only)


def anonymous_folder(index: str, task: str, target: str) -> str:
    """The path of one anonymous volume in the directory of its group."""
    return f"{index}/{task}/{quote(os.path.normpath(target).strip('/'), safe='')}"


def _propagation(wanted: str) -> dict[str, Any]:
    """The options for a propagation mode. Without one the engine chooses: `rprivate`, except for sources that contain
    its own directory, such as `/`, where it refuses that and uses `rslave`."""
    return {"BindOptions": {"Propagation": PROPAGATION.get(wanted, wanted)}} if wanted else {}


def _host_path(
    task: TaskConfig,
    source: str,
    what: str,
    settings: DockerSettings,
    ways: tuple[Resolve, Hold],
    *,
    read_only: bool,
    make: bool = False,
) -> str:
    """The absolute host path of a source, for the engine. Raises DriverError when it is not allowed."""
    resolve, hold = ways
    path = source if source.startswith("/") else os.path.normpath(f"{task.task_dir}/{source}")
    if settings.volumes.enabled:
        return path
    alloc_root = PurePosixPath(resolve(str(PurePosixPath(task.task_dir).parent)))
    real = PurePosixPath(resolve(path))
    if real != alloc_root and alloc_root not in real.parents:
        allowed = [*map(PurePosixPath, settings.volumes.allowed_paths)]
        # a task could replace a folder inside another allowed one by a link
        for root in (resolve(str(each)) for each in allowed if not {*each.parents} & {*allowed}):
            if real.is_relative_to(root):
                return hold(root, "/".join(real.relative_to(root).parts), make)
        raise refuse(
            f"{what}: host path {source!r} is outside of the allocation's directory",
            f"volumes {{ allowed_paths = {json.dumps([*settings.volumes.allowed_paths, str(real)])} }}",
        )
    inside = real.relative_to(alloc_root).parts
    if not read_only and len(inside) < 2 and inside not in (("alloc",), (task.task,)):
        raise DriverError(
            f"{what}: host path {source!r} contains the directories of other tasks; mount a path "
            "inside it, or mount it read-only"
        )
    return hold(str(alloc_root), "/".join(inside), make)


def _own_file(task: TaskConfig, source: str, what: str, hold: Hold) -> str:
    """The source of a restricted namespace's bind, whatever host paths the agent allows. Raises: DriverError."""
    parts = PurePosixPath(source).parts
    if parts[0] not in ("local", "secrets") or ".." in parts:
        raise DriverError(f"{what}: a restricted namespace may bind only paths below local/ and secrets/")
    root, task_folder = os.path.split(task.task_dir)
    inside = "/".join((task_folder, *parts))
    held = hold(root, inside, False)
    if held == as_it_is(root, inside, False):
        raise DriverError(
            f"{what}: a restricted namespace gets bind mounts only from an agent that runs as root, in the "
            "mount namespace of the container engine; use a volume"
        )
    return held


def _mount(
    task: TaskConfig, block: MountBlock, settings: DockerSettings, ways: tuple[Resolve, Hold]
) -> dict[str, Any]:
    mount: dict[str, Any] = {"Type": block.type, "Target": block.target, "ReadOnly": block.readonly}
    if block.type == "bind":
        what = f"mount of {block.target}"
        if task.restricted:
            mount["Source"] = _own_file(task, block.source, what, ways[1])
        else:
            mount["Source"] = _host_path(task, block.source, what, settings, ways, read_only=block.readonly)
        wanted = block.bind_options.propagation if block.bind_options else ""
        mount |= _propagation(wanted)
    elif block.type == "volume":
        mount["Source"] = block.source
        options = block.volume_options
        if options is not None:
            mount["VolumeOptions"] = {"NoCopy": options.no_copy, "Labels": options.labels}
            if options.driver_config is not None:
                if not settings.volumes.enabled:
                    what = f"mount of {block.target}: a volume's driver_config is not allowed on this node"
                    raise refuse(what, "volumes { enabled = true }")
                mount["VolumeOptions"]["DriverConfig"] = {
                    "Name": options.driver_config.name,
                    "Options": options.driver_config.options,
                }
    elif block.tmpfs_options is not None:
        mount["TmpfsOptions"] = {
            "SizeBytes": block.tmpfs_options.size,
            "Mode": block.tmpfs_options.mode,
        }
    return mount


def _volume(
    task: TaskConfig, text: str, config: DockerConfig, settings: DockerSettings, ways: tuple[Resolve, Hold]
) -> str:
    """One entry of `volumes` as the engine's bind string."""
    source, target, *rest = text.split(":")
    options = rest[0] if rest else ""
    if not target.startswith("/"):
        raise DriverError(f"volume {text!r}: expected an absolute path in the container, found {target!r}")
    # podman's overlays write into the folders that these options name
    if ("upperdir" in options or "workdir" in options) and not settings.volumes.enabled:
        what = f"volume {text!r}: upperdir and workdir are host paths, which are not allowed on this node"
        raise refuse(what, "volumes { enabled = true }")
    if not config.volume_driver:
        read_only = "ro" in options.split(",")
        source = _host_path(task, source, f"volume {text!r}", settings, ways, read_only=read_only, make=True)
    label = settings.volumes.selinuxlabel
    if label and label not in options.split(","):
        options = f"{options},{label}" if options else label
    return f"{source}:{target}:{options}" if options else f"{source}:{target}"


def mount_targets(mounts: list[dict[str, Any]], binds: list[str]) -> list[str]:
    """All paths in the container where something is mounted."""
    targets = [str(mount["Target"]) for mount in mounts] + [bind.split(":")[1] for bind in binds]
    return list(map(os.path.normpath, targets))


def _refuse_doubles(mounts: list[dict[str, Any]], binds: list[str]) -> None:
    """Refuse two mounts with the same target, because the engine's own error does not name it."""
    seen: set[str] = set()
    for plain in mount_targets(mounts, binds):
        if plain in seen:
            raise DriverError(f"two mounts have the same path in the container: {plain}")
        seen.add(plain)
