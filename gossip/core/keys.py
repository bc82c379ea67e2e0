"""Keys: reserved queries that install, use, remove and list keys on every member, for key rotation. Pure.

Theory: a step is complete only when every member has confirmed it, including failed members: a member that was down
during `remove` would be locked out. Keys are sent and listed only in encrypted packets, and lists contain fingerprints
instead of keys. A member confirms a step after it has stored its keys on disk.

Source: serf's key queries; serf#579 for members that were down, memberlist#59 for unencrypted channels.
"""

import msgspec

from gossip.core.actions import SaveKeys
from gossip.core.context import Context
from gossip.core.querying import RESERVED, Querying
from gossip.errors import KeyringError
from gossip.model import QueryResult, State
from gossip.wire.keyring import fingerprint
from gossip.wire.messages import Query

INSTALL, USE, REMOVE, LIST = (f"{RESERVED}{verb}-key" for verb in ("install", "use", "remove", "list"))


class KeyAnswer(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One member's answer: an error text (empty: success), and the fingerprints of its keys, the primary key first."""

    error: str = ""
    keys: tuple[str, ...] = ()


_decode_answer = msgspec.msgpack.Decoder(KeyAnswer).decode


class Keys:
    """Answers the reserved queries."""

    def __init__(self, context: Context, querying: Querying) -> None:
        self.context = context
        self.querying = querying

    def hear(self, handle: int, query: Query, sealed: bool) -> None:
        """Perform a step, request that the keys are saved, and then confirm."""
        envelope = self.context.envelope
        ring = envelope.keyring
        if query.name not in (INSTALL, USE, REMOVE, LIST):
            self._confirm(handle, f"unknown query {query.name!r}")
            return
        if not ring or not sealed or not envelope.seals:
            self._confirm(handle, "keys are handled only where all traffic is encrypted")
            return
        try:
            if query.name == INSTALL:
                ring.install(query.payload)
            elif query.name == USE:
                ring.use(query.payload)
            elif query.name == REMOVE:
                ring.remove(query.payload)
        except KeyringError as error:
            self._confirm(handle, str(error))
            return
        if query.name == LIST:
            self._confirm(handle, "")
        else:
            self.context.notice("keys", self.context.name, f"{query.name} asked by {query.source}")
            self.context.actions.append(SaveKeys(handle, ring.keys))

    def saved(self, handle: int, error: str) -> None:
        """Handle the shell's report that it has saved the keys, or could not."""
        self._confirm(handle, error)

    def _confirm(self, handle: int, error: str) -> None:
        keys = tuple(fingerprint(key) for key in self.context.envelope.keyring.keys)
        self.querying.answer(handle, msgspec.msgpack.encode(KeyAnswer(error=error[:200], keys=keys)))

    def absent(self) -> dict[str, str]:
        """Members that cannot confirm now, with the reason; a rotation must wait for them."""
        return {
            record.name: "failed; it would be locked out"
            for record in self.context.table.records.values()
            if record.state is State.DEAD
        }


def judge(result: QueryResult) -> tuple[dict[str, KeyAnswer], dict[str, str]]:
    """The confirmations by member name, and the reasons why others are missing."""
    answers: dict[str, KeyAnswer] = {}
    missing: dict[str, str] = {}
    replies = {reply.name: reply.payload for reply in result.replies}
    for name in result.asked:
        payload = replies.get(name)
        if payload is None:
            missing[name] = "no response"
            continue
        try:
            answer = _decode_answer(payload)
        except msgspec.MsgspecError, UnicodeError, RecursionError, ValueError:
            missing[name] = "an invalid response"
            continue
        answers[name] = answer
        if answer.error:
            missing[name] = answer.error
    return answers, missing
