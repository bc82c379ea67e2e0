"""The exec driver: runs a command isolated by runc or crun, as a child of the supervisor.

Theory: the runtime only launches the task. `run --detach` sets up the container, writes the pid of its first process,
and exits. The supervisor is a subreaper, so it becomes the parent of that process and treats it like any other task. So
only the task itself outlives the agent, and the supervisor does the recovery. Tasks do not run as root unless the
operator allows it. If the job names no user, the allocation has its own (`alloc_user`).

Not here: downloads. A task's files come from the node and from the host.
"""

import asyncio
import grp
import json
import os
import pwd
import shutil
import stat
from contextlib import suppress
from pathlib import Path
from typing import Any, ClassVar, cast

import msgspec

from plugins import configblock, memory_files, mounts
from plugins.alloc_user import SHARED, own_user
from plugins.cgroups.detect import ENABLE_MEMORY, Machine
from plugins.cgroups.group import signal_members
from plugins.cgroups.layout import plan_for_runtime
from plugins.common import TaskView
from plugins.driver import (
    Attachment,
    Capabilities,
    DriverContext,
    DriverError,
    ExecIO,
    ExitResult,
    Fingerprint,
    TaskConfig,
    TaskHandle,
    TaskNotFound,
)
from plugins.exec_driver import runtime
from plugins.exec_driver.bundle import Wanted, configuration, device_files
from plugins.exec_driver.capabilities import choose
from plugins.exec_driver.config import ExecConfig, ExecPluginConfig
from plugins.exec_driver.etc import PublicEtc
from plugins.exec_driver.init import INIT
from plugins.exec_driver.root import ETC, Piece, find_inside, view
from plugins.exec_driver.runtime import Runtime
from plugins.folder import Folder
from plugins.supervisor.commands import DEFAULT_PATH, signal_number
from plugins.supervisor.driver import SupervisedDriver
from plugins.supervisor.streams import run_command
from plugins.supervisor.types import CommandSpec, Launcher, LogTarget, ProcessSpec, StartFailed, key_of
from plugins.supervisor.users import Account, check_allowed, find_account, parse_ranges
lazy from plugins.supervisor.attached import start_attached

#: the runtime's name for a container's definition.
_CONFIG = "config.json"


def _remove_bundle(bundle: Path) -> None:
    with suppress(OSError):
        memory_files.remove(str(bundle), _CONFIG)
    shutil.rmtree(bundle, ignore_errors=True)


async def _remove(used: Runtime, bundle: Path, key: str) -> None:
    """Remove a container whose processes have exited, and its bundle. Raises: DriverError."""
    state = used.state_dir / key
    if not os.path.exists(used.program) or used.is_damaged(key):
        # the runtime was uninstalled, or would refuse for ever; these files are all that is left
        shutil.rmtree(state, ignore_errors=True)
    elif state.exists():
        status, output = await runtime.call(used.command(bundle, "delete", "--force", key))
        if status != 0 and state.exists():
            words = runtime.complaint(bundle) or output.strip()
            raise DriverError(f"{used.name} cannot remove container {key}: {words}", recoverable=True)
    _remove_bundle(bundle)


class ExecDriver(SupervisedDriver):
    """Runs `command` with `args` in a container that consists of the host's own files."""

    name = "exec"
    capabilities: ClassVar[Capabilities] = Capabilities(
        fs_isolation="chroot", network_modes=("host", "none", "bridge"), mounts=True
    )
    task_config: ClassVar[type[msgspec.Struct]] = ExecConfig
    plugin_config = ExecPluginConfig

    def __init__(self, context: DriverContext) -> None:
        super().__init__(context)
        self._config = configblock.decode(ExecPluginConfig, context.config)
        self._bundles = context.data_dir / "bundles"
        self._etc = PublicEtc(context.data_dir / "etc", self._bundles)
        self._runtime = Runtime(runtime.find_program(), context.data_dir / "runtime")

    async def fingerprint(self) -> Fingerprint:
        """Check for a runtime, the necessary rights, and the supervisor."""
        why = self._missing()
        gone = {"driver.exec": "", "driver.exec.runtime": ""}
        if why:
            return Fingerprint(health="undetected", attributes=gone, description=why)
        assert self.context.supervisor is not None
        if self.context.supervisor.problem:
            return Fingerprint(
                health="unhealthy", attributes=gone, description=self.context.supervisor.problem
            )
        found = await runtime.version(self._runtime.program)
        if not found:
            return Fingerprint(
                health="unhealthy", attributes=gone, description=f"{self._runtime.program} --version fails"
            )
        return Fingerprint(attributes={"driver.exec": "1", "driver.exec.runtime": found})

    def _missing(self) -> str:
        """Return why the driver cannot work here; "" when it can."""
        if self.context.supervisor is None:
            return "this agent runs no supervisor"
        machine, why = self.context.supervisor.cgroups()
        program = runtime.find_program()
        if not program:
            return "no OCI runtime: neither runc nor crun is on the PATH"
        if os.path.basename(program) == "crun" and machine is not None and "unified" in machine.roots:
            return (
                "crun cannot work with this machine's hybrid cgroups (v1 and v2 mounted together); runc can"
            )
        # the runtime may have been installed since the last check
        self._runtime = self._runtime._replace(program=program)
        if os.geteuid() != 0:
            return f"needs root to create namespaces and cgroups; the agent runs as uid {os.geteuid()}"
        if machine is not None and "memory" not in machine.controllers:
            return f"the memory cgroup is off; {ENABLE_MEMORY}"
        return why

    async def start(self, task: TaskConfig) -> TaskHandle:
        """Write the bundle and start it with the runtime."""
        if why := self._missing():
            raise DriverError(f"driver {self.name!r} cannot work on this node: {why}")
        config = configblock.decode_task(ExecConfig, task.config)
        machine = self.supervisor.machine
        assert machine is not None
        key = key_of(task.id)
        bundle = self._bundles / key
        state: dict[str, Any] = {
            "cgroup": plan_for_runtime(
                machine, self.supervisor.cgroup_parent, self.supervisor.cgroup_of(task.id)
            ),
            "bundle": str(bundle),
            "runtime": self._runtime.program,
        }
        if config.init:
            state["has_init"] = True
        try:
            # after a crash of the agent the task may be running already; then its bundle must not change
            return self.remember(await self.supervisor.recover(task.id), state)
        except TaskNotFound:
            pass
        self._check_modes(config)
        account = await asyncio.to_thread(self._account, task)
        try:
            etc = await asyncio.to_thread(self._etc_of, task)
        except OSError as error:
            raise DriverError(f"cannot copy /etc for the task: {error}", recoverable=True) from error
        wanted = self._wanted(task, config, account, machine, etc)
        # the supervisor knows no such task, so a container of this name is left from before a boot
        shutil.rmtree(self._runtime.state_dir / key, ignore_errors=True)
        self._write(bundle, wanted)
        try:
            info = await self.supervisor.start(self._spec(task, account, bundle, key, state))
        except StartFailed as error:
            words = runtime.complaint(bundle) or str(error)
            await _remove(self._runtime, bundle, key)
            raise DriverError(f"{self._runtime.name} cannot run {wanted.argv[0]!r}: {words}") from error
        if task.limits.memory_max_mb:
            await self.supervisor.protect_reservations(grown=True)
        return self.remember(info, state)

    @classmethod
    def takes_one_off_runs(cls) -> bool:
        return True

    async def start_attached(self, task: TaskConfig) -> tuple[TaskHandle, Attachment]:
        return await start_attached(self.start, task, self.context.data_dir, runtime_makes_terminal=True)

    def _etc_of(self, task: TaskConfig) -> list[Piece]:
        shown = map(os.path.normpath, self._config.chroot_env or [ETC])
        return with_own_files(self._etc.pieces(), task.task_dir) if ETC in shown else []

    def _check_modes(self, config: ExecConfig) -> None:
        """Raise DriverError if the task requests a namespace of the host that the operator has not allowed."""
        allowed = self._config.allowed_modes
        for kind, wanted, default, modes in (
            ("pid", config.pid_mode, self._config.default_pid_mode, allowed.pid),
            ("ipc", config.ipc_mode, self._config.default_ipc_mode, allowed.ipc),
        ):
            if wanted == "host" and wanted != default and wanted not in modes:
                raise DriverError(
                    f'{kind}_mode = "host" is not allowed on this node; the operator can allow it with '
                    f'allowed_modes {{ {kind} = ["host"] }} in the agent\'s plugin "{self.name}" block'
                )

    def _account(self, task: TaskConfig) -> Account:
        account = find_account(task.user or SHARED)
        if not task.user:
            own = own_user(Path(task.task_dir).parent, parse_ranges(self._config.dynamic_uids))
            if own is not None:
                # inside the task this user has the name of the shared one, because some programs need a user name
                account = account._replace(uid=own, gid=own, groups=[own])
        if account.uid == 0 and not self._config.allow_root:
            raise DriverError(
                f"driver {self.name!r} may not run as root; the operator allows it by "
                f'`plugin "{self.name}" {{ config {{ allow_root = true }} }}`'
            )
        check_allowed(self.name, account, self._config.denied_host_uids, self._config.denied_host_gids)
        return account

    def _wanted(
        self,
        task: TaskConfig,
        config: ExecConfig,
        account: Account,
        machine: Machine,
        etc: list[Piece],
    ) -> Wanted:
        if task.network_mode not in self.capabilities.network_modes:
            raise DriverError(
                f"driver {self.name!r} supports the network modes host, none and bridge, not {task.network_mode!r}"
            )
        capabilities, refused = choose(config.cap_add, config.cap_drop, self._config.allow_caps)
        if refused:
            raise DriverError(
                f'cap_add: {", ".join(refused)} not allowed by this node\'s `plugin "{self.name}"` block'
                " (allow_caps)"
            )
        pieces = view(task, self._config.chroot_env, etc)
        env = {"PATH": DEFAULT_PATH, **task.env}
        command, *args = task.run_command or (config.command, *config.args)
        program = find_inside(command, env["PATH"], pieces, task.task_dir)
        return Wanted(
            argv=[*(INIT if config.init else ()), program, *args],
            terminal=task.run.terminal if task.run else None,
            env=env,
            work_dir=config.work_dir or "/",
            account=account,
            task_dir=task.task_dir,
            pieces=pieces,
            capabilities=capabilities,
            host_pid=(config.pid_mode or self._config.default_pid_mode) == "host",
            host_ipc=(config.ipc_mode or self._config.default_ipc_mode) == "host",
            network=task.network_mode,
            shared_network=task.network if task.network_namespace else None,
            limits=task.limits,
            pids_limit=self._config.pids_limit,
            cgroup_path=f"/{self.supervisor.cgroup_parent}/{self.supervisor.cgroup_of(task.id)}",
            has_weight=machine.version == 2,
            has_swap=_has_swap(machine),
            has_recursive_read_only=_kernel() >= (5, 12),
            devices=device_files(task.devices.nodes, account.uid),
            is_restricted=task.restricted,
        )

    def _write(self, bundle: Path, wanted: Wanted) -> None:
        try:
            _remove_bundle(bundle)
            bundle.mkdir(mode=0o700, parents=True)
            self._runtime.state_dir.mkdir(mode=0o700, exist_ok=True)
            self._etc.note(bundle, wanted.pieces)
            pieces = name_account(wanted.account, wanted.pieces, bundle)
            # it contains the environment, which may contain secrets
            private = Path(memory_files.memory_path(str(bundle), _CONFIG))
            private.write_text(json.dumps(configuration(wanted._replace(pieces=pieces))))
            if private.parent != bundle:
                (bundle / _CONFIG).symlink_to(private)
        except OSError as error:
            raise DriverError(
                f"cannot write the container's files in {bundle}: {error}", recoverable=True
            ) from error

    def _spec(
        self, task: TaskConfig, account: Account, bundle: Path, key: str, state: dict[str, Any]
    ) -> ProcessSpec:
        options = ["--no-pivot"] if self._config.no_pivot_root else []
        if task.run is not None and task.run.console_socket:
            options += ["--console-socket", task.run.console_socket]
        pid_file = str(bundle / "pid")
        return ProcessSpec(
            id=task.id,
            argv=self._runtime.command(
                bundle, "run", "--detach", "--bundle", str(bundle), "--pid-file", pid_file, *options, key
            ),
            env={"PATH": os.environ.get("PATH", DEFAULT_PATH)},
            log_uid=account.uid,
            cgroup=cast(dict[str, Any], state["cgroup"]),
            logs=LogTarget.of(task.logs, task.task),
            launcher=Launcher(pid_file=pid_file),
            stdio=list(task.run.stdio) if task.run else [],
        )

    async def stop(self, task_id: str, signal: str, timeout_s: float) -> None:
        if self._has_init(task_id) and timeout_s > 0:
            with suppress(TaskNotFound):
                # the init must know of the stop before its child ends
                await super().signal(task_id, "SIGTERM")
                await self.signal(task_id, signal or "SIGTERM")
        await super().stop(task_id, signal, timeout_s)

    async def signal(self, task_id: str, signal: str) -> None:
        if not self._has_init(task_id):
            await super().signal(task_id, signal)
            return
        known = self.known(task_id)
        await asyncio.to_thread(signal_members, known.state["cgroup"], signal_number(signal), known.info.pid)

    def _has_init(self, task_id: str) -> bool:
        return task_id in self.tasks and "has_init" in self.tasks[task_id].state

    async def destroy(self, task_id: str) -> None:
        """Kill the task, and remove the container and its bundle."""
        used = self._runtime_of(task_id)
        await super().destroy(task_id)
        key = key_of(task_id)
        await _remove(used, self._bundles / key, key)
        await self.supervisor.protect_reservations(grown=False)

    def _runtime_of(self, task_id: str) -> Runtime:
        """Return the runtime that started a task; runc and crun cannot read each other's state."""
        known = self.tasks.get(task_id)
        return self._runtime._replace(program=known.state["runtime"]) if known else self._runtime

    async def task_view(self, task_id: str, user: str) -> TaskView:
        """The bundle has the user that the task was started with."""
        known = self.known(task_id)
        try:
            ids = json.loads(Path(known.state["bundle"], _CONFIG).read_bytes())["process"]["user"]
        except OSError as error:
            raise DriverError(f"the container's definition cannot be read: {error.strerror}") from error
        return TaskView(
            pid=known.info.pid,
            start=known.info.start,
            has_own_root=True,
            user=f"{ids['uid']}:{ids['gid']}",
            groups=tuple(map(str, ids["additionalGids"])),
        )

    async def exec(
        self, task_id: str, argv: list[str], *, tty: bool, io: ExecIO, env: dict[str, str] | None = None
    ) -> ExitResult:
        """Run a command in the task's namespaces, as the task's user."""
        state = self.known(task_id).state
        key = key_of(task_id)
        used = self._runtime_of(task_id)
        bundle = Path(state["bundle"])
        # in memory, so that script checks keep passing while the disk is full
        pid_file = Path(memory_files.memory_path(str(bundle), f"exec-{os.urandom(6).hex()}"))
        words = ["exec", "--pid-file", str(pid_file), *(["--tty"] if tty else [])]
        for name, value in (env or {}).items():
            words += ["--env", f"{name}={value}"]
        spec = CommandSpec(
            argv=used.command(bundle, *words, key, *argv),
            env={"PATH": os.environ.get("PATH", DEFAULT_PATH)},
            inherit=False,
            cwd="/",
            join=[],
            tty=tty,
            pid_file=str(pid_file),
        )
        try:
            return await run_command(self.supervisor, task_id, spec, io)
        except StartFailed as error:
            raise DriverError(f"cannot run {used.program!r}: {error}") from error
        finally:
            pid_file.unlink(missing_ok=True)


def _has_swap(machine: Machine) -> bool:
    if machine.version == 1:
        return os.path.exists(os.path.join(machine.roots.get("memory", "/"), "memory.memsw.limit_in_bytes"))
    try:
        return len(Path("/proc/swaps").read_text().splitlines()) > 1
    except OSError:
        return False


def _kernel() -> tuple[int, int]:
    major, minor = os.uname().release.split(".")[:2]
    return int(major), int("".join(digit for digit in minor if digit.isdecimal()) or 0)


# Gives the task's user a name inside the task, if the machine has none for its id.
#
# Theory: some programs, e.g. databases, refuse to run as a user without a name. So the task gets copies of the host's
# files with one additional line at the top. The first matching line counts, so the id and the name belong together,
# whatever the host's own lines say.


def name_account(account: Account, pieces: list[Piece], directory: Path) -> list[Piece]:
    """Return the pieces, with versions of /etc/passwd and /etc/group that include the account. They are written to
    `directory`.

    Raises: OSError.
    """
    if not account.name or (entry := pwd.getpwnam(account.name)).pw_uid == account.uid:
        return pieces
    try:
        group = grp.getgrgid(entry.pw_gid).gr_name
    except KeyError:
        group = account.name
    lines = {
        "/etc/passwd": f"{account.name}:x:{account.uid}:{account.gid}::{account.home}:/usr/sbin/nologin\n",
        "/etc/group": f"{group}:x:{account.gid}:\n",
    }
    found = []
    for piece in pieces:
        if piece.inside in lines:
            file = directory / Path(piece.inside).name
            file.write_bytes(lines[piece.inside].encode() + Path(piece.host).read_bytes())
            file.chmod(0o644)
            piece = piece._replace(host=str(file))
        found.append(piece)
    return found


# Gives a task whose job writes files below `etc` an /etc of its own. Blocking.
#
# Theory: the node's copy of /etc is shared and read-only, so nothing can be added to it. Instead, what the task's `etc`
# lacks is copied into it, and that directory is mounted read-only. A file that a template replaces later appears at
# once, which a mount of the single file or an overlay would not ensure. The directory may contain links from an
# artifact or an earlier attempt, so all access goes through `Folder`.

_NAME = ETC.lstrip("/")
#: the prefix of a copied file until its contents are on the disk.
_UNSYNCED = ".encamp-unsynced-"


def with_own_files(pieces: list[Piece], task_dir: str) -> list[Piece]:
    """The mounts for /etc, changed to show the task's own files too if it has any. Raises: OSError."""
    task = Path(task_dir)
    try:
        with Folder.at(task.parent) as root:
            own = root.reach((task.name, _NAME))
    except FileNotFoundError, NotADirectoryError:
        return pieces
    with own:
        # the runtime creates an empty one as the mount point
        if not own.names():
            return pieces
        with Folder.at(next(piece.host for piece in pieces if piece.inside == ETC)) as public:
            copied = _copy_missing(own, public)
        if copied:
            # a file that a power loss has left empty could not be told from an empty one of the job
            mounts.sync(own)
        for *parents, name in copied:
            with own.reach(parents) as folder:
                os.rename(_UNSYNCED + name, name, src_dir_fd=folder.fd, dst_dir_fd=folder.fd)
    return [piece._replace(host=str(task / _NAME)) if piece.inside == ETC else piece for piece in pieces]


def _copy_missing(own: Folder, public: Folder) -> list[tuple[str, ...]]:
    """Copy what `own` lacks, the files under temporary names. Returns the final paths of those files."""
    copied: list[tuple[str, ...]] = []
    present = set(own.names())
    for name in public.names():
        mode = public.look(name).st_mode
        if stat.S_ISDIR(mode):
            if name not in present or stat.S_ISDIR(own.look(name).st_mode):
                with public.folder(name) as source, own.make(name, 0o755) as target:
                    copied += [(name, *path) for path in _copy_missing(target, source)]
        elif name in present:
            continue
        elif stat.S_ISLNK(mode):
            os.symlink(os.readlink(name, dir_fd=public.fd), name, dir_fd=own.fd)
        else:
            with open(public.file(name), "rb") as file:
                own.write(_UNSYNCED + name, file.read(), stat.S_IMODE(mode))
            copied.append((name,))
    return copied
