"""The task hook for workload identities: delivers a task's tokens, and renews them while it runs.

Theory: a token is renewed after half of its TTL, so that the task still has a valid one when no server answers for a
while. The environment of a running process cannot change; the token's file does.
"""

import asyncio
import logging
from collections.abc import Mapping, Sequence
from itertools import count

from daemon.aio.retry import backoff_s
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError
from daemon.model.security.credentials import Identity
from daemon.model.template import Template
from daemon.node.runner.delivered import Delivered
from daemon.node.runner.hooks.base import HookError, Running, TaskHook
from daemon.node.runner.hooks.change_notify import send_signal
from daemon.node.runner.taskconfig import Start
from daemon.node.templates.files import Owner

log = logging.getLogger("encamp.templates")

#: how long a start waits for its first tokens.
_START_TIMEOUT_S = 60.0
#: the same for a restart.
_RESTART_TIMEOUT_S = 3.0
_RENEW_MIN_S = 10.0
#: interval of retries when a token cannot be written.
_RETRY_S = 10.0
_BACKOFF_MAX_S = 15.0


class _Unsigned(HookError):
    """No token has come in time."""


class IdentityHook(TaskHook):
    """Has the servers sign the identities of one task."""

    async def prestart(self, start: Start) -> None:
        """Get new tokens, for the task's files and its environment."""
        identities = self.context.task.identities
        delivered = start.delivered
        owner = await self.context.owner(start.capabilities)
        tokens = await self._tokens_for_start(identities, owner, delivered)
        delivered.first += tokens.values()
        delivered.tokens |= {
            identity.variable: tokens[identity.name] for identity in identities if identity.env
        }

    async def _tokens_for_start(
        self, identities: Sequence[Identity], owner: Owner | None, delivered: Delivered
    ) -> dict[str, str]:
        """New tokens by name, or those of the last start if no server signs in time. Raises: HookError."""
        last = self.context.delivered
        # even expired tokens are reused: the task would have no better ones if it had kept running
        can_reuse = all(identity.name in last.identities for identity in identities)
        timeout_s = _RESTART_TIMEOUT_S if can_reuse else _START_TIMEOUT_S
        for attempt in count():
            try:
                tokens = await self.renew(identities, owner, delivered, timeout_s)
                break
            except _Unsigned as error:
                if can_reuse:
                    self.context.note(f"The task starts with its previous tokens, because {error}")
                    tokens = last.identities
                    delivered.identities = dict(last.identities)
                    delivered.renew_ns = dict(last.renew_ns)
                    break
                # while no leader responds, keep waiting: a failed start would use up one of the task's restarts
                if not self.context.deps.is_cut_off():
                    raise
                if attempt == 0:
                    self.context.note_missing_input("Missing: a response from the servers")
        return tokens

    async def poststart(self, running: Running) -> None:
        """Renew tokens before they expire, and apply their `change_mode`."""
        context = self.context
        delivered = context.delivered
        why = "Its identity was renewed"
        while any(identity.ttl_ns for identity in context.task.identities):
            due = await self.wait_until_due(context.task.identities, delivered.renew_ns)
            try:
                owner = await context.owner(running.driver.capabilities)
                tokens = await self.renew(due, owner, delivered)
            except HookError as error:
                context.note(str(error))
                await asyncio.sleep(_RETRY_S)
                continue
            delivered.add(tokens.values())
            context.save()
            if any(identity.change_mode == "restart" for identity in due):
                await context.restart(why)
            for identity in due:
                if identity.change_mode == "signal":
                    await send_signal(context, running, identity.change_signal, why)

    async def renew(
        self,
        identities: Sequence[Identity],
        owner: Owner | None,
        delivered: Delivered,
        timeout_s: float | None = None,
    ) -> dict[str, str]:
        """Get tokens, write their files, and record them in `delivered`. Returns the tokens by name.

        Raises: HookError.
        """
        context = self.context
        deps = context.deps
        try:
            async with asyncio.timeout(timeout_s):
                tokens = await self._sign()
        except TimeoutError:
            raise _Unsigned(f"no server has signed its identities within {timeout_s:g} s") from None
        # without a known owner (the image chooses the user), the file keeps the default permissions, so it is readable
        mode = Template(perms="0600") if owner is not None else Template()
        for identity in identities:
            if identity.file:
                await context.write_token(identity.path, tokens[identity.name], mode, owner)
        for identity in identities:
            delivered.identities[identity.name] = tokens[identity.name]
            jitter = 1 + 0.1 * deps.random_.random()
            delivered.renew_ns[identity.name] = deps.now_ns() + _interval_ns(identity, jitter)
        return {identity.name: tokens[identity.name] for identity in identities}

    async def _sign(self) -> Mapping[str, str]:
        """Ask for new tokens until a server answers.

        At the task's first start since the boot, every second try also accepts the answer of a server without a leader.
        """
        name = self.context.name
        deps = self.context.deps
        is_first_start = not self.context.knows_last_start
        max_s = 1.0 if is_first_start else _BACKOFF_MAX_S
        tries = 0
        while True:
            allow_stale = is_first_start and tries % 2 == 1
            try:
                return await deps.watcher.tokens(
                    self.context.placed().alloc.id, name, allow_stale=allow_stale
                )
            except EncampError as error:
                tries += 1
                if tries.bit_count() == 1:  # at 1, 2, 4, 8, ...
                    log.warning("task %s: signing its identities failed and will be retried: %s", name, error)
                await asyncio.sleep(backoff_s(tries, first_s=0.2, max_s=max_s, random_=deps.random_))

    async def wait_until_due(
        self, identities: Sequence[Identity], renew_ns: Mapping[str, int]
    ) -> list[Identity]:
        """Wait until tokens must be renewed. Returns their identities."""
        now_ns = self.context.deps.now_ns()
        # the wait is capped at the longest interval (jitter 1.1), in case the clock was set back
        left_ns = {
            identity: min(renew_ns.get(identity.name, 0) - now_ns, _interval_ns(identity, 1.1))
            for identity in identities
            if identity.ttl_ns
        }
        first_ns = max(0, min(left_ns.values()))
        await asyncio.sleep(first_ns / NS_PER_S)
        # tokens that are nearly due are renewed too, so that tokens with the same TTL cause one restart
        return [identity for identity, ns in left_ns.items() if ns - first_ns <= identity.ttl_ns // 10]


def _interval_ns(identity: Identity, jitter: float) -> int:
    """The time between two renewals."""
    return int(max(_RENEW_MIN_S * NS_PER_S, identity.ttl_ns / 2 * jitter))
