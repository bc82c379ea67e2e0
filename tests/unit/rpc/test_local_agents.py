"""Several agents of one user on one machine: who has the well-known name, and what commands say of the others."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest

from daemon.agent.socket_claim import WellKnownName
from daemon.cli.connection import connect
from daemon.cli.connection.settings import Settings
from daemon.model.errors import Unavailable
from daemon.rpc import sync_client
from daemon.rpc.address import Address
from daemon.rpc.local_agents import others
from daemon.rpc.sync_client import Connection


@pytest.fixture
def claimed(tmp_path: Path) -> Iterator[tuple[Path, list[Path]]]:
    link = tmp_path / "run" / "agent.sock"
    with ExitStack() as stack:
        paths = [tmp_path / name for name in ("one.sock", "two.sock")]
        for path in paths:
            listener = stack.enter_context(socket.socket(socket.AF_UNIX))
            listener.bind(str(path))
            listener.listen()
        yield link, paths


def test_the_second_agent_does_not_get_the_name_and_is_named(claimed: tuple[Path, list[Path]]) -> None:
    link, (one, two) = claimed
    first, second = WellKnownName(one, link), WellKnownName(two, link)
    assert first.claim() and others(link) == ()
    assert not second.claim()
    assert link.resolve() == one and others(link) == (f"ipc://{two}",)
    second.release()
    assert others(link) == () and link.resolve() == one


def test_when_the_first_one_has_gone_the_error_names_the_other(
    claimed: tuple[Path, list[Path]], monkeypatch: pytest.MonkeyPatch
) -> None:
    link, (one, two) = claimed
    first, second = WellKnownName(one, link), WellKnownName(two, link)
    assert first.claim() and not second.claim()
    first.release()
    monkeypatch.setattr(sync_client, "default_socket", lambda _environment: link)
    monkeypatch.setattr(sync_client, "candidates", lambda *_: [Address("ipc", str(link))])
    with pytest.raises(Unavailable, match=f"-address ipc://{two}"):
        Connection.open(timeout_s=0.2, environment={})


@pytest.mark.parametrize("is_typed", [True, False])
def test_a_command_says_which_agent_it_asks(
    is_typed: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    found = SimpleNamespace(address="ipc:///one", others=("ipc:///two",), close=lambda: None)
    monkeypatch.setattr(connect, "connect", lambda *_: found)
    with connect.session(Settings(), is_typed=is_typed):
        said = capsys.readouterr().err
    assert ("the agent at ipc:///one" in said and "`-address ipc:///two`" in said) == is_typed


def test_the_next_agent_removes_the_entry_of_one_that_was_killed(claimed: tuple[Path, list[Path]]) -> None:
    link, (one, two) = claimed
    for target in (one, one.with_name("killed.sock"), two):
        WellKnownName(target, link).claim()
    assert {entry.resolve() for entry in (link.parent / "agents").iterdir()} == {one, two}


def test_after_a_crash_the_agent_s_own_link_is_not_another_agent_s(claimed):
    link, (one, _) = claimed
    assert WellKnownName(one, link).claim()
    restarted = WellKnownName(one, link)
    assert restarted.claim()
    restarted.release()
    assert not link.is_symlink()
