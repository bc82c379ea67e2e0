"""The files and the service of the machine that `cluster init` or `cluster join` sets up.

Theory: a journal lists each path before it is created, so a failed or killed setup can be undone exactly. Its last line
is written before the agent starts. From then on the cluster may count on this machine, so the next run resumes the
setup instead of undoing it.
"""

import fcntl
import os
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import click

from daemon.agent.socket_claim import socket_path
from daemon.cli.connection import connect
from daemon.cli.connection.session import Session
from daemon.cli.connection.settings import Settings
from daemon.cli.framework import option
from daemon.cli.terminal.console import Console
from daemon.config.load import load_config
from daemon.config.settings import AgentConfig
from daemon.model.errors import Conflict, DeadlineExceeded, NotFound, NotLeader, PermissionDenied, Unavailable
from daemon.rpc.keys import write_private
from daemon.rpc.local_agents import answers
from plugins import mounts
from plugins.folder import Folder
from plugins.private import replace_private_file
from plugins.python_command import python_command

#: for the start of an agent, which may wait for a slow container engine.
START_S = 330.0
_POLL_S = 0.1
_UNITS, _STARTING = "units", "starting"
_REMOVED = "removed from its cluster\n"
_ENVIRONMENT = Path("/etc/default/encamp")
_LOG_LINES = 8


folder_option = option(
    "-dir",
    "folder",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="The -dir of `cluster init` or `join`.",
)


class StartFailed(Unavailable):
    """The agent has exited."""


def wait_until[T](look: Callable[[], T], timeout_s: float) -> T | None:
    """The first true result; None after the timeout. A cluster that is not ready yet is no error."""
    until = time.monotonic() + timeout_s
    while time.monotonic() < until:
        with suppress(Unavailable, NotLeader, DeadlineExceeded, NotFound):
            if found := look():
                return found
        time.sleep(_POLL_S)
    return None


class Machine:
    """The machine that is being set up.

    `folder`: everything is below it, and the agent is a background process; None: it is a systemd service.
    """

    def __init__(self, folder: Path | None) -> None:
        """Choose the paths; a service needs root and systemd. Raises: PermissionDenied, Unavailable."""
        if folder is None and os.geteuid() != 0:
            raise PermissionDenied(
                "installing the service needs root: use sudo, or -dir DIR for a setup without one"
            )
        if folder is None and not Path("/run/systemd/system").is_dir():
            raise Unavailable("this machine does not run systemd: use -dir DIR for a setup without a service")
        if folder is not None:
            folder = folder.resolve()
        self._folder = folder
        self.config_dir = folder / "config" if folder else Path("/etc/encamp")
        self.data_dir = folder / "data" if folder else Path("/var/lib/encamp")
        self.config_file = self.config_dir / "encamp.hcl"
        self._journal = self.config_dir / "setup.journal"
        #: exists from an uninstallation that keeps the data until the next setup.
        self.uninstalled_mark = self.config_dir / "uninstalled"

    def config(self) -> AgentConfig:
        """Load the agent's configuration. Raises: ConfigErrors."""
        return load_config([self.config_dir])

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Exclude other setups, and undo one that was killed before it started the agent. Raises: Conflict."""
        missing = [path for path in (self.config_dir, *self.config_dir.parents) if not path.exists()]
        for path in reversed(missing):
            path.mkdir(exist_ok=True)
            # whatever the umask, tasks and the user of a server must be able to enter
            path.chmod(0o755)
        lock = os.open(self.config_dir, os.O_RDONLY)
        try:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise Conflict(
                    "another `encamp cluster` command is setting up this machine; wait for it"
                ) from None
            if not self.is_unfinished:
                self.undo()
            try:
                yield
            except OSError as error:
                # a failed write names no file
                error.filename = error.filename or f"{self.config_dir} or {self.data_dir}"
                raise
            finally:
                if not self.is_unfinished:
                    self.undo()
                with suppress(OSError):
                    for path in missing:
                        path.rmdir()
        finally:
            os.close(lock)

    # ---- the journal ----

    def _entries(self) -> list[str]:
        """The complete lines of the journal.

        A line without its end was cut off, and may name a parent of the path that was meant.
        """
        return self._journal.read_text().split("\n")[:-1] if self._journal.exists() else []

    def _record(self, entry: object) -> None:
        with self._journal.open("a") as journal:
            journal.write(f"{entry}\n")
            journal.flush()
            os.fsync(journal.fileno())

    @property
    def is_unfinished(self) -> bool:
        """Whether a setup has started the agent, and has not seen it ready."""
        return _STARTING in self._entries()

    def will_create(self, path: Path) -> None:
        """Let `undo` remove the path or, if it is an empty folder, its content."""
        if not path.exists():
            self._record(path)
        elif path.is_dir() and not has_files(path):
            self._record(f"{path}/")

    def create(self, path: Path, text: str, mode: int = 0o600) -> None:
        """Write a new file, which `undo` removes. Raises: FileExistsError."""
        self.will_create(path)
        write_private(path, text)
        path.chmod(mode)

    def finish(self) -> None:
        self._journal.unlink(missing_ok=True)

    def undo(self) -> None:
        """Remove what the journal lists, unless somebody has started an agent with it meanwhile."""
        entries = self._entries()
        paths = [entry for entry in entries if "/" in entry]
        was_started_by_hand = _STARTING not in entries and any(
            Path(path, "agent.lock").exists() for path in paths
        )
        if was_started_by_hand:
            # the next run resumes the setup
            self._record(_STARTING)
            return
        for entry in reversed(entries):
            if entry == _UNITS:
                with suppress(Unavailable):
                    _run(*python_command("daemon.cli.main", "operator", "install-service", "-remove"))
            elif entry.endswith("/"):  # a folder that existed, and was empty
                for path in _content(Path(entry)):
                    _remove(path)
            elif entry != _STARTING:
                _remove(Path(entry))
        self.finish()

    # ---- the agent ----

    def install(self, config: AgentConfig) -> None:
        """Write the units. Raises: Unavailable."""
        if self._folder is None:
            if not config.server.enabled:
                role = "node"
            elif config.client.enabled:
                role = "both"
            else:
                role = "server"
            self.will_create(_ENVIRONMENT)
            if not Path("/etc/systemd/system/encamp.service").exists():
                self._record(_UNITS)
            _run(*python_command("daemon.cli.main", "operator", "install-service", "-role", role))

    def mark_uninstalled(self, *, was_removed: bool) -> None:
        self.uninstalled_mark.write_text(_REMOVED if was_removed else "")

    @property
    def was_removed(self) -> bool:
        """Whether an uninstallation has kept the data of a server that its cluster no longer has."""
        return self.uninstalled_mark.exists() and self.uninstalled_mark.read_text() == _REMOVED

    def reinstall(self, config: AgentConfig) -> bool:
        """Start the agent with the data that an uninstallation has kept. False: there was none. Raises: Unavailable."""
        if not self.uninstalled_mark.exists():
            return False
        self.install(config)
        self.start(config)
        self.finish()
        self.uninstalled_mark.unlink()
        return True

    def socket(self, config: AgentConfig) -> Path:
        return socket_path(Path(config.data_dir))

    @contextmanager
    def session(self, config: AgentConfig, console: Console) -> Iterator[Session]:
        """A session on the agent's socket. Raises: Unavailable."""
        settings = Settings(f"ipc://{self.socket(config)}")
        with closing(connect.open_to(settings.address, settings)) as connection:
            yield Session(connection, settings, console)

    def start(self, config: AgentConfig) -> None:
        """Return when the agent listens. Raises: StartFailed with the end of its log; DeadlineExceeded."""
        if self._folder is not None:
            self.will_create(self._folder / "agent.log")
        self._record(_STARTING)
        if self._folder is None:
            self._start_service(config)
        elif not answers(self.socket(config)):
            self._start_process(config, self._folder / "agent.log")

    def _start_service(self, config: AgentConfig) -> None:
        # the installed tmpfiles rule makes the agent's user the owner of the key file
        _run("systemd-tmpfiles", "--create", "encamp.conf")
        try:
            _run("systemctl", "start", "encamp")
        except Unavailable:
            log = _run("journalctl", "--unit=encamp", f"--lines={_LOG_LINES + 4}", "--output=cat")
            _run("systemctl", "stop", "encamp")
            raise StartFailed(f"the agent has failed to start:\n{log}") from None
        services = ["encamp"]
        if config.client.enabled:
            services.append("encamp-leave")
        _run("systemctl", "enable", "--now", "--no-block", *services)
        # systemctl does not sync the links that start the agent at the next boot
        with Folder.at("/etc/systemd/system") as units:
            mounts.sync(units)

    def _start_process(self, config: AgentConfig, log: Path) -> None:
        with open(os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "ab") as output:
            process = subprocess.Popen(
                python_command("daemon.cli.main", "agent", "-config", str(self.config_dir)),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                cwd="/",
                start_new_session=True,
            )
        if not wait_until(lambda: process.poll() is not None or answers(self.socket(config)), START_S):
            raise DeadlineExceeded(f"the agent is still starting; see {log}, and run this command again")
        if process.returncode is not None:
            last = log.read_text(errors="replace").splitlines()[-_LOG_LINES:]
            raise StartFailed("\n".join(["the agent has failed to start:", *last]))

    def restart(self, config: AgentConfig) -> None:
        """Restart the agent of a machine that is set up. Raises: Unavailable, DeadlineExceeded."""
        if self._folder is None:
            _run("systemctl", "restart", "encamp")
        else:
            self.stop(config)
            self._start_process(config, self._folder / "agent.log")

    def stop(self, config: AgentConfig) -> None:
        """Stop the agent. The tasks keep running."""
        if self._folder is None:
            _run("systemctl", "stop", "encamp")
        elif answers(self.socket(config)):
            with Path(config.data_dir, "agent.lock").open() as lock:
                os.kill(int(lock.read()), signal.SIGTERM)
                wait_until(lambda: _is_free(lock.fileno()), START_S)

    @property
    def log_hint(self) -> str:
        return str(self._folder / "agent.log") if self._folder else "`journalctl -u encamp`"

    def agent_hint(self, config: AgentConfig) -> list[str]:
        """Whether the agent runs, and how to start it."""
        command = (
            f"encamp agent -config {shlex.quote(str(self.config_dir))}"
            if self._folder
            else "systemctl start encamp"
        )
        if not answers(self.socket(config)):
            return ["The agent is not running. Start it with:", f"    {command}"]
        if self._folder is None:
            return ["The agent runs as the service encamp."]
        pid = Path(config.data_dir, "agent.lock").read_text().strip()
        return [
            f"The agent runs in the background, as process {pid}. After a reboot, start it with:",
            f"    {command}",
        ]


def replace_config_file(path: Path, content: bytes) -> None:
    """Everybody may read it, because the agent may not run as root."""
    replace_private_file(path, content, sync=True)
    path.chmod(0o644)


def has_files(folder: Path) -> bool:
    return folder.exists() and bool(_content(folder))


def _content(folder: Path) -> list[Path]:
    """The entries of a folder, without the `lost+found` of a new disk that is mounted there."""
    return [each for each in folder.iterdir() if each.name != "lost+found"]


def _remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def _is_free(lock: int) -> bool:
    with suppress(BlockingIOError):
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


def _run(*words: str) -> str:
    try:
        done = subprocess.run(words, capture_output=True, text=True, timeout=START_S, check=False)
    except subprocess.TimeoutExpired:
        raise DeadlineExceeded(f"`{shlex.join(words)}` has not finished; run this command again") from None
    if done.returncode:
        raise Unavailable(done.stderr.strip().removeprefix("Error: ") or f"`{shlex.join(words)}` has failed")
    return done.stdout.strip()
