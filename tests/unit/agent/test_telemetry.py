"""The status line that the agent sends to systemd."""

from types import SimpleNamespace

from daemon.agent.metrics.telemetry import Telemetry
from daemon.agent.notify import Notifier


def test_a_server_whose_log_is_closed_is_left_out():
    closing = SimpleNamespace(stats=lambda: {"log": {}})
    assert Telemetry(None, Notifier({}), lambda: (closing, None)).summary() == ""
