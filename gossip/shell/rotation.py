"""Key rotation for users: single steps, each of which every member must confirm, and a complete rotation.

Theory: each step can be repeated without harm. So members whose answer was lost are asked again, and answers also come
through other members. A step fails only when a member stays silent for several questions, or reports an error.
"""

from typing import Protocol

from gossip.core.keys import INSTALL, LIST, REMOVE, USE, KeyAnswer, Keys, judge
from gossip.errors import KeyringError, RotationIncomplete
from gossip.model import QueryResult
from gossip.wire.keyring import fingerprint

_QUESTIONS_MAX = 4
_RELAYS = 2
_NAMES_BYTES_MAX = 512


class Ask(Protocol):
    """Sends a query; see Gossip.query."""

    async def __call__(
        self, name: str, payload: bytes, *, nodes: tuple[str, ...], relays: int
    ) -> QueryResult:
        """Ask all members, or those with these names; answers also come through so many others."""
        ...


class KeyringControl:
    """Rotates the cluster's keys. Keys are identified by their fingerprints, and never shown."""

    def __init__(self, keys: Keys, ask: Ask) -> None:
        self._keys = keys
        self._ask = ask

    @property
    def fingerprints(self) -> tuple[str, ...]:
        """The fingerprints of this member's keys, the primary key first."""
        return tuple(fingerprint(key) for key in self._keys.context.envelope.keyring.keys)

    def configure(self, lasting: tuple[bytes, ...]) -> None:
        """Use other `Config.lasting_keys` on this member, from now on. Raises: KeyringError.

        To replace such a key, first add the new one on all members, behind the old one, and then remove the old one.
        """
        self._keys.context.envelope.keyring.configure(lasting)

    async def list(self) -> dict[str, tuple[str, ...]]:
        """The fingerprints of all members' keys, primary first. Raises: RotationIncomplete if one does not answer."""
        answers, missing = await self._collect(LIST, b"")
        if missing:
            raise RotationIncomplete("list", missing)
        return {name: answer.keys for name, answer in answers.items()}

    async def install(self, key: bytes) -> int:
        """Install a key on every member; returns how many have it. Raises: RotationIncomplete, KeyringError."""
        if len(key) not in (16, 24, 32):
            raise KeyringError(f"a key must have 16, 24 or 32 bytes, not {len(key)}")
        return len(await self._step("install", INSTALL, key))

    async def use(self, key: bytes) -> int:
        """Make every member encrypt with a key that all members have. Raises: RotationIncomplete."""
        return len(await self._step("use", USE, key))

    async def remove(self, key: bytes) -> int:
        """Remove a key that no member uses for encryption any more. Raises: RotationIncomplete."""
        wanted = fingerprint(key)
        using = {
            name: "still encrypts with it"
            for name, keys in (await self.list()).items()
            if keys[:1] == (wanted,)
        }
        if using:
            raise RotationIncomplete("remove", using)
        return len(await self._step("remove", REMOVE, key))

    async def rotate(self, key: bytes) -> int:
        """Install a new key, use it, and remove all others; stops at the first step that is not complete.

        After the cause is fixed, run it again with the same key. Raises: RotationIncomplete, KeyringError.
        """
        await self.install(key)
        await self.use(key)
        count = 0
        ring = self._keys.context.envelope.keyring
        for old in [old for old in ring.keys if old != key and old not in ring.lasting]:
            count = await self.remove(old)
        return count

    async def _step(self, step: str, query: str, key: bytes) -> dict[str, KeyAnswer]:
        absent = self._keys.absent()
        if absent:
            raise RotationIncomplete(step, absent)
        answers, missing = await self._collect(query, key)
        if missing:
            raise RotationIncomplete(step, missing)
        return answers

    async def _collect(self, query: str, key: bytes) -> tuple[dict[str, KeyAnswer], dict[str, str]]:
        """The answers of all members, and why others are missing; asks the silent ones again."""
        answers, missing = judge(await self._ask(query, key, nodes=(), relays=_RELAYS))
        for _ in range(_QUESTIONS_MAX - 1):
            silent = tuple(name for name in missing if name not in answers)
            if not silent:
                break
            nodes = silent if sum(map(len, silent)) + len(silent) <= _NAMES_BYTES_MAX else ()
            more, errors = judge(await self._ask(query, key, nodes=nodes, relays=_RELAYS))
            answers |= more
            missing = {name: text for name, text in missing.items() if name not in more} | errors
        return answers, missing
