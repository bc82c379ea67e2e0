"""What a running task was given, and how its secrets are blacked out in texts that leave the node.

Theory: the servers know only the newest values, but a task may still use older ones, and it may fail while the agent or
the servers are away. So the node keeps what it has given, in memory.
"""

from __future__ import annotations

import json
import logging
import os
from collections.abc import Iterable

import msgspec

from daemon.node.disk import memory
from daemon.node.disk.layout import AllocLayout

log = logging.getLogger("encamp.templates")

HIDDEN = "[secret]"
#: shorter values would black out ordinary words.
_SECRET_MIN = 4
#: values from after the start that are kept; tokens come anew for as long as the task runs.
_LATER_MAX = 1000


class Delivered(msgspec.Struct, kw_only=True):
    """Of one start of a task."""

    #: variables of its environment that its templates have set, and those with its tokens.
    env: dict[str, str] = {}
    tokens: dict[str, str] = {}
    #: `NAME.KEY` -> value, of its secret blocks.
    secrets: dict[str, str] = {}
    #: all values of variables and tokens at its start, and those that came later.
    first: list[str] = []
    later: list[str] = []
    #: destination -> mark of the text that the task knows of.
    told: dict[str, str] = {}
    #: destination -> the time that its text was rendered with.
    rendered_ns: dict[str, int] = {}
    #: identity -> when its token is renewed.
    renew_ns: dict[str, int] = {}
    #: what the random values of its templates are derived from, and their private keys. Later starts inherit both.
    seed: bytes = msgspec.field(default_factory=lambda: os.urandom(32))
    keys: dict[str, str] = {}

    def __repr__(self) -> str:
        """Without the values."""
        return "Given()"

    def add(self, values: Iterable[str]) -> None:
        """The task may know these values from now on."""
        new = set(values).difference(self.first, self.later)
        self.later = [*self.later, *sorted(new)][-_LATER_MAX:]


def load(layout: AllocLayout, task: str) -> Delivered | None:
    """What an earlier agent has kept; None: nothing."""
    try:
        return msgspec.msgpack.decode(memory.read(layout, task), type=Delivered)
    except (OSError, msgspec.DecodeError):
        return None


def save(layout: AllocLayout, task: str, given: Delivered) -> None:
    """Keep it for the next agent. The task runs well without that."""
    try:
        memory.write(layout, task, msgspec.msgpack.encode(given))
    except OSError as error:
        log.warning("task %s: a restarted agent will not know what it was given: %s", task, error)


def black_out(text: str, values: Iterable[str]) -> str:
    """The text without these values: also without single lines of them, and as programs quote them. Pure."""
    forms = set()
    for value in values:
        for part in (value, *(line.strip() for line in value.splitlines())):
            if len(part) >= _SECRET_MIN:
                forms |= {part, repr(part)[1:-1], json.dumps(part)[1:-1]}
    for form in sorted(forms, key=len, reverse=True):
        text = text.replace(form, HIDDEN)
    return text
