"""A user who may not open the agent's socket is told so, and not that the agent is down."""

import os
import socket
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from daemon.model.errors import EncampError
from daemon.rpc import address
from daemon.rpc.sync_client import Connection


@contextmanager
def without_root():
    is_root = os.geteuid() == 0
    if is_root:
        os.setresuid(65534, 65534, 0)
    try:
        yield
    finally:
        if is_root:
            os.setresuid(0, 0, 0)


@pytest.mark.parametrize("is_named", [False, True])
@pytest.mark.parametrize("closed", ["agent.sock", "."])
def test_the_error_advises_sudo(monkeypatch, closed, is_named):
    with (
        tempfile.TemporaryDirectory() as folder,
        socket.socket(socket.AF_UNIX) as listener,
        socket.socket() as refusing,
    ):
        refusing.bind(("127.0.0.1", 0))
        monkeypatch.setattr(address, "DEFAULT_PORT", refusing.getsockname()[1])
        path = f"{folder}/agent.sock"
        monkeypatch.setattr(address, "_SYSTEMS", path)
        environment = {"XDG_RUNTIME_DIR": "/nonexistent"}
        # loads the transports, whose files the other user may be unable to read
        for target in (f"ipc://{path}", None):
            with suppress(EncampError):
                Connection.open(target, timeout_s=0.1, environment=environment)
        listener.bind(path)
        listener.listen()
        Path(folder).chmod(0o755)
        Path(folder, closed).chmod(0)
        with without_root(), pytest.raises(EncampError, match=f"may not open .*{path}: use sudo"):
            Connection.open(f"ipc://{path}" if is_named else None, timeout_s=0.1, environment=environment)
