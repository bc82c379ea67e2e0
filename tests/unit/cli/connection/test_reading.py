"""Which requests a session sends, and when."""

from types import SimpleNamespace

import pytest

from daemon.api import catalog as api
from daemon.cli.connection import session as sessions
from daemon.cli.connection.session import Session
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.console import Console
from daemon.model.errors import Unavailable


class Agent:
    """Its response is the number of the request."""

    def __init__(self):
        self.sent = []
        self.is_away = False

    def begin(self, method, request, timeout_s):
        self.sent.append(request.id)
        number, is_away = len(self.sent), self.is_away

        def response():
            if is_away:
                raise Unavailable("away")
            return number

        return response


@pytest.fixture
def agent():
    return Agent()


@pytest.fixture
def session(agent):
    return Session(agent, Settings(), Console())


def test_a_read_is_shared_only_within_its_block_and_its_namespace(agent, session):
    with session.reading():
        for job in "ab":
            session.begin(api.JOB_GET, id=job)
        assert agent.sent == ["a", "b"]
        assert [session.call(api.JOB_GET, id=job) for job in "baa"] == [2, 1, 1]
        assert session.within("other").call(api.JOB_GET, id="a") == 3
    assert [session.call(api.JOB_GET, id=job) for job in "aa"] == [4, 5]


def test_no_response_outlasts_a_write(session):
    with session.reading():
        session.begin(api.JOB_GET, id="a")
        with session.reading():
            assert [session.call(api.JOB_DEREGISTER, id="a") for _ in range(2)] == [2, 3]
        assert session.call(api.JOB_GET, id="a") == 4


def test_a_read_that_has_failed_is_sent_again(agent, session):
    with session.reading():
        agent.is_away = True
        with pytest.raises(Unavailable):
            session.call(api.JOB_GET, id="a")
        agent.is_away = False
        assert session.call(api.JOB_GET, id="a") == 2


def test_the_level_of_one_region_says_nothing_about_another(monkeypatch):
    def begin(method, request, timeout_s):
        return lambda: SimpleNamespace(feature_level=7 if request.region == "east" else 6, servers=())

    monkeypatch.setattr(sessions, "newest", lambda _: SimpleNamespace(level=7, place="a field"))
    monkeypatch.setattr(Session, "_upgrade_advice", lambda _: "upgrade")
    session = Session(SimpleNamespace(begin=begin), Settings(), Console())
    session.within("", "east").call(api.JOB_DEREGISTER, id="a")
    with pytest.raises(Unavailable, match="a field was not sent"):
        session.within("", "west").call(api.JOB_DEREGISTER, id="a")
