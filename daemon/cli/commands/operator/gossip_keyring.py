"""`encamp operator gossip keyring generate|list|install|use|remove`."""

import base64
import secrets
import sys

import click

from daemon.api.gossip import GOSSIP_KEYRING, GossipKeyringResponse
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, wan_option
from daemon.cli.terminal.text import Cell, table
from daemon.rpc.keys import KEY_BYTES

#: seconds to wait: silent servers are asked several times.
STEP_S = 60.0

_wan_option = wan_option("Use the keyring of the WAN gossip pool.")


@command("generate", example="encamp operator gossip keyring generate")
def generate() -> None:
    """Print a new key. It is used only after `install` and `use`."""
    click.echo(base64.b64encode(secrets.token_bytes(KEY_BYTES)).decode())


@command("list", example="encamp operator gossip keyring list")
@_wan_option
@json_option
@with_session
def list_(session: Session, wan: bool, as_json: bool) -> None:
    """List the keys with which the servers encrypt their gossip, by their fingerprints.

    The initial keys are derived from the cluster key. They cannot be removed here, because they change with the key
    file.
    """
    _show(session, session.call(GOSSIP_KEYRING, wan=wan, timeout_s=STEP_S), as_json)


def _step(name: str, help_: str, file: str) -> click.Command:
    """The command for one step of a key's rotation. `file`: the key in its example."""

    @command(name, help=help_, example=f"encamp operator gossip keyring {name} - < {file}")
    @click.argument("key", metavar="KEY|-")
    @_wan_option
    @json_option
    @with_session
    def step(session: Session, key: str, wan: bool, as_json: bool) -> None:
        text = sys.stdin.read().strip() if key == "-" else key
        _show(session, session.call(GOSSIP_KEYRING, step=name, key=text, wan=wan, timeout_s=STEP_S), as_json)

    return step


install = _step(
    "install",
    "Install a new key on all servers.\n\n"
    "`-` reads it from standard input, so that other users of this machine cannot see it.",
    "new.key",
)
use = _step(
    "use", "Make all servers encrypt with an installed key. `-` reads it from standard input.", "new.key"
)
remove = _step(
    "remove", "Remove a key that no server encrypts with. `-` reads it from standard input.", "old.key"
)


def _show(session: Session, answer: GossipKeyringResponse, as_json: bool) -> None:
    rows: list[list[Cell]] = [
        [key, f"{count} of {answer.servers}", f"{answer.primary_keys.get(key, 0)} of {answer.servers}"]
        for key, count in answer.keys.items()
    ]
    session.show(answer, table(["Key", "Accepted By", "Used By"], rows), as_json=as_json)
