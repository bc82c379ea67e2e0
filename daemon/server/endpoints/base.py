"""The base of endpoints that need no more than the state and the leader's services."""

from collections.abc import Callable

from daemon.server.context import ServerContext
from daemon.server.endpoints.job_admission import JobAdmission
from daemon.server.leader import Leader


class Endpoints:
    """`leader` returns the leader's services; it raises NotLeader on a follower."""

    def __init__(self, context: ServerContext, leader: Callable[[], Leader]) -> None:
        self._context = context
        self._leader = leader


class AdmittingEndpoints(Endpoints):
    """For handlers that change a stored job, and so take it through admission."""

    def __init__(self, context: ServerContext, leader: Callable[[], Leader], admission: JobAdmission) -> None:
        super().__init__(context, leader)
        self._admission = admission
