"""GossipPool: this server's part in a gossip of servers. It finds the other servers, and knows which of them are there.

Each server takes part in two pools: that of its region, and that of all regions.

Theory: gossip is advice. New servers, and servers that have moved, are found here, and register at the leader as
before. The autopilot hears which servers are alive and which have left. Neither trust nor leadership depends on it, and
a server that cannot gossip works without it, as the first release does.

The configured addresses are those of the RPC. The server there says where it gossips, so that nobody has to configure
that. Such an address is tried again for as long as no member has it, because groups that start apart find each other
only in this way.
"""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import NamedTuple

from daemon.aio.retry import backoff_s
from daemon.aio.scope import Scope
from daemon.consensus.log import Log
from daemon.model.errors import Conflict, EncampError, NotFound, Unavailable
from daemon.model.networking.addresses import host_port
from daemon.model.server import ServerRecord
from daemon.server.cluster.member import (
    MemberInfo,
    info_of,
    objection,
    objection_across,
    same_name,
    tags_of,
)
from daemon.server.cluster.peers import Peers
from gossip import Check, Event, EventKind, Gossip, GossipError, KeyringControl, Member

log = logging.getLogger("encamp.gossip")

#: seconds between searches for servers that are missing from the pool; sooner while this server is alone.
SEARCH_S = 30.0
_ALONE_S = 1.0
_RETRY_MAX_S = 60.0
_LOGGED_MAX = 256

#: (name, tags, check of new members) -> a member of a pool that has not started yet.
MakeGossip = Callable[[str, Mapping[str, str], Check], Awaitable[Gossip]]

_WORDS = {
    EventKind.JOIN: "has joined",
    EventKind.FAILED: "has stopped responding",
    EventKind.LEFT: "has left",
}


class JoinOutcome(NamedTuple):
    #: why not; "" when it worked.
    problem: str = ""
    is_in_other_region: bool = False


class GossipPool:
    """Owned by the server. `run` is its task; without it, the pool is empty."""

    def __init__(
        self,
        make: MakeGossip,
        log_: Log,
        peers: Peers,
        record: ServerRecord,
        region: str,
        seeds: Callable[[], Iterable[str]],
        on_change: Callable[[], None] = lambda: None,
        *,
        is_wide: bool = False,
        boot_id: str = "",
    ) -> None:
        """`seeds`: RPC addresses at which other servers may be; `on_change`: called when the pool has changed;
        `is_wide`: this is the pool of all regions."""
        self._make = make
        self._region = region
        self._is_wide = is_wide
        self._log = log_
        self._peers = peers
        self._record = record
        self._boot_id = boot_id
        self._seeds = seeds
        self._on_change = on_change
        self._random = random.Random(record.id)
        self._gossip: Gossip | None = None
        self._keys: tuple[bytes, ...] = ()
        #: the tags that the others know.
        self._announced: dict[str, str] = {}
        #: what was logged last about a server or an address, so that it is not logged again and again.
        self._logged: dict[str, str] = {}
        #: why the pool is not usable, or which addresses are missing from it, for people.
        self.problems: dict[str, str] = {}

    async def run(self) -> None:
        """Take part until this task is cancelled."""
        while self._is_wide and not self._log.cluster_id:
            # the others can only refuse a second cluster of their name if they know which cluster this is
            await self._log.changed.wait_past(self._log.changed.value)
        gossip = await self._start()
        self._gossip = gossip
        try:
            async with Scope("pool") as scope:
                scope.spawn(self._listen(gossip), "events")
                scope.spawn(self._announce(gossip), "tags")
                await self._search(gossip)
        finally:
            self._gossip = None
            await gossip.close()

    async def _start(self) -> Gossip:
        """Start to gossip. While that is not possible, the server works without, and tries again."""
        tries = 0
        while True:
            try:
                self._announced = self._tags()
                gossip = await self._make(self._record.id, self._announced, self._objection)
                await gossip.start()
                if self._keys:
                    gossip.keyring.configure(self._keys)
                self.problems.pop("", None)
                return gossip
            except (OSError, EncampError, GossipError) as error:
                if not tries:
                    log.warning("%s; it will try again", self._cannot(error))
                self.problems[""] = str(error)
                tries += 1
                await asyncio.sleep(
                    backoff_s(tries, first_s=_ALONE_S, max_s=_RETRY_MAX_S, random_=self._random)
                )

    def _cannot(self, error: Exception) -> str:
        if self._is_wide:
            return (
                f"this server sees no other regions, because it cannot gossip with them: {error}. ports {{ serf_wan }} "
                "and advertise { serf_wan } set the address"
            )
        return (
            f"this server finds others only by retry_join, because it cannot gossip: {error}. ports {{ serf }} and "
            "advertise { serf } set the address"
        )

    def _objection(self, other: Member) -> str | None:
        found = info_of(other).record.age_refusal or (
            objection_across(self._log.cluster_id, self._region, other)
            if self._is_wide
            else objection(self._log.cluster_id, other)
        )
        if found:
            self._warn(other.name, f"another server is refused in the gossip: {found}")
        return found

    def _warn(self, about: str, what: str) -> None:
        if self._logged.get(about) != what:
            if len(self._logged) >= _LOGGED_MAX:
                self._logged.clear()
            self._logged[about] = what
            log.warning("%s", what)

    def use_keys(self, keys: tuple[bytes, ...]) -> None:
        """Gossip with the keys of a changed key file: all are accepted, and the first one encrypts."""
        self._keys = keys
        if self._gossip is not None:
            self._gossip.keyring.configure(keys)

    def _tags(self) -> dict[str, str]:
        is_faulty = self._log.fault is not None
        return tags_of(
            self._record,
            self._log.cluster_id,
            self._region,
            is_faulty=is_faulty,
            is_leader=self._log.is_leader,
            boot_id=self._boot_id,
        )

    async def _announce(self, gossip: Gossip) -> None:
        """Tell the others when this server gets a cluster, begins or ceases to lead, or its log has a fault."""
        while True:
            seen = self._log.changed.value
            tags = self._tags()
            if tags != self._announced:
                gossip.set_tags(tags)
                self._announced = tags
            await self._log.changed.wait_past(seen)

    async def _listen(self, gossip: Gossip) -> None:
        async for event in gossip.events():
            if event.kind in _WORDS and event.member is not None:
                self._log_change(event, event.member)
            self._on_change()

    def _log_change(self, event: Event, member: Member) -> None:
        level = logging.INFO if event.kind is EventKind.JOIN else logging.WARNING
        other = info_of(member)
        if self._is_wide and other.region == self._region:
            # the region's own pool says that sooner
            return
        of_region = f" of region {other.region}" if self._is_wide else ""
        log.log(
            level, "server %s (%s)%s %s", other.record.id, other.record.name, of_region, _WORDS[event.kind]
        )
        if event.kind is EventKind.JOIN and not self._is_wide:
            there = (self._record, *(each.record for each in self.others if each.is_here))
            if found := same_name(other.record, there):
                log.warning("%s", found)

    # ---- finding others ----

    async def _search(self, gossip: Gossip) -> None:
        tries = 0
        while True:
            here = {member.record.rpc_address for member in self.others if member.is_here}
            seeds = await self._peers.resolve(self._seeds())
            missing = [seed for seed in seeds if seed not in (*here, self._record.rpc_address)]
            outcomes = await self.join(missing)
            problems = {seed: outcome.problem for seed, outcome in outcomes.items() if outcome.problem}
            for seed, problem in problems.items():
                if problem != self.problems.get(seed):
                    log.debug("the pool lacks the server at %s: %s", seed, problem)
            self.problems = problems
            is_alone = not any(member.is_here for member in self.others)
            tries = tries + 1 if is_alone else 0
            wait_s = backoff_s(tries, first_s=_ALONE_S, max_s=SEARCH_S, random_=self._random)
            await asyncio.sleep(wait_s if is_alone else SEARCH_S * (0.5 + 0.5 * self._random.random()))

    async def join(self, addresses: Iterable[str]) -> dict[str, JoinOutcome]:
        """Join the pool of the servers at these RPC addresses."""
        return {address: await self._join(address) for address in addresses}

    async def _join(self, address: str) -> JoinOutcome:
        if self._gossip is None:
            return JoinOutcome(f"this server cannot gossip: {self.problems.get('', 'it is starting')}")
        try:
            status = await self._peers.status(address)
            if status.server.id == self._record.id:
                return JoinOutcome()
            if why := status.server.age_refusal:
                self._warn(status.server.id, f"another server is refused in the gossip: {why}")
                return JoinOutcome(why)
            address = status.gossip_wan_address if self._is_wide else status.gossip_address
            if not address:
                return JoinOutcome("it does not gossip (yet)")
            if not self._is_wide and status.region != self._region:
                problem = (
                    f"it is in region {status.region!r}, but this server is in {self._region!r}: `-wan` and "
                    "`retry_join_wan` join regions"
                )
                return JoinOutcome(problem, is_in_other_region=True)
            await self._gossip.join([address])
        except EncampError as error:
            return JoinOutcome(str(error))
        except GossipError as error:
            # its RPC answers, so this is no server that is down
            self._warn(address, f"the server at {address} does not gossip with this one: {error}")
            return JoinOutcome(str(error))
        self._logged.pop(address, None)
        return JoinOutcome()

    def force_leave(self, named: str) -> ServerRecord:
        """Declare that a failed server does not return. Raises: NotFound, Conflict."""
        found = [each for each in self.others if named in (each.record.id, each.record.name)]
        failed = [each.record for each in found if not each.is_here]
        if self._gossip is None or not found:
            raise NotFound(
                f"no other server that gossips is named {named!r}; `encamp operator raft remove-peer` removes any"
            )
        if len(failed) != 1:
            said = "is alive: stop it first" if not failed else "names several servers: give the id"
            raise Conflict(f"nothing was changed: {named!r} {said}")
        try:
            self._gossip.force_leave(failed[0].id)
        except GossipError as error:
            raise Conflict(str(error)) from error
        return failed[0]

    @property
    def keyring(self) -> KeyringControl:
        """Key rotation on all servers. Raises: Unavailable."""
        if self._gossip is None:
            raise Unavailable(f"this server does not gossip: {self.problems.get('', 'it is starting')}")
        return self._gossip.keyring

    # ---- reading ----

    @property
    def address(self) -> str:
        """`host:port` at which this server gossips; "" while it does not."""
        return host_port(*self._gossip.address) if self._gossip is not None else ""

    @property
    def others(self) -> tuple[MemberInfo, ...]:
        """All other servers that the pool knows, with those that have failed or left."""
        if self._gossip is None:
            return ()
        return tuple(info_of(member) for member in self._gossip.members() if member.name != self._record.id)

    def other(self, server_id: str) -> MemberInfo | None:
        """One other server; None when the pool does not know it."""
        if self._gossip is None or server_id in ("", self._record.id):
            return None
        member = self._gossip.member(server_id)
        return info_of(member) if member is not None else None

    def addresses(self) -> tuple[str, ...]:
        """RPC addresses of the other servers that are there."""
        return tuple(each.record.rpc_address for each in self.others if each.is_here)
