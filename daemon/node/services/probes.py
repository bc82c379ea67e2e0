"""Probe and Result: what a check does, and what came of it. Pure."""

import msgspec

from daemon.model.networking.service import Health


class Probe(msgspec.Struct, frozen=True, kw_only=True):
    """What to test, and how often."""

    type: str
    host: str
    port: int
    interval_s: float
    timeout_s: float
    start_period_s: float = 0.0
    start_interval_s: float = 0.0
    protocol: str = "http"
    method: str = "GET"
    path: str = "/"
    header: tuple[tuple[str, str], ...] = ()
    body: str = ""
    #: the server's certificate must be valid.
    verifies: bool = True
    #: the name that the certificate must have; "": the host.
    server_name: str = ""
    grpc_service: str = ""
    #: path of the network namespace from which it connects; "": the node's.
    network: str = ""
    #: tried if `host` refuses the connection.
    fallback_host: str = ""
    #: becomes the `Host` header if the service rejects its own address there.
    route_host: str = ""
    #: redirects to another port are not followed.
    keeps_port: bool = False
    #: for a script: its task and its unexpanded command line, which is empty for the health check of its image.
    task: str = ""
    argv: tuple[str, ...] = ()

    def has_target_of(self, other: Probe) -> bool:
        """Whether the results of the other hold for this one. They outlast a change of the route."""
        return msgspec.structs.replace(self, route_host=other.route_host) == other


class Result(msgspec.Struct, frozen=True, kw_only=True):
    """What came of it. `code`: the HTTP status; 0: there was none."""

    good: bool
    code: int = 0
    output: str = ""
    #: it is not good, but only a warning.
    warns: bool = False
    #: it has timed out, or could not be run. The task itself has not said that it fails.
    is_inconclusive: bool = False
    #: the fault is with the supervisor or the engine, so a restart of the task would not help.
    blames_driver: bool = False
    #: the engine runs the check, and has not given up on it yet.
    is_premature: bool = False

    @property
    def status(self) -> Health:
        """The status that such results lead to."""
        return Health.PASSING if self.good else Health.WARNING if self.warns else Health.FAILING
