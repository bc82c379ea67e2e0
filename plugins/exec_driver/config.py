"""Configuration of the exec driver: a task's `config` block and the agent's `plugin "exec"` block."""

import os

import msgspec

from plugins.alloc_user import DYNAMIC_UIDS
from plugins.exec_driver.capabilities import ALL, DEFAULT, normal
from plugins.supervisor.users import parse_ranges, range_problems

_MODES = ("private", "host")
#: top-level paths that belong to the task itself.
_OWN = ("proc", "sys", "dev", "alloc", "local", "secrets", "tmp")


def _bad_capabilities(key: str, names: list[str]) -> list[tuple[str, str]]:
    return [
        (key, f"{name!r} is not a Linux capability (expected a name such as NET_ADMIN, or all)")
        for name in names
        if "${" not in name and normal(name) not in (*ALL, "ALL")
    ]


def _misplaced(host: str, inside: str) -> str:
    """Return why a host path cannot appear at a path inside the task; "" when it can."""
    if not (os.path.isabs(host) and os.path.isabs(inside)):
        return f'expected absolute paths, as in "/usr/lib" = "/usr/lib", found {host!r} = {inside!r}'
    host, inside = os.path.normpath(host), os.path.normpath(inside)
    if host == "/" or host.split("/")[1] in ("proc", "sys", "dev"):
        return f"{host} of the host cannot be mounted; list directories below it"
    if inside == "/" or inside.split("/")[1] in _OWN:
        return f"{inside} is reserved inside a task; choose another path"
    if host == "/etc" and inside != host:
        return "/etc can be mounted only at /etc"
    return ""


class IsolationConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Keys of all isolated tasks, whatever they run. Paths are those inside the task."""

    #: The working directory, as an absolute path inside the task. The default is `/`.
    work_dir: str = ""
    #: `private` or `host`: whether the task has its own process ids. The default is the agent's `default_pid_mode`.
    pid_mode: str = ""
    #: `private` or `host`, for System V IPC. The default is the agent's `default_ipc_mode`.
    ipc_mode: str = ""
    #: Linux capabilities to add, such as `NET_ADMIN`. The agent's `allow_caps` must list them.
    cap_add: list[str] = []
    #: Linux capabilities to remove, or `all`.
    cap_drop: list[str] = []

    def problems(self) -> list[tuple[str, str]]:
        """Check rules that the types cannot express."""
        found = []
        if self.work_dir and "${" not in self.work_dir and not os.path.isabs(self.work_dir):
            found.append(("work_dir", "must be an absolute path inside the task"))
        for key in ("pid_mode", "ipc_mode"):
            if getattr(self, key) not in ("", *_MODES) and "${" not in getattr(self, key):
                found.append((key, f"must be private or host, not {getattr(self, key)!r}"))
        return (
            found + _bad_capabilities("cap_add", self.cap_add) + _bad_capabilities("cap_drop", self.cap_drop)
        )


class ExecConfig(IsolationConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A task's `config` block."""

    #: The program: an absolute path inside the task, or a name that is searched in `/local`, `/` and `PATH`.
    command: str
    #: Its arguments.
    args: list[str] = []
    #: Run the command below `/bin/sh`, because process 1 ignores most signals. Signals then go to all processes.
    init: bool = False

    def problems(self) -> list[tuple[str, str]]:
        """Check rules that the types cannot express."""
        found = [] if self.command.strip() else [("command", "must not be empty")]
        return found + super().problems()


class AllowedModes(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Namespaces of the host that jobs may request: `["host"]`."""

    #: The values of `pid_mode` that jobs may use besides `private`: `["host"]`.
    pid: tuple[str, ...] = ()
    #: The same for `ipc_mode`.
    ipc: tuple[str, ...] = ()


class ExecPluginConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The agent's plugin block."""

    #: Do not use pivot_root(2), for nodes whose root file system is a RAM disk.
    no_pivot_root: bool = False
    #: The `pid_mode` of tasks that set none.
    default_pid_mode: str = "private"
    #: The `ipc_mode` of tasks that set none.
    default_ipc_mode: str = "private"
    #: The host namespaces that jobs may ask for.
    allowed_modes: AllowedModes = AllowedModes()
    #: Host paths, each with its path inside the task. They replace the default system directories and `/etc`.
    chroot_env: dict[str, str] = {}
    #: The user ids from which each allocation gets its own; if empty, all allocations run as `nobody`.
    dynamic_uids: str = DYNAMIC_UIDS
    #: The capabilities that `cap_add` may ask for. The default set is always allowed.
    allow_caps: list[str] = msgspec.field(default_factory=lambda: list(DEFAULT))
    #: User ids and ranges, such as `0,10-20`, that tasks may not run as.
    denied_host_uids: str = ""
    #: The same for group ids.
    denied_host_gids: str = ""
    #: Allow `user = "root"`.
    allow_root: bool = False
    #: The most processes and threads of one task; 0 means no limit.
    pids_limit: int = 8192

    def problems(self) -> list[tuple[str, str]]:
        """Check rules that the types cannot express."""
        found = _bad_capabilities("allow_caps", self.allow_caps)
        found += [
            (f"chroot_env.{host}", why)
            for host, inside in self.chroot_env.items()
            if (why := _misplaced(host, inside))
        ]
        found += range_problems(self, "denied_host_uids", "denied_host_gids", "dynamic_uids")
        if not found and any(0 in part for part in parse_ranges(self.dynamic_uids)):
            found.append(("dynamic_uids", "must not include 0, which is root"))
        for key in ("default_pid_mode", "default_ipc_mode"):
            if getattr(self, key) not in _MODES:
                found.append((key, f"must be private or host, not {getattr(self, key)!r}"))
        for key in ("pid", "ipc"):
            if wrong := set(getattr(self.allowed_modes, key)) - set(_MODES):
                found.append((f"allowed_modes.{key}", f"must be private or host, not {min(wrong)!r}"))
        if self.pids_limit < 0:
            found.append(("pids_limit", "must not be negative"))
        return found
