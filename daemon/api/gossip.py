"""Messages about the gossip between servers. The server that is asked carries them out. Pure."""

from daemon.api.access import InCluster
from daemon.api.base import Answer, Write
from daemon.api.operation import Kind, Operation


class ServerJoinRequest(Write, frozen=True, kw_only=True):
    """Make this server find others, at these addresses of their RPC. `wan`: servers of other regions."""

    addresses: tuple[str, ...]
    wan: bool = False
    #: a server that turns out to be of another region is joined as with `wan`.
    any_region: bool = False


class ServerJoinResponse(Answer, frozen=True, kw_only=True):
    """The addresses at which there is a server now, and why there is none at others."""

    joined: tuple[str, ...] = ()
    failures: dict[str, str] = {}


class ForceLeaveRequest(Write, frozen=True, kw_only=True):
    """Declare that a failed server does not return. `id`: its id or name. `wan`: it is of another region."""

    id: str
    wan: bool = False


class ForceLeaveResponse(Answer, frozen=True, kw_only=True):
    """The server."""

    id: str = ""
    name: str = ""


class GossipKeyringRequest(Write, frozen=True, kw_only=True):
    """One step of a key rotation on all servers: `list`, `install`, `use` or `remove`. `key` is base64 text. `wan`: the
    keys of the gossip between regions."""

    step: str = "list"
    key: str = ""
    wan: bool = False

    def __repr__(self) -> str:
        """Without the secret."""
        return f"GossipKeyringRequest({self.step})"


class GossipKeyringResponse(Answer, frozen=True, kw_only=True):
    """The fingerprints of all keys, with the number of servers that accept each, and that encrypt with it."""

    servers: int = 0
    keys: dict[str, int] = {}
    primary_keys: dict[str, int] = {}


# fmt: off
SERVER_JOIN = Operation(
    "Server.Join", ServerJoinRequest, ServerJoinResponse, Kind.IDEMPOTENT, served_by="agent",
    needs=InCluster("agent:write"), http="PUT /v1/agent/join")
SERVER_FORCE_LEAVE = Operation(
    "Server.ForceLeave", ForceLeaveRequest, ForceLeaveResponse, Kind.IDEMPOTENT, served_by="agent",
    needs=InCluster("agent:write"), http="PUT /v1/agent/force-leave")
GOSSIP_KEYRING = Operation(
    "Gossip.Keyring", GossipKeyringRequest, GossipKeyringResponse, Kind.IDEMPOTENT, served_by="agent",
    needs=InCluster("agent:write"), http="PUT /v1/agent/keyring/{step}")
