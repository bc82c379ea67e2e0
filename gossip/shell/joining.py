"""Joins other members, stays joined with configured addresses, and knows why some of them are missing.

Theory: two groups that start apart, or that forgot each other during a long outage, learn of each other only through
the configured addresses. So each member tries those that are not members for as long as it runs: all of them while it
is alone, and one at a time, at a slow pace, when it has company. In a large cluster each member tries more rarely, so
that the load stays constant.
"""

import logging
import random
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress

import msgspec

from gossip.core.exchanging import ITSELF, interval_scale
from gossip.errors import JoinFailed, NotRunning
from gossip.model import Address, JoinResult
from gossip.shell.addresses import join_text, out_of_reach, resolve
from gossip.shell.retry import backoff_s
from gossip.shell.runner import Runner
from gossip.shell.transport import UNANSWERED

log = logging.getLogger("gossip")

_MARGIN_S = 5.0
_PATIENCE_S = 30.0
"""Seconds until an address that does not work is worth a warning: members that start together do not find each other
at once."""


class JoinState(msgspec.Struct, frozen=True, kw_only=True):
    """Whether this member has found others, and which addresses it has not reached."""

    joined: bool
    """Another member is alive, and this one has exchanged its complete state with a member."""
    missing: Mapping[str, str] = {}
    """Addresses given to `stay_joined` or `join_until` that are no members now, with the reason of the last failure."""
    mismatched: tuple[str, ...] = ()
    """Those of `missing` where probably the label or the keys differ: waiting does not help, the configuration must
    change."""


class Seed:
    """One configured address."""

    __slots__ = ("error", "failing_s", "targets", "told")

    def __init__(self) -> None:
        self.targets: list[Address] = []
        self.error = "not tried yet"
        self.failing_s: float | None = None
        self.told: set[str] = set()
        """Kinds of failures that the log has reported since the last success."""


class Joiner:
    """Owned by one running member."""

    def __init__(self, runner: Runner, rng: random.Random) -> None:
        self._runner = runner
        self._rng = rng
        self._config = runner.core.config
        self._seeds: dict[str, Seed] = {}

    @property
    def _name(self) -> str:
        return self._config.name

    @property
    def _living(self) -> int:
        return self._runner.core.context.table.living

    # ---- one join

    async def join(self, addresses: Iterable[str]) -> JoinResult:
        """Join through each address. Raises: JoinFailed when none works, NotRunning."""
        joined: list[str] = []
        failures: dict[str, str] = {}
        for address in _texts(addresses):
            error = "does not resolve to an address"
            for target in await self._resolve(address):
                error = await self._join_one(target)
                if not error:
                    joined.append(address)
                    break
            if error:
                failures[address] = error
        if not joined:
            raise JoinFailed(failures)
        return JoinResult(joined=tuple(joined), failures=failures)

    async def _resolve(self, address: str) -> list[Address]:
        return await resolve(address, self._config.port or self._runner.core.context.address[1])

    async def _join_one(self, target: Address) -> str:
        core = self._runner.core
        error = out_of_reach(self._config, core.context.address, target)
        if error:
            return error
        within_s = self._config.timing.exchange.timeout_s + _MARGIN_S
        try:
            begin = lambda op: self._runner.command(core.join, op, target)  # noqa: E731
            return str(await self._runner.outcome(begin, within_s))
        except TimeoutError:
            return f"no outcome within {within_s:.0f} s"

    async def join_until(self, addresses: Iterable[str], first_s: float, max_s: float) -> JoinResult:
        """Join, and retry until one address works. Raises: NotRunning."""
        wanted = _texts(addresses)
        attempt = 0
        while True:
            attempt += 1
            try:
                result = await self.join(wanted)
            except JoinFailed as error:
                for address, reason in error.failures.items():
                    self._note(address, reason)
                await self._runner.pause(backoff_s(attempt, first_s=first_s, max_s=max_s, rng=self._rng))
            else:
                for address in wanted:
                    self._note(address, result.failures.get(address, ""))
                return result

    # ---- staying joined

    def stay_joined(self, addresses: Iterable[str], every_s: float) -> None:
        """Try the addresses that are no members, in the background, for as long as the member runs."""
        wanted = _texts(addresses)
        for address in wanted:
            self._seeds.setdefault(address, Seed())
        self._runner.scope.spawn(_until_stopped(self._stay_joined, wanted, every_s), "stay joined")

    async def _stay_joined(self, wanted: tuple[str, ...], every_s: float) -> None:
        attempt = 0
        while True:
            alone = self._living <= 1
            missing = await self._missing(wanted)
            if alone or self._rng.random() * interval_scale(self._living) < 1.0:
                await self._try(missing)
            if self._living <= 1:
                attempt += 1
                wait_s = backoff_s(attempt, first_s=0.5, max_s=every_s, rng=self._rng)
            else:
                attempt = 0
                wait_s = every_s * (0.5 + 0.5 * self._rng.random())
            await self._runner.pause(wait_s)

    async def _missing(self, addresses: tuple[str, ...]) -> list[tuple[str, Address]]:
        """The places behind these addresses where no member is known, in random order. Names are resolved again."""
        found = []
        for address in addresses:
            seed = self._seeds[address]
            seed.targets = await self._resolve(address)
            if not seed.targets:
                self._note(address, "does not resolve to an address")
            elif self._is_member(seed):
                self._note(address, "")
            members = self._addresses()
            found += [(address, target) for target in seed.targets if target not in members]
        self._rng.shuffle(found)
        return found

    async def _try(self, missing: list[tuple[str, Address]]) -> None:
        for address, target in missing:
            error = await self._join_one(target)
            if error == ITSELF or self._is_member(self._seeds[address]):
                error = ""
            self._note(address, error)
            if self._living > 1:
                return

    def _addresses(self) -> set[Address]:
        return {record.address for record in self._runner.core.context.table.all_living()}

    def _is_member(self, seed: Seed) -> bool:
        return not self._addresses().isdisjoint(seed.targets)

    def _note(self, address: str, error: str) -> None:
        """Remember the outcome, and tell the log what is new about it."""
        seed = self._seeds.setdefault(address, Seed())
        seed.error = error
        now = self._runner.now_s
        if not error:
            seed.failing_s = None
            seed.told.clear()
            return
        if seed.failing_s is None:
            seed.failing_s = now
        kind = "mismatch" if error == UNANSWERED else "failure"
        if kind not in seed.told and (kind == "mismatch" or now - seed.failing_s >= _PATIENCE_S):
            seed.told.add(kind)
            alone = "it is alone" if self._living <= 1 else f"{self._living} members are alive"
            log.warning("%s cannot join %s: %s. Will keep retrying; %s", self._name, address, error, alone)

    # ---- the state

    def state(self) -> JoinState:
        """Whether this member has joined others, and what is missing."""
        missing = {
            address: seed.error
            for address, seed in self._seeds.items()
            if seed.error and not self._is_member(seed)
        }
        mismatched = tuple(address for address, error in missing.items() if error == UNANSWERED)
        return JoinState(joined=self._has(2), missing=missing, mismatched=mismatched)

    def _has(self, members: int) -> bool:
        exchanged = members <= 1 or self._runner.core.context.metrics.exchanges > 0
        return exchanged and self._living >= members

    async def wait(self, members: int, timeout_s: float) -> JoinState:
        """Wait until so many members are alive. Raises: JoinFailed, NotRunning."""
        try:
            await self._runner.until(lambda: self._has(members), timeout_s)
        except TimeoutError:
            found = f"{self._living} of {members} members are alive after {timeout_s:.0f} s"
            raise JoinFailed(dict(self.state().missing), found) from None
        return self.state()

    def rejoin(self, members: Mapping[str, Address]) -> None:
        """Join through the members of a snapshot, in the background, until this member is not alone."""
        addresses = [join_text(address) for name, address in members.items() if name != self._name]
        self._runner.scope.spawn(_until_stopped(self._rejoin, addresses), "rejoin")

    async def _rejoin(self, addresses: list[str]) -> None:
        self._rng.shuffle(addresses)
        attempt = 0
        while addresses and self._living <= 1:
            attempt += 1
            for address in addresses:
                try:
                    await self.join([address])
                except JoinFailed as error:
                    log.info("%s: rejoining: %s", self._name, error)
                else:
                    return
            await self._runner.pause(backoff_s(attempt, first_s=1.0, max_s=30.0, rng=self._rng))


async def _until_stopped(work: Callable[..., Awaitable[None]], *arguments: object) -> None:
    with suppress(NotRunning):
        await work(*arguments)


def _texts(addresses: Iterable[str]) -> tuple[str, ...]:
    """The addresses; a single text is one address, and not one for each of its characters."""
    return (addresses,) if isinstance(addresses, str) else tuple(addresses)
