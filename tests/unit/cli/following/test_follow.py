"""A command that follows its work outlasts a restart of the agent."""

from types import SimpleNamespace

from daemon.api.restarts import JOB_RESTART
from daemon.cli import outage
from daemon.cli.following import follow
from daemon.model.errors import DeadlineExceeded


def test_a_call_that_has_waited_long_for_a_lost_response_is_repeated(monkeypatch):
    calls = []

    def call(method, **fields):
        calls.append(method)
        if len(calls) == 1:
            raise DeadlineExceeded("no response within 60 s")
        return "answer"

    clock = SimpleNamespace(monotonic=lambda: 60.0 * len(calls), sleep=lambda _: None)
    monkeypatch.setattr(outage, "time", clock)
    session = SimpleNamespace(call=call, console=SimpleNamespace(progress=print))
    assert follow.Follower(session, "default", verbose=False).fetch(JOB_RESTART) == "answer"
