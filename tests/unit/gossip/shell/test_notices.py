"""The log tells a lasting condition once, and every change."""

import logging

import pytest

from gossip import limits
from gossip.core.actions import Notice
from gossip.shell.notices import Notices


def told(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records]


def test_a_blocked_port_is_not_told_with_each_probe(caplog: pytest.LogCaptureFixture) -> None:
    notices = Notices("a")
    for second in range(3600):
        notices.tell(Notice("udp_blocked", "b", "no UDP"), float(second))
    notices.tell(Notice("udp_blocked", "c", "no UDP"), 10.0)
    assert told(caplog) == ["a: udp_blocked b: no UDP", "a: udp_blocked c: no UDP"]
    notices.tell(Notice("udp_blocked", "b", "no UDP"), 3600.0)
    assert told(caplog)[2:] == ["a: udp_blocked b: no UDP (3599 more times since the last message)"]


def test_each_death_is_told(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING)
    notices = Notices("a")
    for second in range(3):
        notices.tell(Notice("buried", "b", "silent"), float(second))
    assert len(told(caplog)) == 3


def test_what_was_told_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "CONDITIONS_TOLD_MAX", 10)
    notices = Notices("a")
    for number in range(100):
        notices.tell(Notice("udp_blocked", f"n{number}", ""), 0.0)
    assert len(notices._told) == 10


def test_only_a_long_pause_is_a_warning_and_it_names_no_ids(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING)
    for kind in ("late", "paused"):
        Notices("id").tell(Notice(kind, "id", kind), 0.0)
    assert told(caplog) == ["paused; if this recurs, the machine is overloaded"]
