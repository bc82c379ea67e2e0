"""Who may call what: roles and their rights, the permissions that operations need, and the checks of roles. Pure.

Theory: a caller proves its role with a key, or by access to one of the agent's ipc sockets. Every agent that a request
passes calls `authenticate` and `admit`. With ACLs, a token takes the place of the role, and only the server that
handles the request judges it (daemon/server/auth/).
"""

from enum import StrEnum
from operator import attrgetter
from typing import Any, Literal, NoReturn, get_args

import msgspec
from msgspec.structs import replace

from daemon.api.rights import Rights
from daemon.model.errors import PermissionDenied
from daemon.model.security.capabilities import ALL, Capability, ReadCapability


class Role(StrEnum):
    """What a caller has proved to be."""

    #: this process, or a caller that may open the agent's ipc socket; with -dev and neither keys nor ACLs, any caller
    #: on this machine.
    LOCAL = "local"
    SERVER = "server"
    OPERATOR = "operator"
    #: an operator with a read-only key.
    READER = "reader"
    #: the process that serves HTTP.
    HTTP = "http"
    #: may connect, but has no rights without a token.
    GUEST = "guest"
    NODE = "node"
    #: has a key that is not enrolled yet.
    STRANGER = "stranger"


class Entry(StrEnum):
    """How a request with the role HTTP has come in."""

    #: by one of the few reading routes that answer in every cluster.
    BASIC = ""
    #: by any other route; it needs open access or ACLs.
    FULL = "full"
    #: through the socket of a task; it always needs a token.
    TASK = "task"


class Principal(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Who makes a request."""

    role: Role
    #: of a node: the only node that it may act for.
    node_id: str = ""
    #: the public key that it has proved; empty where no key is needed.
    key: str = ""
    #: where it has connected from, for the audit log.
    address: str = ""
    entry: Entry = Entry.BASIC
    #: over HTTP from another machine, without TLS.
    is_unencrypted: bool = False


class Caller(Principal, frozen=True, kw_only=True):
    """A principal, and the connection over which its request has arrived."""

    #: number of the connection on its listener; used to call the peer back.
    peer: int = 0
    #: "ipc", "tcp" or "inproc".
    transport: str = "inproc"
    #: a server of this region has forwarded the request.
    is_forwarded: bool = False
    #: a server of another region, or one that has lost the leader, has relayed the request.
    is_relayed: bool = False

    @property
    def is_from_server(self) -> bool:
        """True when another server of this region has routed the request already."""
        return self.is_forwarded or self.role is Role.SERVER


class Bearer(msgspec.Struct, frozen=True, gc=False):
    """Who a caller is for the ACLs."""

    kind: Literal["token", "workload", "anonymous"]
    #: the token's accessor, or the task's allocation.
    id: str = ""
    name: str = ""

    def __str__(self) -> str:
        """For messages, and for the history of a job."""
        if self.kind == "anonymous":
            return "a request without a token"
        what = "token" if self.kind == "token" else "task"
        return f"the {what} {self.name!r} ({self.id[:8]})" if self.name else f"the {what} {self.id[:8]}"


# ---- the rights of roles ----

MANAGER = Rights(ALL)
NOBODY = Rights()
#: what the basic routes of HTTP answer without a token, also with ACLs: the leader, health, metrics and public keys.
PUBLIC = frozenset({"status:read", "metrics:read", "keyring:read"})
RIGHTS: dict[Role, Rights] = {
    Role.LOCAL: MANAGER,
    Role.SERVER: MANAGER,
    Role.OPERATOR: MANAGER,
    Role.READER: Rights(frozenset(get_args(ReadCapability))),
    Role.HTTP: Rights(PUBLIC | {"read-services"}),
    Role.GUEST: NOBODY,
    Role.NODE: NOBODY,
    Role.STRANGER: NOBODY,
}
#: roles that may call every operation, and may therefore do so on behalf of anybody.
_TRUSTED = (Role.LOCAL, Role.SERVER)
#: roles that receive or pass on HTTP requests. A read-only key must not gain rights by claiming to do so.
PASSES_HTTP = (*_TRUSTED, Role.HTTP, Role.NODE)


# ---- what an operation needs ----


class Target(msgspec.Struct, frozen=True):
    """The object that a request is about. The server finds it before it authorizes, and gives it to the handler."""

    kind: Literal["job", "allocation", "evaluation", "deployment", "node", "submitted job"]
    #: the request's field with its id; except for jobs, a unique prefix is enough.
    field: str = "id"


class Capable(msgspec.Struct, frozen=True):
    """The base of the permissions that a token can have."""

    capability: Capability
    of: Target | None = None


class InCluster(Capable, frozen=True):
    """A capability that belongs to no namespace."""

    #: a node may call it too, about itself.
    or_own_node: bool = False


class InNamespace(Capable, frozen=True):
    """A capability in the namespace of the target or, without a target, in that of the request."""


class Filtered(InNamespace, frozen=True):
    """Like `InNamespace`, for a list, which may be of all namespaces (`*`): its handler filters with `Call.may_see`."""


class OnVariable(InNamespace, frozen=True):
    """A capability for the variable at the request's `path`."""


class OnNamed(Capable, frozen=True):
    """A capability for the node pool whose name is in a field of the request, such as "pool.name"."""

    field: str = "name"


class OwnNode(msgspec.Struct, frozen=True):
    """Only the node may call it whose id is in this field of the request."""

    field: str = "node_id"


class OwnKey(msgspec.Struct, frozen=True):
    """Only a caller may call it that has proved the key in the request."""


class Servers(msgspec.Struct, frozen=True):
    """Only other servers may call it, and whoever may open the agent's ipc socket."""

    of: Target | None = None


Permission = Capable | OwnNode | OwnKey | Servers


# ---- the checks ----

_ADVICE = {
    Role.OPERATOR: "an operator's key is for commands",
    Role.READER: "this key may only read; `encamp operator keys create` without -read-only creates one that may write",
    Role.HTTP: "only agents call it, and it is not available over HTTP",
    Role.GUEST: "this key has no rights of its own; it needs a token, and servers with `acl { enabled = true }`",
    Role.NODE: "a node's key is valid only for its node; run the command on a server, or with an ACL token, which "
    "`encamp cluster invite` creates. In a cluster that was set up by hand, commands need an operator's key: use "
    "its operator.key with -key-file, or add that key to this agent's key_file",
    Role.STRANGER: "this key is unknown; a node enrolls with the join key in its key_file",
}


def admit(name: str, needs: Permission, role: Role) -> None:
    """Raises PermissionDenied, unless some request of this role may pass. `name`: of the operation."""
    if role in _TRUSTED:
        return
    match needs:
        case Capable(capability):
            may_be_own_node = role is Role.NODE and getattr(needs, "or_own_node", False)
            is_allowed = may_be_own_node or capability in RIGHTS[role].everywhere
        case OwnNode():
            is_allowed = role is Role.NODE
        case OwnKey():
            is_allowed = role in (Role.STRANGER, Role.NODE, Role.OPERATOR)
        case Servers():
            is_allowed = False
    if not is_allowed and role is Role.HTTP and isinstance(needs, Capable):
        refuse_closed(name)
    if not is_allowed:
        refuse(name, _ADVICE[role], role=role.value)


def authenticate(peer: Caller, request: Any) -> Caller:
    """The caller of a request that has come from `peer`, which may have forwarded it.

    Only a trusted peer can name the caller. Any other can say no more than that the request has come over HTTP, which
    takes the rights of its own key away.
    """
    origin: Principal | None = getattr(request, "on_behalf_of", None)
    if origin is None:
        return peer
    if peer.role not in _TRUSTED:
        # the HTTP process knows the address of its client
        address = origin.address if peer.role is Role.HTTP else peer.address
        if origin.role is not Role.HTTP:
            return peer
        return replace(
            peer, role=Role.HTTP, address=address, entry=origin.entry, is_unencrypted=origin.is_unencrypted
        )
    return replace(
        peer,
        role=origin.role,
        node_id=origin.node_id,
        key=origin.key,
        address=origin.address,
        entry=origin.entry,
        is_unencrypted=origin.is_unencrypted,
        is_forwarded=peer.is_from_server,
    )


def check_role(name: str, needs: Permission, peer: Caller, caller: Caller, request: Any) -> None:
    """Raises PermissionDenied, unless the caller's role may make this request. `peer` is admitted already."""
    if caller is not peer:
        admit(name, needs, caller.role)
    if isinstance(needs, OwnKey):
        if caller.role is not Role.SERVER and request.key != caller.key:
            raise PermissionDenied("a key can be enrolled only over a connection that has proved it")
    elif caller.role is Role.NODE:
        node_scope = needs if isinstance(needs, OwnNode) else getattr(needs, "of", None)
        node_id = attrgetter(node_scope.field)(request) if node_scope is not None else ""
        if node_id != caller.node_id:
            why = f"this key belongs to node {caller.node_id}, and is not valid for {node_id!r}"
            refuse(name, f"{why}; was its data_dir copied?")


def is_loopback(address: str) -> bool:
    """Whether the address of a caller is one of the loopback interface."""
    plain = address.removeprefix("::ffff:")
    return address == "::1" or (plain.startswith("127.") and plain.replace(".", "").isdigit())


def refuse_closed(name: str) -> NoReturn:
    """Raises PermissionDenied for an HTTP request to a cluster that has neither ACLs nor open access."""
    refuse(
        name,
        "it is not available over HTTP until the servers have `acl { enabled = true }`, or "
        '`http { access = "open" }` for access without a token',
        role=Role.HTTP.value,
        reason="http_closed",
    )


def refuse(name: str, why: str, **details: str) -> NoReturn:
    """Raises PermissionDenied for the operation with this name."""
    raise PermissionDenied(f"{name} is refused: {why}", **details)
