"""Who may call what: the roles, and one table of what each role may call. Pure.

Theory: a caller proves its role with a key, or by access to the agent's own ipc socket. What a caller says about itself
counts for nothing. A node's key speaks for that node alone.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Any

import msgspec

from daemon.api.keys import KEY_ENROL
from daemon.api.operation import Operation
from daemon.model.errors import PermissionDenied


class Role(StrEnum):
    """What a caller has proved to be."""

    #: this process, or a caller that may open the agent's ipc socket; with -dev and no keys, any caller on this
    #: machine.
    LOCAL = "local"
    SERVER = "server"
    OPERATOR = "operator"
    #: an operator whose key may only read.
    READER = "reader"
    NODE = "node"
    #: has a key that the cluster does not know yet.
    STRANGER = "stranger"


class Identity(msgspec.Struct, frozen=True):
    """What the cluster knows about a key. `node_id`: the only node for which the key speaks."""

    role: Role
    node_id: str = ""


class For(StrEnum):
    """Which kind of caller a method is for."""

    COMMANDS = "commands"
    NODES = "nodes"
    SERVERS = "servers"
    ANYBODY = "anybody"


#: what each role may call. A server may call everything: it forwards requests that it has checked already.
MAY: dict[Role, frozenset[For]] = {
    Role.LOCAL: frozenset(For),
    Role.SERVER: frozenset(For),
    Role.OPERATOR: frozenset({For.COMMANDS, For.ANYBODY}),
    Role.READER: frozenset({For.COMMANDS}),
    Role.NODE: frozenset({For.NODES, For.ANYBODY}),
    Role.STRANGER: frozenset({For.ANYBODY}),
}

_ADVICE = {
    Role.OPERATOR: "an operator's key is for commands",
    Role.READER: "this key may only read; `encamp operator keys create` without -read-only makes one that may do more",
    Role.NODE: "a node's key speaks for its node only; commands need an operator's: use the operator.key of `encamp "
    "operator keygen` with -key-file, or add its operator key to this agent's key_file",
    Role.STRANGER: "nobody knows this key; a node enrols with the join key in its key_file",
}


def whom_for(method: Operation[Any, Any]) -> For:
    """Which kind of caller the method is for."""
    if method.server_only:
        return For.SERVERS
    if method.node_only:
        return For.NODES
    return For.ANYBODY if method is KEY_ENROL else For.COMMANDS


def check_role(method: Operation[Any, Any], role: Role) -> None:
    """Raises PermissionDenied with the reason, unless the role may call the method."""
    is_too_much = role is Role.READER and (method.write or method.full_access)
    if is_too_much or (whom_for(method) not in MAY[role] and not (method.own_node and role is Role.NODE)):
        raise PermissionDenied(f"{method.name} is refused: {_ADVICE[role]}", role=role.value)


def check_node(method: Operation[Any, Any], request: Any, node_id: str) -> None:
    """Raises PermissionDenied when a node makes a request on behalf of another node."""
    if (method.node_only or method.own_node) and speaks_of(request) != node_id:
        raise PermissionDenied(
            f"{method.name} is refused: this key is that of node {node_id}, and cannot speak for "
            f"{speaks_of(request)!r}; was its data_dir copied?"
        )


def check_own_key(key: str, proved: str, role: Role) -> None:
    """Raises PermissionDenied when a caller enrols a key other than the one that it has proved. Servers are exempt:
    they forward requests that they have checked already."""
    if role is not Role.SERVER and key != proved:
        raise PermissionDenied("a key can be enrolled only over a connection that has proved it")


def speaks_of(request: Any) -> str:
    """The id of the node that makes the request or that the request is about."""
    node = getattr(request, "node", None)
    if node is not None:
        return str(node.id)
    return str(request.node_id if hasattr(request, "node_id") else request.id)
