"""ServerRecord: what a cluster stores about each of its servers, in addition to its membership. Pure."""

from collections.abc import Sequence

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.levels import OLDEST_LEVEL, OLDEST_VERSION, too_old

#: shown for a server without a key file, which opens no RPC port. To Nomad's clients, no address means no leader.
UNOPENED_ADDRESS = "127.0.0.1:4647"

REJOIN_ADVICE = (
    "to bring this machine back, run `encamp uninstall -purge -keep-program` and `encamp cluster join` on it; "
    "if it was set up by hand, stop its agent, move its data_dir away, and start it again as a new server"
)


class ServerRecord(Wire, frozen=True, kw_only=True):
    """One server. Its id belongs to its data directory: after the disk was wiped, it is a new server."""

    id: str
    name: str = ""
    datacenter: str = ""
    #: `host:port` at which other agents and commands reach it.
    rpc_address: str = ""
    #: `host:port` at which the other servers reach its consensus socket.
    raft_address: str = ""
    version: str = ""
    #: the newest schema of log entries that it can read.
    feature_level: int = 1
    create_index: int = 0
    modify_index: int = 0

    @property
    def age_refusal(self) -> str:
        """Why this server is refused for its version; "" if it is not."""
        is_refused = self.feature_level < OLDEST_LEVEL
        return too_old(f"server {self.name or self.id}", self.version) if is_refused else ""

    def says_same(self, other: ServerRecord | None) -> bool:
        """True when both records have the same content."""
        return other is not None and replace(other, create_index=0, modify_index=0) == replace(
            self, create_index=0, modify_index=0
        )


class ServerHealth(Wire, frozen=True, kw_only=True):
    """The state of a server, as another server sees it."""

    id: str
    name: str = ""
    datacenter: str = ""
    #: address for agents and commands.
    address: str = ""
    #: address of the consensus socket, for the other servers.
    raft_address: str = ""
    version: str = ""
    #: alive; failed: silent for some seconds; unknown: only the leader knows.
    status: str = "unknown"
    leader: bool = False
    voter: bool = False
    #: time since its last message; -1: not known.
    last_contact_ns: int = -1
    last_term: int = -1
    last_index: int = 0
    healthy: bool = False
    #: since when it is healthy; 0: it is not.
    stable_since_ns: int = 0
    #: "": that of the server that answers.
    region: str = ""
    #: what the gossip says of it: alive, suspect, failed or left; "": nothing.
    gossip: str = ""


class AuthorityRecord(Wire, frozen=True, kw_only=True):
    """The cluster from which this region copies the shared objects."""

    region: str
    cluster_id: str


def upgrade_advice(servers: Sequence[ServerHealth | ServerRecord]) -> str:
    """Names the servers of the oldest version."""
    oldest = min((each.version for each in servers), key=_version_key, default="")
    named = ", ".join(each.name or each.id for each in servers if each.version == oldest)
    if not named:
        return "finish the upgrade of all servers first"
    return f"finish the upgrade of server {named} (version {oldest or 'unknown'}) first"


def is_too_old(version: str) -> bool:
    """Whether an agent of this version is refused. False if the version is not known."""
    return [] < _version_key(version) < _version_key(OLDEST_VERSION)


def _version_key(version: str) -> list[int]:
    return [int(part) for part in version.split(".") if part.isdecimal()]
