"""The values that were delivered to a running task, and their redaction from texts that leave the node.

Theory: the servers know only the newest values, but a task may still use older ones, and it may fail while the agent or
the servers are down. So the node keeps what it has delivered, in a file in memory.
"""

import json
import logging
import os
from collections.abc import Iterable

import msgspec

from daemon.node.disk import memory
from daemon.node.disk.layout import AllocLayout

log = logging.getLogger("encamp.templates")

REDACTED = "[secret]"
#: shorter values would redact ordinary words.
_SECRET_MIN = 4
#: limit of `Delivered.later`; tokens are renewed for as long as the task runs.
_LATER_MAX = 1000


class Delivered(msgspec.Struct, kw_only=True):
    """The environment, tokens and secrets with which a task was started."""

    #: environment variables that its templates have set, and those that hold its tokens.
    env: dict[str, str] = {}
    tokens: dict[str, str] = {}
    #: `NAME.KEY` -> value, of its secret blocks.
    secrets: dict[str, str] = {}
    #: the values to redact: those of variables and tokens at its start, and those delivered since.
    first: list[str] = []
    later: list[str] = []
    #: it has files from before a reboot, whose values are in neither list.
    has_unknown_values: bool = False
    #: identity -> its newest token.
    identities: dict[str, str] = {}
    #: destination -> digest of the text of which the task was last notified.
    notified: dict[str, str] = msgspec.field(default_factory=dict, name="told")
    #: destination -> the time that its text was rendered with.
    rendered_ns: dict[str, int] = {}
    #: identity -> when its token is renewed.
    renew_ns: dict[str, int] = {}
    #: the seed of its templates' random values, and their private keys. Later starts inherit both.
    seed: bytes = msgspec.field(default_factory=lambda: os.urandom(32))
    keys: dict[str, str] = {}

    def __repr__(self) -> str:
        """Without the values."""
        return "Delivered()"

    def inherit_values(self, last: Delivered) -> None:
        """Keep redacting the values of an earlier start, whose files or environment are used again."""
        self.first = list(dict.fromkeys([*self.first, *last.first]))
        self.add(last.later)
        self.has_unknown_values |= last.has_unknown_values

    def add(self, values: Iterable[str]) -> None:
        """Record values that were delivered after the start."""
        new = set(values).difference(self.first, self.later)
        self.later = [*self.later, *sorted(new)][-_LATER_MAX:]


def load(layout: AllocLayout, task: str) -> Delivered | None:
    """What an earlier agent has saved, if anything."""
    try:
        return msgspec.msgpack.decode(memory.read(layout, task), type=Delivered)
    except OSError, msgspec.DecodeError:
        return None


def save(layout: AllocLayout, task: str, delivered: Delivered) -> None:
    """Save the values for the next agent. A failure is only logged, since the task runs without them."""
    try:
        memory.write(layout, task, msgspec.msgpack.encode(delivered))
    except OSError as error:
        log.warning(
            "task %s: its environment, tokens and secrets were not saved for a restart of the agent: %s",
            task,
            error,
        )


def redact(text: str, values: Iterable[str]) -> str:
    """The text without these values, their single lines, and their quoted forms. Pure."""
    forms = set()
    for value in values:
        for part in (value, *(line.strip() for line in value.splitlines())):
            if len(part) >= _SECRET_MIN:
                forms |= {part, repr(part)[1:-1], json.dumps(part)[1:-1]}
    for form in sorted(forms, key=len, reverse=True):
        text = text.replace(form, REDACTED)
    return text
