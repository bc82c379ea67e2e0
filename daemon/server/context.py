"""What all parts of the server role share: state, log, clock, ids."""

import asyncio
import os
import random
from collections.abc import Awaitable, Callable
from typing import Any, Protocol
from weakref import WeakKeyDictionary

from msgspec.structs import replace

from daemon.aio.faults import Faults
from daemon.aio.signal import Signal
from daemon.aio.time_slice import TimeSlice
from daemon.api.access import Role
from daemon.health.index import HealthIndex
from daemon.health.job_health import Assessment
from daemon.model.enums import Trigger
from daemon.model.errors import InvalidInput, PermissionDenied, Unavailable
from daemon.model.job import Job
from daemon.model.releases.deployment import Deployment
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.write import WriteId
from daemon.rpc.dispatch import Call
from daemon.rpc.timeouts import CATCH_UP_S
from daemon.server.clock import Clock
from daemon.server.waiters import Waiters
from daemon.state.changes import Changes
from daemon.state.commands import Command, JobRegister
from daemon.state.job_index import JobKey
from daemon.state.state import State

#: the bits of a UUID that contain its variant and version, and their values in version 4.
_FIXED = (0xC000 << 48) | (0xF000 << 64)
_VERSION_4 = (0x8000 << 48) | (4 << 76)
_CHAIN_END = 16


class Proposer(Protocol):
    """Writes a command to the log; returns its result once it is on disk and applied."""

    async def __call__(self, command: Command) -> Changes:
        """Raises the EncampError with which the command failed, or Unavailable when the log accepts none."""


class _Entropy(random.SystemRandom):
    """The kernel's randomness, read in blocks: one call for each id would take 2% of a busy server."""

    _AT_ONCE = 4096

    def __init__(self) -> None:
        super().__init__()
        self._bytes = b""
        self._used = 0

    def getrandbits(self, k: int) -> int:
        """An integer of `k` random bits; no bit is used twice."""
        count = (k + 7) // 8
        if self._used + count > len(self._bytes):
            self._bytes, self._used = os.urandom(max(self._AT_ONCE, count)), 0
        start, self._used = self._used, self._used + count
        return int.from_bytes(self._bytes[start : self._used], "big") >> (count * 8 - k)


class Ids:
    """Makes UUIDs from a random source that tests can seed."""

    def __init__(self, source: random.Random | None = None) -> None:
        self._source = source or _Entropy()

    def new(self) -> str:
        """A version 4 UUID."""
        # the same as uuid.UUID(int=..., version=4), at a third of its cost.
        bits = self._source.getrandbits(128) & ~_FIXED | _VERSION_4
        text = f"{bits:032x}"
        return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"

    def below(self, limit: int) -> int:
        """A number from 0 to below the limit."""
        return self._source.randrange(limit)

    def secret(self, count: int) -> bytes:
        """Random bytes for a key or a nonce."""
        return self._source.getrandbits(8 * count).to_bytes(count, "big")

    def seed(self) -> int:
        """A seed for one scheduler run."""
        return self._source.getrandbits(63)


#: identities of the writes that tasks serve, until their entries are proposed. This is no ContextVar, because tasks and
#: callbacks inherit those: the next request on a connection would be taken for a copy of this write.
_served: WeakKeyDictionary[asyncio.Task[Any], WriteId] = WeakKeyDictionary()


def serve_write(write: WriteId | None) -> None:
    """Note the write that the current task serves; None: one without an identity, or a read."""
    task = asyncio.current_task()
    if task is not None and write is not None:
        _served[task] = write
    elif task is not None:
        _served.pop(task, None)


def _take_served() -> WriteId | None:
    """The identity for the entry that the current task proposes; only its first entry gets it."""
    task = asyncio.current_task()
    return _served.pop(task, None) if task is not None else None


class LoadCheck(Protocol):
    """Called before new work is accepted. Raises Unavailable while the leader is overloaded."""

    def __call__(self, what: str, *, stopping: bool = False) -> None: ...


class ServerContext:
    """Every endpoint and service gets this object."""

    def __init__(self, state: State, propose: Proposer, clock: Clock, ids: Ids, *, region: str) -> None:
        self.state = state
        self._propose = propose
        self.clock = clock
        self.ids = ids
        self.region = region
        #: every job may read all variables of its namespace.
        self.jobs_read_all_variables = False
        self.job_max_priority = 100
        self.has_acls = False
        self.is_http_open = False
        self.oidc_issuer = ""
        self.admit: LoadCheck = lambda what, stopping=False: None
        #: whether this server leads now.
        self.is_leader: Callable[[], bool] = lambda: True
        #: returns when the state has all that any server has applied: followers can be quicker than a busy leader.
        self.read_barrier: Callable[[], Awaitable[None]] = lambda: asyncio.sleep(0)
        #: raised to the state's index after each entry.
        self.index_signal = Signal()
        #: blocking queries.
        self.waiters = Waiters()
        self.faults = Faults(clock.mono_s)
        self.health = HealthIndex(state, clock.now_ns, self.faults.work("health"))

    async def health_of_jobs(self) -> dict[JobKey, Assessment]:
        """All jobs but launches. The first call may have to read every allocation, so it fills the cache in turns."""
        time_slice = TimeSlice(self.clock.mono_s)
        for _, job, _ in list(self.state.jobs_from()):
            self.health.of(job)
            await time_slice.yield_if_used()
        return self.health.jobs()

    async def propose(self, command: Command) -> Changes:
        """Write a command to the log. The first one for a client's write contains the identity of that write.

        Raises: the EncampError with which the command failed, or Unavailable when the log accepts none.
        """
        write_id = _take_served()
        if write_id is not None:
            command = replace(command, write_id=write_id)
        return await self._propose(command)

    async def catch_up(self, index: int) -> None:
        """Wait until this server knows as much as a node does: an allocation that it does not know yet is not over.

        Raises: Unavailable.
        """
        if not await self.index_signal.wait_past(index - 1, CATCH_UP_S) and not self.is_leader():
            raise Unavailable(
                f"this server is at entry {self.state.index} and the node knows of entry {index}; the server is "
                "lagging, or has lost contact with the other servers",
                retry_after_s=1,
            )

    def need_acls(self) -> None:
        """Raises InvalidInput, unless ACLs are enabled."""
        if not self.has_acls:
            # programs match on the beginning
            raise InvalidInput(
                "ACL support disabled: set `acl { enabled = true }` on all servers, and restart them",
                reason="acl_disabled",
            )

    def who(self, call: Call) -> str:
        """The caller of a request, for people."""
        if call.bearer is not None:
            return str(call.bearer)
        if not call.caller.key:
            return (
                "a local user"
                if call.caller.role is Role.LOCAL
                else f"a caller with the role {call.caller.role}"
            )
        known = self.state.keys.get(call.caller.key)
        return f"the key {known.name if known is not None else 'operator keygen'!r} ({call.caller.key[:8]})"

    def name_of(self, call: Call) -> str:
        """The bare name of the caller's token or key, for the records of releases; "": none, or no records yet."""
        if self.state.feature_level < JobRegister.newer["note"]:
            return ""
        if call.bearer is not None:
            return call.bearer.name if call.bearer.kind == "token" else ""
        key = self.state.keys.get(call.caller.key)
        return key.name if key is not None else ""

    def creators(self, call: Call) -> tuple[str, ...]:
        """For a new credential. Of a long chain, as from a token that replaces itself daily, both ends are kept."""
        if call.bearer is None:
            key = self.state.keys.get(call.caller.key)
            return key.creators if key is not None else ()
        token = self.state.acl.tokens.get(call.bearer.id)
        chain = (call.bearer.id, *(token.creators if token is not None else ()))
        return _both_ends(chain)

    def authors(self, call: Call, earlier: tuple[str, ...]) -> tuple[str, ...]:
        """For an auth method or binding rule that the caller writes. `earlier`: its creators so far."""
        return _both_ends(tuple(dict.fromkeys((*self.creators(call), *earlier))))

    def admit_new_work(self, what: str) -> None:
        """Raises Unavailable while the leader is overloaded, and PermissionDenied while operators allow no new work."""
        self.admit(what)
        if self.state.scheduler_config.reject_job_registration:
            raise PermissionDenied(
                f"{what} was not accepted: reject_job_registration is set; an operator can unset it with "
                "`encamp operator scheduler set-config -reject-job-registration false`"
            )

    def observe(self, changes: Changes) -> None:
        """Consumer of changes: wake the blocking queries, and follow the time in the log."""
        self.clock.hear(changes.time_ns, leads=self.is_leader())
        self.index_signal.raise_to(changes.index)
        self.waiters.observe(changes)

    def deployment_evaluation(self, row: Deployment) -> Evaluation | None:
        """An evaluation for the next step of a deployment; None if its job is gone."""
        job = self.state.job(row.namespace, row.job_id)
        if job is None:
            return None
        return self.evaluation(
            job, Trigger.DEPLOYMENT_WATCHER, priority=row.eval_priority, deployment_id=row.id
        )

    def evaluation(
        self,
        job: Job,
        trigger: Trigger,
        *,
        priority: int = 0,
        node_id: str = "",
        type_: str = "",
        deployment_id: str = "",
    ) -> Evaluation:
        """A new pending evaluation of a job."""
        now = self.clock.now_ns()
        return Evaluation(
            id=self.ids.new(),
            namespace=job.namespace,
            job_id=job.id,
            type=type_ or job.type.value,
            priority=priority or job.priority,
            triggered_by=trigger,
            node_id=node_id,
            deployment_id=deployment_id,
            job_modify_index=job.job_modify_index,
            create_time_ns=now,
            modify_time_ns=now,
        )


def _both_ends(chain: tuple[str, ...]) -> tuple[str, ...]:
    if len(chain) <= 2 * _CHAIN_END:
        return chain
    return chain[:_CHAIN_END] + chain[-_CHAIN_END:]
