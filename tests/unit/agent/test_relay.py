"""A node sends an HTTP request again after it has lost its server, but only if that is safe."""

import pytest

from daemon.agent.relay import Relay
from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.errors import Unavailable
from daemon.model.write import WriteId
from daemon.rpc.dispatch import Call

LOST, NO_LEADER = Unavailable("lost", lost=True), Unavailable("no leader", no_leader=True)
SIGNED = api.JobDispatchRequest(job_id="a", write_id=WriteId(writer="w", number=1))


class Server:
    connected, connections = True, 0

    def __init__(self, *errors):
        self.errors, self.requests = list(errors), []

    async def call(self, operation, request, timeout_s):
        if operation is not api.ACL_CHECK:
            self.requests.append(request)
            if self.errors:
                raise self.errors.pop(0)

    async def receive(self, operation, request):
        await Relay(self, self).forward(request, Call(operation, Caller(Role.HTTP)))
        return self.requests


async def test_a_write_is_repeated_with_its_id():
    sent = await Server(LOST, LOST).receive(api.JOB_DISPATCH, SIGNED)
    assert [each.write_id for each in sent] == [SIGNED.write_id] * 3


async def test_a_blocking_query_does_not_wait_its_whole_time_again():
    sent = await Server(LOST).receive(
        api.JOB_LIST, api.JobListRequest(min_query_index=5, max_query_time_ns=10**11)
    )
    assert [each.max_query_time_ns for each in sent] == [10**11, 10**9]


@pytest.mark.parametrize(
    ("operation", "body", "errors"),
    [
        (api.JOB_DISPATCH, api.JobDispatchRequest(job_id="a"), [LOST]),
        (api.ALLOC_SIGNAL, api.AllocSignalRequest(id="a", signal="HUP"), [LOST]),
        (api.JOB_DISPATCH, SIGNED, [LOST, NO_LEADER]),
        (api.JOB_DISPATCH, SIGNED, [LOST] * 9),
    ],
)
async def test_otherwise_the_caller_learns_that_the_outcome_is_unknown(operation, body, errors):
    with pytest.raises(Unavailable, match="lost"):
        await Server(*errors).receive(operation, body)
