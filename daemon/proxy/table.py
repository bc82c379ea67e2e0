"""The routing table that the agent writes for the proxy, and what the proxy reports back. Pure.

Theory: the table is complete, so a new proxy or a new agent needs nothing else to continue. A proxy may be older than
its agent: add fields only with defaults that mean "as before". Services are named by their identities.
"""

from daemon.model.base import Wire
from daemon.model.networking.connect import Traffic
from daemon.model.networking.intention import Intention

#: files in the proxy's directory.
TABLE, SOCKET, LOCK, LOG = "table", "proxy.sock", "proxy.lock", "proxy.log"
#: requests on the socket, which are one byte each. The answer is a `Report`, and ends with the connection.
#: RELOAD comes with the descriptor of a file in memory that holds the table; older proxies read TABLE instead.
RELOAD, STATS, STATUS = b"r", b"s", b"?"
#: only for the ingress process. It comes with such a descriptor of a question, and has an answer of its own.
QUERY = b"q"


class Endpoint(Wire, frozen=True, kw_only=True):
    """An address to connect to."""

    host: str
    port: int
    datacenter: str = ""


class Absent(Wire, frozen=True, kw_only=True):
    """The instances of a service whose nodes are silent, and so cannot close their connections."""

    suspected: tuple[Endpoint, ...] = ()
    #: those that were stopped or replaced meanwhile. The proxy resets its connections to them.
    dismissed: tuple[Endpoint, ...] = ()


class Outbound(Wire, frozen=True, kw_only=True, tag=True):
    """Accepts plain connections, and leads them into the mesh as `source`."""

    host: str
    port: int
    source: str
    destination: str
    #: the key in `Table.instances`.
    proxies: str
    #: only instances in this datacenter; "": in any.
    datacenter: str = ""


class Inbound(Wire, frozen=True, kw_only=True, tag=True):
    """Accepts connections from the mesh, for one of `services`."""

    host: str
    port: int
    services: tuple[str, ...]
    #: where the service listens inside the allocation; None: at its own instances, behind a terminating gateway.
    local: Endpoint | None = None
    #: tried if `local` refuses: some programs listen only at the address of their host name.
    fallback: Endpoint | None = None


class Routed(Inbound, frozen=True, kw_only=True, tag=True):
    """Accepts only the ingress nodes. An older proxy cannot read this, so it exits, and the agent starts a new one."""


class Exposed(Wire, frozen=True, kw_only=True, tag=True):
    """Accepts plain HTTP requests for a few paths."""

    host: str
    port: int
    #: path -> port inside the allocation.
    paths: dict[str, int]


Listener = Outbound | Inbound | Routed | Exposed


class Member(Wire, frozen=True, kw_only=True):
    """The listeners of one allocation."""

    #: path of its network namespace; "": the node's.
    network: str = ""
    listeners: tuple[Listener, ...] = ()


class Certificate(Wire, frozen=True, kw_only=True):
    """The certificate of one identity, with its private key."""

    #: PEM: the certificate, then any intermediate ones.
    chain: str
    key: str
    #: id of the root that has signed it, and the log index at which that root was the newest.
    root_id: str = ""
    index: int = 0
    #: by the wall clock.
    renew_at_ns: int = 0
    #: 0: by an older agent.
    issued_ns: int = 0

    def __repr__(self) -> str:
        """Without the key."""
        return f"Certificate(root_id={self.root_id!r})"


class Table(Wire, frozen=True, kw_only=True):
    """All that the proxy knows."""

    #: by allocation.
    members: dict[str, Member] = {}
    #: the healthy instances of services, or else the suspected ones.
    instances: dict[str, tuple[Endpoint, ...]] = {}
    absent: dict[str, Absent] = {}
    #: by identity.
    certificates: dict[str, Certificate] = {}
    #: PEM: the trusted roots.
    roots: str = ""
    #: id of the root that signs.
    root_id: str = ""
    #: by the namespace of their destination. Connections to a namespace that is missing here are refused.
    intentions: dict[str, tuple[Intention, ...]] = {}
    #: log index of the roots and intentions.
    index: int = 0

    @property
    def is_needed(self) -> bool:
        return bool(self.members)


class Report(Wire, frozen=True, kw_only=True):
    """The proxy's answer."""

    #: allocation -> why it cannot listen.
    problems: dict[str, str] = {}
    traffic: tuple[Traffic, ...] = ()
    #: the proxy takes its table from the request, and not from the disk.
    takes_table: bool = False
