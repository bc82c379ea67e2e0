"""The token and the secrets of one task: carries out the steps of the core, for all attempts of the task.

Theory: the record is saved, in memory and outside the task's reach, before any template sees a change. So an agent that
is killed at any moment goes on with the token and the passwords that the task has.
"""

import asyncio
import logging
from collections.abc import Callable, Collection
from contextlib import suppress
from math import inf

import msgspec

from daemon.aio.signal import Signal
from daemon.model.errors import EncampError
from daemon.model.security.vault import placement
from daemon.model.tasks import EventType
from daemon.node.disk import memory
from daemon.node.runner.hooks.base import TaskContext
from daemon.node.templates.files import read_file
from daemon.node.vault import answers
from daemon.node.vault.core import Action, Answer, Call, Core, Entry, Failure, Fetched, Record, Step
lazy from daemon.node.vault import remote
lazy from daemon.node.vault.certificates import found_in, issue
lazy from daemon.node.vault.remote import Remote

log = logging.getLogger("encamp.vault")

#: how long the token and the leases of a task that has ended are still renewed, in case it is restarted.
_LINGER_S = 600.0


class Session:
    """Shared by the hooks of a task with a `vault` block."""

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        vault = context.task.vault
        assert vault is not None
        #: None: the cluster has no Vault.
        self.remote: Remote | None = None
        if context.deps.vaults.settings or placement(vault) in context.placed().group.constraints:
            self.remote = remote.Remote(context, vault)
        self.core = Core(self._load(), may_expire=vault.allow_token_expiration)
        #: notified after each step.
        self.stepped = Signal()
        #: called when the templates must be rendered again.
        self.on_change: Callable[[], None] = lambda: None
        self._wake = Signal()
        self._now = asyncio.get_running_loop().time
        self._loop: asyncio.Task[None] | None = None
        self._until_s = inf
        self._reported: set[str] = set()
        context.secret_sources.append(self.values)

    @property
    def token(self) -> str:
        """The token; "" unless it is valid."""
        return self.core.token(self._now())

    def answers(self) -> dict[Call, Answer]:
        """What the templates get now."""
        return self.core.answers(self._now())

    def values(self) -> set[str]:
        """The token and the values of all secrets."""
        record = self.core.record
        texts = (
            each.fetched.text for each in record.entries if each.fetched and each.call.function != "secrets"
        )
        return {
            *(value for text in texts for value in answers.values(text)),
            *([record.token.id] if record.token else ()),
        }

    def want(self, template: str, calls: Collection[Call], *, is_complete: bool) -> None:
        """Keep the secrets of these calls up to date."""
        if self.core.want(template, calls, is_complete=is_complete):
            self.save()
            self._run()

    def resume(self, *, is_start: bool) -> None:
        """The task starts or runs."""
        if is_start:
            self.core.start(self._now())
        self._until_s = inf
        self._run()

    def pause(self) -> None:
        """The task has ended, and may be restarted."""
        self._until_s = self._now() + _LINGER_S

    async def close(self) -> None:
        """Renew nothing any more; the token and its leases expire."""
        self._until_s = -inf
        if self._loop is not None:
            self._loop.cancel()
            await asyncio.wait([self._loop])

    def save(self) -> None:
        """Save the record for the next agent. A failure is only logged, since the task runs without that."""
        context = self._context
        try:
            memory.write(context.layout, context.name, msgspec.msgpack.encode(self.core.record), memory.VAULT)
        except OSError as error:
            log.warning(
                "task %s: its token and leases were not saved for a restart of the agent: %s",
                context.name,
                error,
            )

    def _load(self) -> Record:
        context, needs_token = self._context, self.remote is not None
        with suppress(OSError, msgspec.DecodeError):
            record = msgspec.msgpack.decode(
                memory.read(context.layout, context.name, memory.VAULT), type=Record
            )
            if record.needs_token == needs_token:
                return record
        return Record(needs_token=needs_token)

    def _run(self) -> None:
        self._wake.notify()
        has_work = self.remote is not None or self.core.record.entries
        if has_work and (self._loop is None or self._loop.done()):
            self._loop = self._context.deps.vaults.scope.keep("Vault", self._take_steps, self._context.name)

    async def _take_steps(self) -> None:
        while (now_s := self._now()) < self._until_s:
            step = self.core.next(now_s)
            if step.due_s > now_s:
                await self._wake.wait_past(
                    self._wake.value, None if step.due_s == inf else step.due_s - now_s
                )
                continue
            before = self.answers()
            try:
                await self._take(step, now_s)
            except Exception as error:
                if not isinstance(error, Failure):
                    # a bug in one step must not end the renewals of all others
                    log.exception("task %s: the step %s failed", self._context.name, step.action.name)
                failure = (
                    error if isinstance(error, Failure) else Failure(0, f"unexpected {type(error).__name__}")
                )
                self.core.failed(step, failure, self._now(), self._context.deps.random_.random())
                if failure.is_outage and self.remote is not None:
                    self._context.deps.vaults.on_return(self.remote.cluster, self._vault_is_back)
            self.save()
            self._report()
            self.stepped.notify()
            if self.answers() != before:
                self.on_change()

    def _vault_is_back(self) -> None:
        self.core.vault_is_back(self._now(), self._context.deps.random_.random())
        self._wake.notify()

    async def _take(self, step: Step, now_s: float) -> None:
        """Raises: Failure."""
        core, remote, entry = self.core, self.remote, step.entry
        token, draw = core.record.token.id if core.record.token else "", self._context.deps.random_.random()
        if step.action is Action.FETCH:
            assert entry is not None
            core.fetched(entry, await self._fetch(entry, token), now_s, draw)
            return
        assert remote is not None
        if step.action is Action.LOG_IN:
            core.logged_in(await remote.log_in(), now_s)
        elif step.action is Action.RENEW_TOKEN:
            core.token_renewed(await remote.renew_token(token), now_s)
        else:
            assert entry is not None and entry.fetched is not None
            core.lease_renewed(entry, await remote.renew_lease(token, entry.fetched.lease.id), now_s, draw)

    async def _fetch(self, entry: Entry, token: str) -> Fetched:
        call, wall_s = entry.call, self._context.deps.now_ns() / 1e9
        if call.function == "pkiCert" and entry.fetched is None:
            files = [name for name, calls in self.core.record.wanted.items() if call in calls]
            if found := await asyncio.to_thread(self._rendered_certificate, files, call, wall_s):
                return found
        if self.remote is not None:
            return answers.fetched(await self.remote.fetch(token, call), wall_s)
        return answers.fetched(await issue(self._context, call), wall_s)

    def _rendered_certificate(self, files: list[str], call: Call, wall_s: float) -> Fetched | None:
        """The certificate that the templates have written before a reboot, or to a disk that has moved. Blocking."""
        try:
            texts = [read_file(self._context.layout, self._context.name, each) for each in files]
        except OSError, EncampError:
            return None
        return found_in("\n".join(texts), call, wall_s)

    def _report(self) -> None:
        """Add an event for each new cause of failures. The templates report the secrets that they lack."""
        record = self.core.record
        news = {
            each.problem: f"The secret {each.call.path} is kept, but cannot be refreshed: {each.problem}"
            for each in record.entries
            if each.problem and each.fetched is not None
        }
        if record.problem:
            verb = "renewed" if record.token is not None else "obtained"
            news[record.problem] = f"The Vault token cannot be {verb}: {record.problem}"
        for cause, text in news.items():
            if cause not in self._reported:
                self._context.note(text, EventType.VAULT)
        self._reported = set(news)
