"""The process of the fork server (see forkserver.py): imports encamp, then forks for each request."""

import gc
import importlib
import json
import os
import pkgutil
import resource
import select
import signal
import socket
import sys
import tempfile
from contextlib import suppress

from daemon.cli.main import main
from daemon.jobspec.parse import parse_job
from daemon.server import ports
from plugins.manager import PluginManager
from tests.support.local_workers import LocalWorkers

_MESSAGE_BYTES = 1 << 17
#: what commands and agents import when they need it.
_PACKAGES = ("daemon.cli", "daemon.agent", "daemon.server", "daemon.node", "daemon.config", "daemon.jobspec")


def preload():
    for name in _PACKAGES:
        for module in pkgutil.walk_packages(importlib.import_module(name).__path__, f"{name}."):
            if not module.name.endswith("__main__"):
                importlib.import_module(module.name)
    PluginManager().load_all()
    ports.WorkerProcesses = LocalWorkers
    # loads the grammar
    parse_job('job "warm" {\n  type = "batch"\n}\n', filename="warm.nomad.hcl")


def report(pipe, number):
    with suppress(BrokenPipeError):
        os.write(pipe, number.to_bytes(4, "big", signed=True))


def serve(requests):
    """Fork for each request. Returns it with its descriptors in the child, and None when the client is gone."""
    pipes = {}

    def reap():
        with suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                pipe = pipes.pop(ended[0])
                report(pipe, os.waitstatus_to_exitcode(ended[1]))
                os.close(pipe)

    # a signal that came just before a blocking call would otherwise be handled only after that call
    wake, waking = socket.socketpair()
    waking.setblocking(False)
    signal.set_wakeup_fd(waking.fileno(), warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    while True:
        if wake in select.select([wake, requests], [], [])[0]:
            wake.recv(4096)
            reap()
            continue
        message, descriptors, _, _ = socket.recv_fds(requests, _MESSAGE_BYTES, 5)
        if not message:
            for pid in pipes:
                os.kill(pid, signal.SIGKILL)
            return None
        if (pid := os.fork()) == 0:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            for each in (requests, wake, waking):
                each.close()
            for pipe in pipes.values():
                os.close(pipe)
            return json.loads(message), descriptors
        pipes[pid] = descriptors[0]
        for descriptor in descriptors[1:]:
            os.close(descriptor)


def become(request, descriptors):
    """Give this process what `exec` would have given it."""
    pipe, network, *streams = descriptors
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
    sys.stdin = sys.__stdin__ = open(0, closefd=False)
    sys.stdout = sys.__stdout__ = open(1, "w", closefd=False)
    sys.stderr = sys.__stderr__ = open(2, "w", buffering=1, errors="backslashreplace", closefd=False)
    if not os.path.samestat(os.fstat(network), os.stat("/proc/self/ns/net")):
        os.setns(network, os.CLONE_NEWNET)
    if "open_files" in request:
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (request["open_files"], hard))
    if request.get("new_session"):
        os.setsid()
    os.chdir(request["cwd"])
    os.environ.clear()
    os.environ.update(request["environment"])
    tempfile.tempdir = None
    sys.argv = request["argv"]
    signal.signal(signal.SIGINT, signal.default_int_handler)
    report(pipe, os.getpid())
    for descriptor in descriptors:
        os.close(descriptor)


if __name__ == "__main__":
    gc.disable()
    preload()
    gc.freeze()
    gc.enable()
    # after Ctrl-C, the fixtures still need the exit codes of their agents
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    if forked := serve(socket.socket(fileno=int(sys.argv[1]))):
        become(*forked)
        code = main()
        if sys.argv[1:2] == ["agent"]:
            sys.exit(code)
        # the interpreter's cleanup would take longer than the command
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(code)
    os._exit(0)
