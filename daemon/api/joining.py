"""Messages about join tokens. Pure."""

from typing import Any

from daemon.api.access import InCluster, OwnKey
from daemon.api.base import Answer, Empty, IdWrite, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.base import NS_PER_S, Wire
from daemon.model.networking.private_network import NetworkSettings
from daemon.model.security.join_token import JoinToken, MachineRole
from daemon.model.server import ServerRecord


class JoinTokenCreateRequest(Write, frozen=True, kw_only=True):
    """`max_uses` 0: one server, or any number of nodes."""

    role: MachineRole = "node"
    node_pool: str = "default"
    ttl_ns: int = 3600 * NS_PER_S
    max_uses: int = 0
    #: None: true for servers, if the cluster has an ingress node.
    ingress: bool | None = None


class JoinTokenResponse(Answer, frozen=True, kw_only=True):
    """A new token. Its `text` cannot be read again."""

    join_token: JoinToken
    text: str


class JoinTokenListResponse(Answer, frozen=True, kw_only=True):
    """Tokens, the oldest first."""

    join_tokens: tuple[JoinToken, ...] = ()


class JoinCheckRequest(Query, frozen=True, kw_only=True):
    """Ask what a token offers, without using it."""

    key: str
    id: str
    secret: bytes
    #: of a server: `IP:port` of its listeners, to which the leader must be able to connect.
    listeners: tuple[str, ...] = ()
    #: of a server: where the leader shall send a datagram.
    udp_listener: str = ""
    #: False only from a version that is too old to join.
    knows_private_ports: bool = False


class ServerPortList(Wire, frozen=True, kw_only=True):
    """A server, and the `host:port` of each listener that other servers need; (): it does not respond."""

    server: ServerRecord
    listeners: tuple[str, ...] = ()


class JoinOffer(Answer, frozen=True, kw_only=True):
    """What a machine must know to check and configure itself."""

    role: MachineRole
    node_pool: str
    region: str
    datacenter: str
    feature_level: int
    wall_ns: int
    ingress: bool = False
    servers: tuple[ServerPortList, ...] = ()
    #: the request's listeners that the leader has not reached, with the reasons.
    unreachable: dict[str, str] = {}
    #: for a server: the settings that all servers must share, by their dotted keys.
    settings: dict[str, Any] = {}
    #: for a server: the blocks of the leader's configuration that the operator must copy.
    not_copied: tuple[str, ...] = ()
    #: the IP address from which the request has reached a server; "": unknown.
    source_address: str = ""
    #: None: it is off.
    private_network: NetworkSettings | None = None


class JoinRedeemRequest(Write, frozen=True, kw_only=True):
    """Use a token. A node enrols `key` by this."""

    key: str
    id: str
    secret: bytes
    name: str = ""
    node_id: str = ""
    #: proves that a node which the cluster knows is the caller.
    node_secret: str = ""


class JoinRedeemResponse(Answer, frozen=True, kw_only=True):
    """The text of the machine's key file and, for a server, the keyring files of its data_dir."""

    key_file: str
    keyrings: dict[str, str] = {}


_MANAGE = InCluster("cluster:manage")

# fmt: off
JOIN_TOKEN_CREATE = Operation(
    "JoinToken.Create", JoinTokenCreateRequest, JoinTokenResponse, Kind.AT_MOST_ONCE,
    needs=_MANAGE, http="PUT /v1/operator/join-tokens")
JOIN_TOKEN_LIST = Operation(
    "JoinToken.List", Query, JoinTokenListResponse, Kind.READ,
    needs=InCluster("operator:read"), http="GET /v1/operator/join-tokens")
#: machines that have used the token stay in the cluster.
JOIN_TOKEN_REVOKE = Operation(
    "JoinToken.Revoke", IdWrite, Empty, Kind.IDEMPOTENT,
    needs=_MANAGE, http="DELETE /v1/operator/join-token/{id}")
JOIN_CHECK = Operation("JoinToken.Check", JoinCheckRequest, JoinOffer, Kind.LEADER_READ, needs=OwnKey(), http=None)
JOIN_REDEEM = Operation(
    "JoinToken.Redeem", JoinRedeemRequest, JoinRedeemResponse, Kind.IDEMPOTENT, needs=OwnKey(), http=None)
