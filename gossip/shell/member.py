"""Gossip: one member of a cluster, and the main class of this package.

Theory: create it from a Config, call `start()` on a running event loop, `join()` another member, read `members()` and
`events()`, and finally `leave()`. `async with` starts the member. At its end, it closes the member without a leave, so
other members see a failure, as after a crash.
"""

import asyncio
import logging
import os
import random
from collections.abc import Iterable, Mapping
from dataclasses import replace

import msgspec

from gossip.config import Config, advertised, validate
from gossip.core.admission import Check
from gossip.core.core import Core
from gossip.core.metrics import Metrics
from gossip.core.snapshot import Snapshot, parse_snapshot
from gossip.errors import NotRunning
from gossip.model import Address, JoinResult, Member, QueryResult
from gossip.shell import files
from gossip.shell.addresses import told_host
from gossip.shell.feeds import Feed
from gossip.shell.joining import Joiner, JoinState
from gossip.shell.rotation import KeyringControl
from gossip.shell.runner import QueryHandler, Runner
from gossip.shell.transport import Transport
from gossip.shell.udp import UdpTransport

log = logging.getLogger("gossip")

_MARGIN_S = 5.0


class Gossip:
    """One member. Use it from one event loop. After a leave, it cannot be started again: create a new one."""

    def __init__(
        self,
        config: Config,
        *,
        transport: Transport | None = None,
        seed: int | None = None,
        admit: Check | None = None,
    ) -> None:
        """Create a member, without starting it.

        `transport`: a network other than UDP and TCP. `admit`: returns why a member that wants to join is refused, or
        None (see core/admission.py). `seed`: makes all choices repeatable, and the encryption weak: for tests only.
        Raises: ConfigError.
        """
        validate(config)
        self.config = config
        self._transport = transport
        self._admit = admit
        self._random = random.Random(seed)
        self._entropy = os.urandom if seed is None else self._random.randbytes
        self._runner: Runner | None = None
        self._joiner: Joiner | None = None
        self._starting = False
        self._handler: QueryHandler | None = None
        self._closed = False

    async def __aenter__(self) -> Gossip:
        await self.start()
        return self

    async def __aexit__(self, *_exc_info: object) -> None:
        await self.close()

    async def start(self) -> None:
        """Listen, as a cluster with one member. With a snapshot, it tries to find its last cluster in the background.

        Raises: OSError when the address is not available or a file cannot be read; KeyringError for a bad key file;
        ConfigError when no address is known at which others reach this member.
        """
        if self._starting or self._runner is not None or self._closed:
            raise NotRunning(f"member {self.config.name!r} was started before; make a new Gossip")
        self._starting = True
        try:
            await self._start(self.config)
        finally:
            self._starting = False

    async def _start(self, config: Config) -> None:
        if config.keyring_path:
            kept = await asyncio.to_thread(files.read_keys, config.keyring_path, config.lasting_keys)
            if kept:
                config = msgspec.structs.replace(config, keys=kept)
            elif config.keys:
                await asyncio.to_thread(files.write_keys, config.keyring_path, config.keys)
        restored = await self._restore()
        transport = self._transport or UdpTransport(
            config.host, config.port, stream_timeout_s=config.timing.exchange.timeout_s
        )
        runner = Runner(Core(config, self._random, self._entropy, admit=self._admit), transport)
        try:
            bound = await runner.open()
            host, port = advertised(config, bound)
            runner.on_query = self._handler
            runner.start((told_host(config, host), port), restored)
            if self._closed:
                raise NotRunning(f"member {config.name!r} was closed while it started")
        except BaseException:
            await runner.close()
            raise
        self._runner = runner
        self._joiner = Joiner(runner, self._random)
        if restored is not None:
            self._joiner.rejoin(restored.members)

    async def _restore(self) -> Snapshot | None:
        if not self.config.snapshot_path:
            return None
        lines = await asyncio.to_thread(files.read_lines, self.config.snapshot_path)
        return parse_snapshot(lines, after_leave=self.config.rejoin_after_leave)

    @property
    def _running(self) -> Runner:
        if self._runner is None or self._closed or self._runner.stopped.is_set():
            raise NotRunning(f"member {self.config.name!r} is not running")
        return self._runner

    @property
    def _joining(self) -> Joiner:
        assert self._running is not None and self._joiner is not None
        return self._joiner

    @property
    def _core(self) -> Core:
        return self._running.core

    @property
    def address(self) -> Address:
        """The address at which other members reach this one."""
        return self._core.context.address

    # ---- joining and leaving

    async def join(self, addresses: Iterable[str]) -> JoinResult:
        """Join through each `host:port` (or `host`, with this member's port). One success is enough.

        Raises: JoinFailed with a reason for each address; NotRunning when this member is closed meanwhile.
        """
        return await self._joining.join(addresses)

    async def join_until(
        self, addresses: Iterable[str], *, first_s: float = 1.0, max_s: float = 30.0
    ) -> JoinResult:
        """Join, and retry until one address works. Names are resolved again each time. Cancel the call to stop."""
        return await self._joining.join_until(addresses, first_s, max_s)

    def stay_joined(self, addresses: Iterable[str], *, every_s: float = 30.0) -> None:
        """In the background, join those of these addresses that are no members, for as long as this member runs.

        One join is not enough when several members start together, or when a network was cut for long: two groups
        find each other only through these addresses. `join_state` says which are missing, and why.
        """
        self._joining.stay_joined(addresses, every_s)

    async def wait_joined(self, *, members: int = 2, timeout_s: float = 60.0) -> JoinState:
        """Wait until so many members are alive, including this one, and it has the complete state of one of them.

        So a program can find out whether there is a cluster before it founds one. Raises: JoinFailed when the time is
        over, with a reason for each missing address; NotRunning.
        """
        return await self._joining.wait(members, timeout_s)

    def join_state(self) -> JoinState:
        """Whether this member has found others, and which configured addresses are missing, and why."""
        return self._joining.state()

    async def leave(self) -> None:
        """Leave the cluster on purpose, tell the other members, and stop. Takes a few seconds at most."""
        runner = self._running
        life = self.config.timing.lifecycle
        runner.command(runner.core.leave)
        try:
            async with asyncio.timeout(2 * life.broadcast_timeout_s + life.leave_delay_s + _MARGIN_S):
                await runner.stopped.wait()
        except TimeoutError:
            log.error("%s: the leave did not end in time; stopping without it", self.config.name)
        await self.close()

    async def close(self) -> None:
        """Stop without telling the other members. Idempotent."""
        self._closed = True
        if self._runner is not None:
            await self._runner.close()

    def force_leave(self, name: str) -> None:
        """Declare that a failed member will not return: all members then see it as `left`. Raises: Refused."""
        self._running.command(self._core.force_leave, name)

    # ---- reading

    def members(self) -> tuple[Member, ...]:
        """All known members, sorted by name, including this member and tombstones."""
        return self._core.members()

    def member(self, name: str = "", *, member_id: str = "") -> Member | None:
        """The member with this name, or with this member id; None when there is none."""
        return self._core.member(name, member_id=member_id)

    def events(self) -> Feed:
        """A stream of all changes from now on, separate for each reader: `async for event in gossip.events()`."""
        return self._running.feeds.open()

    def metrics(self) -> Metrics:
        """The current counters and gauges."""
        runner = self._running
        return replace(
            runner.core.metrics(),
            send_errors=runner.send_errors,
            streams_refused=runner.transport.streams_refused,
            feeds_resynced=runner.feeds.resyncs,
        )

    # ---- sending

    def set_tags(self, tags: Mapping[str, str]) -> None:
        """Replace this member's tags. Raises: TooLarge; Refused when others require a tag that would be gone."""
        self._running.command(self._core.set_tags, tags)

    def user_event(self, name: str, payload: bytes = b"") -> None:
        """Send a small event to all members, without a guarantee of delivery. Raises: TooLarge, Busy."""
        self._running.command(self._core.user_event, name, payload)

    async def query(
        self,
        name: str,
        payload: bytes = b"",
        *,
        nodes: tuple[str, ...] | str = (),
        tags: Mapping[str, str] | None = None,
        timeout_s: float | None = None,
        ack: bool = False,
        relays: int = 0,
    ) -> QueryResult:
        """Send a query to all members (or to those with these names and tags); return the answers. Raises: TooLarge."""
        runner = self._running
        wait_s = runner.core.querying.default_timeout_s() if timeout_s is None else timeout_s
        options = {
            "nodes": (nodes,) if isinstance(nodes, str) else nodes,
            "tags": tags or {},
            "timeout_s": wait_s,
            "ack": ack,
            "relays": relays,
        }

        def begin(op: int) -> None:
            runner.command(runner.core.query, op, name, payload, **options)

        result = await runner.outcome(begin, wait_s + _MARGIN_S)
        assert isinstance(result, QueryResult)
        return result

    def on_query(self, handler: QueryHandler) -> None:
        """Set the function that answers queries.

        It gets the name, the payload and the sender, and may be async. None means no answer.
        """
        self._handler = handler
        if self._runner is not None:
            self._runner.on_query = handler

    @property
    def keyring(self) -> KeyringControl:
        """The key rotation for the whole cluster."""
        return KeyringControl(self._core.keys, self.query)
