"""Who may call what: roles and their rights, the permissions that operations need, and the checks. Pure.

Theory: a caller proves its role with a key, or by access to one of the agent's ipc sockets. Every agent that a request
passes calls `admit` and `authenticate`. The server that handles it also calls `authorize`, with the namespace of the
object that it has found.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from operator import attrgetter
from typing import Any, Literal, NoReturn, get_args

import msgspec
from msgspec.structs import replace

from daemon.model.errors import PermissionDenied


class Role(StrEnum):
    """What a caller has proved to be."""

    #: this process, or a caller that may open the agent's ipc socket; with -dev and no keys, any caller on this
    #: machine.
    LOCAL = "local"
    SERVER = "server"
    OPERATOR = "operator"
    #: an operator with a read-only key.
    READER = "reader"
    #: the process that serves HTTP.
    HTTP = "http"
    NODE = "node"
    #: has a key that is not enrolled yet.
    STRANGER = "stranger"


class Principal(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Who makes a request."""

    role: Role
    #: of a node: the only node that it may act for.
    node_id: str = ""
    #: the public key that it has proved; empty where no key is needed.
    key: str = ""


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


# ---- rights ----

# fmt: off
#: a read-only key has exactly these. The names are those of Nomad's ACL policies, where it has one. Those with a
#: colon belong to no namespace.
ReadCapability = Literal[
    "list-jobs", "read-job", "plan-job", "read-job-scaling", "read-logs", "list-fs", "read-services", "list-variables",
    "host-volume-read",
    "status:read", "metrics:read", "keyring:read", "node:read", "agent:read", "agent:debug", "operator:read",
]
Capability = Literal[
    ReadCapability,
    "submit-job", "dispatch-job", "scale-job", "alloc-lifecycle", "alloc-exec", "read-fs", "read-variables",
    "write-variables", "destroy-variables", "host-volume-write", "host-volume-delete",
    "node:write", "agent:write", "operator:write", "cluster:manage",
]
# fmt: on


class Rights(msgspec.Struct, frozen=True):
    """The capabilities of a caller: those that it has `everywhere`, and further ones in single namespaces."""

    everywhere: frozenset[str] = frozenset()
    namespaces: Mapping[str, frozenset[str]] = {}

    def has(self, capability: str, namespace: str) -> bool:
        """Whether the caller has the capability in this namespace."""
        return capability in self.everywhere or capability in self.namespaces.get(namespace, ())

    def has_any(self, namespace: str) -> bool:
        """Whether the caller has some capability in this namespace. If not, it must not learn what is in there."""
        return bool(self.namespaces.get(namespace)) or any(":" not in each for each in self.everywhere)


_ALL = Rights(frozenset(get_args(Capability)))
_HTTP = Rights(frozenset({"read-services", "status:read", "metrics:read", "keyring:read", "agent:read"}))
RIGHTS: dict[Role, Rights] = {
    Role.LOCAL: _ALL,
    Role.SERVER: _ALL,
    Role.OPERATOR: _ALL,
    Role.READER: Rights(frozenset(get_args(ReadCapability))),
    Role.HTTP: _HTTP,
    Role.NODE: Rights(),
    Role.STRANGER: Rights(),
}
#: roles that may call every operation, and may therefore do so on behalf of anybody.
_TRUSTED = (Role.LOCAL, Role.SERVER)


# ---- what an operation needs ----


class Target(msgspec.Struct, frozen=True):
    """The object that a request is about. The server finds it before it authorizes, and gives it to the handler."""

    kind: Literal["job", "allocation", "evaluation", "deployment", "node", "submitted job"]
    #: the request's field with its id; except for jobs, a unique prefix is enough.
    field: str = "id"


class InCluster(msgspec.Struct, frozen=True):
    """A capability that belongs to no namespace."""

    capability: Capability
    of: Target | None = None
    #: a node may call it too, about itself.
    or_own_node: bool = False


class InNamespace(msgspec.Struct, frozen=True):
    """A capability in the namespace of the target or, without a target, in that of the request."""

    capability: Capability
    of: Target | None = None


class Filtered(InNamespace, frozen=True):
    """The same for a list, which may be of all namespaces (`*`): its handler filters with `Call.may_see`."""


class OwnNode(msgspec.Struct, frozen=True):
    """Only the node may call it whose id is in this field of the request."""

    field: str = "node_id"


class OwnKey(msgspec.Struct, frozen=True):
    """Only a caller may call it that has proved the key in the request."""


class Servers(msgspec.Struct, frozen=True):
    """Only other servers may call it."""

    of: Target | None = None


Permission = InCluster | InNamespace | OwnNode | OwnKey | Servers


# ---- the checks ----

_ADVICE = {
    Role.OPERATOR: "an operator's key is for commands",
    Role.READER: "this key may only read; `encamp operator keys create` without -read-only creates one that may write",
    Role.HTTP: "it is not available over HTTP",
    Role.NODE: "a node's key is valid only for its node; commands need an operator's key: use the operator.key of "
    "`encamp operator keygen` with -key-file, or add its operator key to this agent's key_file",
    Role.STRANGER: "this key is unknown; a node enrolls with the join key in its key_file",
}


def admit(name: str, needs: Permission, role: Role) -> None:
    """Raises PermissionDenied, unless some request of this role may pass. `name`: of the operation."""
    if role in _TRUSTED:
        return
    rights = RIGHTS[role]
    match needs:
        case InNamespace(capability):
            may = any(rights.has(capability, namespace) for namespace in ("*", *rights.namespaces))
        case InCluster(capability):
            may = capability in rights.everywhere or (needs.or_own_node and role is Role.NODE)
        case OwnNode():
            may = role is Role.NODE
        case OwnKey():
            may = role in (Role.STRANGER, Role.NODE, Role.OPERATOR)
        case Servers():
            may = False
    if not may:
        _refuse(name, _ADVICE[role], role=role.value)


def authenticate(name: str, needs: Permission, peer: Caller, request: Any) -> Caller:
    """The caller of a request that has come from an admitted `peer`, which may have forwarded it.

    Only a trusted peer can name the caller. Any other can say no more than that the request has come over HTTP, which
    takes rights away. Raises: PermissionDenied, also when a node or a key acts for another one.
    """
    caller, origin = peer, getattr(request, "on_behalf_of", None)
    if origin is not None and peer.role in _TRUSTED:
        caller = replace(
            peer, role=origin.role, node_id=origin.node_id, key=origin.key, is_forwarded=peer.is_from_server
        )
    _check_own(name, needs, caller, request)
    if origin is not None and origin.role is Role.HTTP:
        caller = replace(caller, role=Role.HTTP)
    if caller is not peer:
        admit(name, needs, caller.role)
    return caller


def _check_own(name: str, needs: Permission, caller: Caller, request: Any) -> None:
    if isinstance(needs, OwnKey):
        # a server of an older version forwards the request without naming its caller
        if caller.role is not Role.SERVER and request.key != caller.key:
            raise PermissionDenied("a key can be enrolled only over a connection that has proved it")
    elif caller.role is Role.NODE:
        named = needs if isinstance(needs, OwnNode) else getattr(needs, "of", None)
        node_id = attrgetter(named.field)(request) if named is not None else ""
        if node_id != caller.node_id:
            why = f"this key belongs to node {caller.node_id}, and is not valid for {node_id!r}"
            _refuse(name, f"{why}; was its data_dir copied?")


def authorize(name: str, needs: InNamespace, caller: Caller, namespace: str) -> None:
    """Raises PermissionDenied, unless the caller has the capability in the namespace."""
    is_filtered = namespace == "*" and isinstance(needs, Filtered)
    if not is_filtered and not RIGHTS[caller.role].has(needs.capability, namespace):
        _refuse(name, f"it needs the capability {needs.capability} in namespace {namespace!r}")


def _refuse(name: str, why: str, **details: str) -> NoReturn:
    raise PermissionDenied(f"{name} is refused: {why}", **details)
