"""`encamp operator keys list|revoke|create`: manages the keys that the servers accept."""

import secrets
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import click

from daemon.api.keys import KEY_ADD, KEY_LIST, KEY_REVOKE
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.terminal.text import Cell, Report, age, clean, short, status, table
from daemon.model.errors import Conflict
from daemon.model.security.key import EnrolledKey
from daemon.rpc.keys import KEY_BYTES, Kind, key_text, write_private
lazy from daemon.rpc.transport.curve import public_key


@command("list", example="encamp operator keys list")
@verbose_option
@json_option
@with_session
def list_(session: Session, verbose: bool, as_json: bool) -> None:
    """List the keys of nodes and operators, including revoked ones."""
    keys = session.call(KEY_LIST).keys
    session.show(keys, partial(key_list, now_ns=time.time_ns(), verbose=verbose), as_json=as_json)


def key_list(keys: Sequence[EnrolledKey], now_ns: int, *, verbose: bool = False) -> Report:
    """The table of keys. Pure."""
    if not keys:
        return ["No keys: this agent accepts local connections only"]
    rows: list[list[Cell]] = [
        [
            short(key.id, verbose),
            _purpose(key),
            clean(key.name),
            short(key.node_id, verbose),
            age(key.enrolled_at_ns, now_ns),
            status("revoked" if key.revoked else "valid"),
        ]
        for key in keys
    ]
    return table(["Key", "For", "Name", "Node ID", "Enrolled", "Status"], rows)


def _purpose(key: EnrolledKey) -> str:
    if key.node_pool:
        return f"node in {key.node_pool}"
    return "tokens" if key.token_only else "reader" if key.read_only else key.role.value


@command("revoke", example="encamp operator keys revoke 3fa85f64")
@click.argument("key", metavar="KEY|NODE")
@json_option
@with_session
def revoke(session: Session, key: str, as_json: bool) -> None:
    """Revoke a key, and close its connections immediately. KEY is its first digits; NODE is the full id of its node.

    A revoked key never becomes valid again. The node can enroll with a new key: remove agent.key from its data_dir.
    Anybody who has read the node's join key can also enroll. Therefore rotate the cluster key, too, after a break-in on
    a machine.
    """
    revoked = session.call(KEY_REVOKE, id=key).key
    session.show(
        revoked,
        f"Revoked the key {short(revoked.id)} of {clean(revoked.name) or revoked.role.value}",
        as_json=as_json,
    )


@command("create", example="encamp operator keys create alice alice.key")
@click.argument("name")
@click.argument("file", type=click.Path(path_type=Path))
@option("-read-only", is_flag=True, help="Create a read-only key.")
@option(
    "-token-only",
    is_flag=True,
    help="Create a key without rights, for people who have ACL tokens.",
)
@with_session
def create(session: Session, name: str, file: Path, read_only: bool, token_only: bool) -> None:
    """Create a key file for another operator. Each operator has a separate key, which can be revoked separately.

    With -read-only, the key can read task logs and list task files, but cannot read those files or run commands in
    tasks. With -token-only, the key only encrypts the connection, so a whole team can share it.
    """
    if file.exists():
        raise Conflict(f"{file} already exists, and keys are never overwritten: choose another file")
    secret = secrets.token_bytes(KEY_BYTES)
    servers = session.call(
        KEY_ADD, key=public_key(secret), name=name, read_only=read_only, token_only=token_only
    ).servers
    lines = [*(key_text(Kind.SERVER, bytes.fromhex(key)) for key in servers), key_text(Kind.OPERATOR, secret)]
    write_private(file, "\n".join(lines) + "\n")
    session.console.line(f"{file}  for {clean(name)}")


@command("accept", example="encamp operator keys accept -region west alice KEY")
@click.argument("name")
@click.argument("key")
@option("-read-only", is_flag=True, help="Make the key read-only in this region.")
@with_session
def accept(session: Session, name: str, key: str, read_only: bool) -> None:
    """Accept an operator's key that was created in another region. `operator keys list -verbose` shows KEY there.

    Each region has its own list of keys. The key that comes with the cluster key is valid in all regions.
    """
    session.call(KEY_ADD, key=key, name=name, read_only=read_only)
    session.console.line(f"The key {short(key)} of {clean(name)} is accepted")
