"""Messages about what a node's templates read: variables and services. Pure."""

from enum import StrEnum

from daemon.api.access import OwnNode
from daemon.api.base import Answer, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.networking.consul import CatalogMember
from daemon.model.networking.service import ServiceInstance
from daemon.model.security.variable import Variable


class SourceKind(StrEnum):
    """What is read."""

    #: the instances of one service.
    SERVICE = "service"
    #: all services, with their tags.
    SERVICES = "services"
    #: the nodes and servers.
    MEMBERS = "members"
    VARIABLE = "variable"
    #: all variables whose paths begin with the name, and that the task may read.
    VARIABLES = "variables"


class Want(Wire, frozen=True, kw_only=True):
    """One thing that a task reads, and what its node knows of it."""

    kind: SourceKind
    name: str = ""
    namespace: str = "default"
    #: whose rights count for variables.
    alloc_id: str = ""
    task: str = ""
    #: the index of the last answer; -1: there was none.
    known_index: int = -1
    #: a service's name is compared without case, as in DNS.
    any_case: bool = False


class Found(Wire, frozen=True, kw_only=True):
    """What is there now. `at`: the position of the want in the request."""

    at: int
    index: int
    instances: tuple[ServiceInstance, ...] = ()
    #: for the mesh: what to try if none of the instances is usable.
    suspects: tuple[ServiceInstance, ...] = ()
    tags: dict[str, tuple[str, ...]] = {}
    members: tuple[CatalogMember, ...] = ()
    variables: tuple[Variable, ...] = ()
    #: the variable exists, and the task may not read it.
    is_refused: bool = False
    #: the jobs that a refused variable is shared with, for the command that adds one.
    shared_with: tuple[str, ...] = ()


class SourcesRequest(Query, frozen=True, kw_only=True):
    """Ask for what has changed of these. The query blocks until something has.

    `state_index`: of the servers' state that the node knows of. A server waits until it knows as much.
    `allow_stale`: a server without a leader may respond, for allocations that have run on the node before.
    """

    node_id: str
    secret_id: str
    state_index: int = 0
    wants: tuple[Want, ...]


class SourcesResponse(Answer, frozen=True, kw_only=True):
    """What is newer than the node knows."""

    found: tuple[Found, ...] = ()


class TokensRequest(Query, frozen=True, kw_only=True):
    """Ask for new tokens for the identities of a task. `state_index`, `allow_stale`: as in `SourcesRequest`."""

    node_id: str
    secret_id: str
    state_index: int = 0
    alloc_id: str
    task: str
    #: only the identity with which the task logs in to Vault; the job need not list it.
    for_vault: bool = False


class TokensResponse(Answer, frozen=True, kw_only=True):
    """Identity -> token."""

    tokens: dict[str, str] = {}

    def __repr__(self) -> str:
        """Without the tokens."""
        return f"TokensResponse({', '.join(self.tokens)})"


class TaskQuery(Query, frozen=True, kw_only=True):
    """A node asks for something that a task of one of its allocations needs to start."""

    node_id: str
    secret_id: str
    #: the newest index that the node knows. A server waits until it knows as much.
    state_index: int = 0
    alloc_id: str
    task: str


class EncryptedEnvResponse(Answer, frozen=True, kw_only=True):
    """Name -> value, for the task's `encrypted_env`."""

    values: dict[str, str] = {}
    #: id of a value -> content, for its encrypted templates.
    files: dict[str, bytes] = {}

    def __repr__(self) -> str:
        """Without the values."""
        return f"EncryptedEnvResponse({', '.join(self.values)})"


class RestartSlotRequest(Query, frozen=True, kw_only=True):
    """Ask whether an allocation may restart after its templates have changed. The query waits for a yes."""

    node_id: str
    secret_id: str
    alloc_id: str


class RestartSlotResponse(Answer, frozen=True, kw_only=True):
    """False: not yet; ask again."""

    may_restart: bool = False


# fmt: off
NODE_TOKENS = Operation(
    "Node.SignIdentities", TokensRequest, TokensResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
NODE_RESTART_SLOT = Operation(
    "Node.TakeTurn", RestartSlotRequest, RestartSlotResponse, Kind.LEADER_READ, needs=OwnNode(), http=None)
NODE_SOURCES = Operation(
    "Node.ReadSources", SourcesRequest, SourcesResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
NODE_ENCRYPTED_ENV = Operation(
    "Node.ReadEncryptedEnv", TaskQuery, EncryptedEnvResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
