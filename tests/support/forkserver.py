"""Starts `encamp` commands and agents by forking a process that has imported encamp already.

Theory: imports take 0.2 s of CPU in a command and over a second in an agent, and the system tests start thousands of
them. The fixture `fork_server` replaces `spawn` and `execute` of contrib/cluster/local.py, through which the harness
starts both. A forked process is a real one, with the environment, directory, streams and network namespace that its
caller asks for; only its command line in /proc is the server's. Whatever a fork cannot imitate is executed as usual:
another program or interpreter, a PYTHONPATH with a release or a plugin, another locale or umask.

A forked server evaluates in its own process, because the imports of a worker would nearly double the cost of its start.

Not here: whether the executable itself starts. That is for tests/stories, and tests that use `real_executable`.
"""

import atexit
import json
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from contrib.cluster import local
from contrib.cluster.local import ENCAMP
from contrib.cluster.local import execute as real_execute
from contrib.cluster.local import spawn as real_spawn
from tests import ROOT

_PROGRAMS = ([ENCAMP], [sys.executable, "-m", "daemon.cli.main"])


def _fixed_at_start(environment):
    """The settings that Python or encamp read only once, and a forked process therefore shares with the server."""
    names = ("PYTHON", "LANG", "LC_", "TZ", "PATH")
    fixed = {name: value for name, value in environment.items() if name.startswith(names)}
    fixed["PYTHONPATH"] = set(fixed.get("PYTHONPATH", "").split(os.pathsep)) - {"", str(ROOT)}
    status = Path("/proc/thread-self/status").read_text().splitlines()
    return fixed, [line for line in status if line.startswith(("Umask", "Uid", "Gid"))]


class _Server:
    """The fork server of this process. It starts with the first request."""

    def __init__(self):
        self._environment = dict(os.environ)
        self.fixed = _fixed_at_start(self._environment)
        self._lock = threading.Lock()
        self._socket = None

    def send(self, request, descriptors):
        with self._lock:
            if self._socket is None:
                self._start()
        socket.send_fds(self._socket, [json.dumps(request).encode()], descriptors)

    def _start(self):
        self._socket, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            process = subprocess.Popen(
                [sys.executable, "-m", "tests.support.forkserver_main", str(theirs.fileno())],
                # a process with threads must not fork
                env={**self._environment, "OPENBLAS_NUM_THREADS": "1"},
                cwd=ROOT,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                pass_fds=[theirs.fileno()],
            )
        atexit.register(process.wait)
        atexit.register(self._socket.close)


_SERVER = _Server()


class Forked:
    """A child of the fork server, with the part of `subprocess.Popen` that tests use."""

    def __init__(self, args, request, descriptors):
        self.args = args
        self.returncode = None
        self._lock = threading.Lock()
        # the child sends its pid here, and the server its exit code
        reading, writing = os.pipe()
        self._news = reading
        try:
            _SERVER.send(request, [writing, *descriptors])
        finally:
            os.close(writing)
        self.pid = self._read()

    def __del__(self):
        os.close(self._news)

    def _read(self):
        data = os.read(self._news, 4)
        assert data, "the fork server has ended"
        return int.from_bytes(data, "big", signed=True)

    def _has_news(self, timeout_s):
        poller = select.poll()
        poller.register(self._news, select.POLLIN)
        return bool(poller.poll(None if timeout_s is None else timeout_s * 1000))

    def poll(self):
        with self._lock:
            if self.returncode is None and self._has_news(0):
                self.returncode = self._read()
        return self.returncode

    def wait(self, timeout=None):
        if self.poll() is None and not self._has_news(timeout):
            raise subprocess.TimeoutExpired(self.args, timeout)
        return self.poll()

    def send_signal(self, number):
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self):
        self.send_signal(signal.SIGKILL)


def _request(args, env, cwd):
    """What the server needs to imitate a command line; None if it cannot."""
    words = list(args)
    environment = dict(os.environ if env is None else env)
    request = {"environment": environment, "cwd": str(cwd or Path.cwd())}
    if words[0] == "nsenter" and words[1].startswith("--net="):
        request["network"], words = words[1].removeprefix("--net="), words[2:]
    if words[0] == "prlimit" and words[1].startswith("--nofile=") and words[1].endswith(":"):
        request["open_files"], words = int(words[1].removeprefix("--nofile=")[:-1]), words[2:]
    for program in _PROGRAMS:
        if words[: len(program)] == program and _fixed_at_start(environment) == _SERVER.fixed:
            return {**request, "argv": [ENCAMP, *words[len(program) :]]}
    return None


def _fork(args, request, *streams):
    with open(request.get("network", "/proc/thread-self/ns/net"), "rb") as network:
        return Forked(args, request, [each.fileno() for each in (network, *streams)])


def spawn(args, *, stdout, env=None, cwd=None, start_new_session=True):
    """As `local.spawn`, but in a new session by default.

    Linux divides the CPU among sessions first. Servers that shared one with all test workers would miss heartbeats.
    """
    if (request := _request(args, env, cwd)) is None:
        return real_spawn(args, stdout=stdout, env=env, cwd=cwd, start_new_session=start_new_session)
    with open(os.devnull, "rb") as nothing:
        return _fork(args, {**request, "new_session": start_new_session}, nothing, stdout, stdout)


def execute(args, *, env=None, cwd=None, input=None, timeout=None):
    """As `local.execute`."""
    if (request := _request(args, env, cwd)) is None:
        return real_execute(args, env=env, cwd=cwd, input=input, timeout=timeout)
    with ExitStack() as files:
        outputs = [files.enter_context(tempfile.TemporaryFile("w+")) for _ in range(2)]
        reading, writing = os.pipe()
        with suppress(BrokenPipeError), open(writing, "w") as feed:
            with open(reading, "rb") as stdin:
                process = _fork(args, request, stdin, *outputs)
            feed.write(input or "")
        try:
            process.wait(timeout)
        finally:
            process.kill()
            process.wait()
        for output in outputs:
            output.seek(0)
        return subprocess.CompletedProcess(args, process.returncode, *(each.read() for each in outputs))


@pytest.fixture(scope="module", autouse=True)
def fork_server():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(local, "spawn", spawn)
        patch.setattr(local, "execute", execute)
        yield


@pytest.fixture
def real_executable(fork_server, monkeypatch):
    """For tests of how a process starts or exits."""
    monkeypatch.setattr(local, "spawn", real_spawn)
    monkeypatch.setattr(local, "execute", real_execute)
