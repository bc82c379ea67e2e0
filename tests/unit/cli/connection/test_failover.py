"""Which requests of a command go to the next server."""

from functools import partial
from types import SimpleNamespace

import pytest

from daemon.api import catalog as api
from daemon.cli.connection import failover
from daemon.cli.connection.settings import Settings
from daemon.model.errors import DeadlineExceeded, Unavailable
from tests.support.requests import least_request

LOST = Unavailable("", lost=True)


@pytest.mark.parametrize(
    ("operation", "error", "is_resent"),
    [
        (api.JOB_LIST, DeadlineExceeded(""), True),
        (api.JOB_DISPATCH, LOST, True),
        (api.JOIN_TOKEN_CREATE, Unavailable("", unconnected=True), True),
        (api.JOIN_TOKEN_CREATE, LOST, False),
        (api.ALLOC_RESTART, LOST, False),
        (api.OPERATOR_RECOVER, Unavailable("", unconnected=True), False),
        (api.JOB_LIST, Unavailable("busy"), False),
    ],
)
def test_a_request_is_sent_again_only_if_it_cannot_take_effect_twice(
    monkeypatch, operation, error, is_resent
):
    monkeypatch.setattr(failover, "_PAUSE_S", 0)
    sent = {}

    def open_one(address, timeout_s):
        def call(method, request, timeout_s):
            sent[address] = request
            if address == "dying":
                raise error

        if address == "dead":
            raise Unavailable("")
        return SimpleNamespace(address=address, begin=partial(partial, call), close=list)

    connection = failover.FailoverConnection(["dead", "dying", "alive"], Settings(), open_one)
    if is_resent:
        connection.call(operation, least_request(operation, "x"))
        assert sent["alive"] == sent["dying"] and (
            operation is not api.JOB_DISPATCH or sent["alive"].write_id
        )
    else:
        with pytest.raises(type(error)):
            connection.call(operation, least_request(operation, "x"))
        assert list(sent) == ["dying"]


def test_requests_that_were_lost_together_go_to_the_same_next_server(monkeypatch):
    monkeypatch.setattr(failover, "_PAUSE_S", 0)

    def open_one(address, timeout_s):
        def call(method, request, timeout_s):
            if address == "dying":
                raise LOST
            return address

        return SimpleNamespace(address=address, begin=partial(partial, call), close=list)

    connection = failover.FailoverConnection(["dying", "second", "third"], Settings(), open_one)
    responses = [connection.begin(api.JOB_LIST, least_request(api.JOB_LIST, "x")) for _ in range(3)]
    assert [response() for response in responses] == ["second"] * 3
