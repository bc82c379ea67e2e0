"""What systemd hears of the agent, on a real datagram socket."""

import asyncio
import os
import socket
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from daemon.agent.notify import Notifier
from daemon.agent.run import _ask_for_time
from tests.support.virtual_time import TestLoop


class Listening:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(str(path))
        self.socket.setblocking(False)

    def heard(self) -> list[str]:
        found = []
        while True:
            try:
                found.append(self.socket.recv(4096).decode())
            except BlockingIOError:
                return found


@pytest.fixture
def systemd(tmp_path: Path) -> Iterator[Listening]:
    listening = Listening(tmp_path / "notify")
    yield listening
    listening.socket.close()


def test_each_state_is_one_message(systemd: Listening) -> None:
    environment = {"NOTIFY_SOCKET": str(systemd.path), "PATH": "/bin"}
    notifier = Notifier(environment)
    assert environment == {"PATH": "/bin"}
    notifier.extend_timeout(120)
    notifier.ready()
    notifier.status("two\nlines")
    notifier.status("two\nlines")
    notifier.reloading()
    notifier.stopping()
    first, ready, status, reloading, stopping = systemd.heard()
    assert (first, ready, status, stopping) == (
        "EXTEND_TIMEOUT_USEC=120000000", "READY=1", "STATUS=two lines", "STOPPING=1"
    )  # fmt: skip
    assert reloading.startswith("RELOADING=1\nMONOTONIC_USEC=")


@pytest.mark.parametrize(("pid", "is_ours"), [("ours", True), ("", True), ("1", False)])
def test_signs_of_life_go_to_the_watchdog_of_this_process_and_not_too_often(
    systemd: Listening, pid: str, is_ours: bool
) -> None:
    notifier = Notifier(
        {
            "NOTIFY_SOCKET": str(systemd.path),
            "WATCHDOG_USEC": "60000000",
            "WATCHDOG_PID": pid.replace("ours", str(os.getpid())),
        }
    )
    for _ in range(5):
        notifier.alive()
    assert notifier.watchdog_s == (60 if is_ours else 0)
    assert systemd.heard() == (["WATCHDOG=1"] if is_ours else [])


@pytest.mark.parametrize(
    "environment", [{}, {"NOTIFY_SOCKET": "/nowhere"}, {"NOTIFY_SOCKET": "@encamp-nobody"}]
)
def test_without_a_listener_nothing_happens(environment: dict[str, str]) -> None:
    notifier = Notifier(environment)
    notifier.ready()
    notifier.alive()


@pytest.mark.parametrize("is_stopping_tasks", [True, False])
def test_only_tasks_that_are_stopping_extend_the_timeout_of_a_stop(systemd, is_stopping_tasks):
    agent = SimpleNamespace(is_stopping_tasks=is_stopping_tasks)
    asking = _ask_for_time(agent, Notifier({"NOTIFY_SOCKET": str(systemd.path)}))
    with asyncio.Runner(loop_factory=TestLoop) as runner, pytest.raises(TimeoutError):
        runner.run(asyncio.wait_for(asking, 12))
    assert systemd.heard() == (["EXTEND_TIMEOUT_USEC=60000000"] * 2 if is_stopping_tasks else [])
