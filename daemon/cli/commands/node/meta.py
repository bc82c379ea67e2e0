"""`encamp node meta ...`: reads and changes the metadata of a running node."""

import click

from daemon.api.node_meta import NODE_META_APPLY, NODE_META_READ, NodeMetaResponse
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.text import Report, clean, pairs, short, title
from daemon.model.errors import InvalidInput

_node_option = option(
    "-node-id",
    "node",
    default="",
    metavar="NODE",
    help="The node's id, a prefix of it, or its name. Default: the node of the agent that the command connects to.",
    shell_complete=complete.nodes,
)


def _json(found: NodeMetaResponse) -> dict[str, object]:
    return {"Meta": found.meta, "Dynamic": found.dynamic, "Static": found.static}


def _node_id(session: Session, typed: str) -> str:
    found = resolve.node(session, typed).id if typed else session.own_node_id()
    if not found:
        raise InvalidInput("this agent runs no node; specify one with -node-id")
    return found


@command(
    "apply", example="encamp node meta apply rack=r2\nencamp node meta apply -node-id 3c9e -unset rack,row"
)
@click.argument("items", metavar="[KEY=VALUE]...", nargs=-1)
@_node_option
@option(
    "-unset",
    multiple=True,
    metavar="KEY,...",
    help="Remove these keys, also those of the agent's configuration.",
)
@json_option
@with_session
def apply(session: Session, items: tuple[str, ...], node: str, unset: tuple[str, ...], as_json: bool) -> None:
    """Set or remove metadata of a node. The change survives a restart of the agent, and affects new placements."""
    meta: dict[str, str | None] = {
        key.strip(): None for keys in unset for key in keys.split(",") if key.strip()
    }
    for item in items:
        key, equals, value = item.partition("=")
        if not equals or key in meta:
            raise InvalidInput(f"{key!r} is given twice" if equals else f"write {item!r} as KEY=VALUE")
        meta[key] = value
    if not meta:
        raise InvalidInput("specify KEY=VALUE, or -unset KEY")
    node_id = _node_id(session, node)
    answer = session.call(NODE_META_APPLY, id=node_id, meta=meta)
    message = f"Updated the metadata of node {short(node_id)}: {clean(', '.join(sorted(meta)))}"
    session.show(_json(answer), message, as_json=as_json)


@command("read", example="encamp node meta read -node-id 3c9e")
@_node_option
@json_option
@with_session
def read(session: Session, node: str, as_json: bool) -> None:
    """Show the metadata of a node: all of it, what was changed while it ran, and what its configuration says."""
    found = session.call(NODE_META_READ, id=_node_id(session, node))
    lines: Report = []
    for heading, meta in (
        ("All Meta", found.meta),
        ("Dynamic Meta", found.dynamic),
        ("Static Meta", found.static),
    ):
        rows = [(clean(key), "<unset>" if value is None else value) for key, value in sorted(meta.items())]
        lines += ["", title(heading), *(pairs(rows) or ["None"])]
    session.show(_json(found), lines[1:], as_json=as_json)
