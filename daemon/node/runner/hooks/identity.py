"""IdentityHook: gives a task its tokens, and renews them while it runs.

Theory: a token is renewed after half of its time, so that a task has a valid one even when no server answers for a
while. The environment of a running process cannot change; its file does.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Mapping, Sequence

from daemon.aio.retry import backoff_s
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError
from daemon.model.template import Identity, Template
from daemon.node.disk.layout import AllocLayout
from daemon.node.templates.files import Owner, write_file
from daemon.node.templates.render import TemplateTrouble

log = logging.getLogger("encamp.templates")

#: how long a start waits for its first tokens.
START_S = 60.0
_SOONEST_S = 10.0
_RETRY_MAX_S = 15.0

Sign = Callable[[], Awaitable[Mapping[str, str]]]


class IdentityHook:
    """The tokens of one task. `sign` asks a server for new ones."""

    def __init__(
        self, layout: AllocLayout, task: str, sign: Sign, random_: random.Random, now_ns: Callable[[], int]
    ) -> None:
        self._layout = layout
        self._task = task
        self._sign = sign
        self._random = random_
        self._now_ns = now_ns

    async def renew(
        self,
        identities: Sequence[Identity],
        owner: Owner | None,
        renew_ns: dict[str, int],
        *,
        is_start: bool = False,
    ) -> dict[str, str]:
        """Get tokens, write their files, and note in `renew_ns` when the next ones are due. Returns the tokens by name.

        Raises: TemplateTrouble.
        """
        if not identities:
            return {}
        try:
            async with asyncio.timeout(START_S if is_start else None):
                tokens = await self._signed()
        except TimeoutError:
            raise TemplateTrouble(
                f"no server has signed its identities within {START_S:g} s", is_final=False
            ) from None
        for each in identities:
            if each.file:
                # the user of an image is not known, and must be able to read its token
                mode = Template(perms="0600") if owner is not None else Template()
                try:
                    await asyncio.to_thread(
                        write_file, self._layout, self._task, each.path, tokens[each.name], mode, owner
                    )
                except (OSError, EncampError) as error:
                    raise TemplateTrouble(f"{each.path} cannot be written: {error}", is_final=False) from None
        for each in identities:
            renew_ns[each.name] = self._now_ns() + _wait_ns(each, 1 + 0.1 * self._random.random())
        return {each.name: tokens[each.name] for each in identities}

    async def _signed(self) -> Mapping[str, str]:
        """New tokens, as soon as a server answers."""
        tries = 0
        while True:
            try:
                return await self._sign()
            except EncampError as error:
                tries += 1
                log.warning("task %s: its identities are signed later: %s", self._task, error)
                await asyncio.sleep(backoff_s(tries, first_s=0.2, max_s=_RETRY_MAX_S, random_=self._random))

    async def due(self, identities: Sequence[Identity], renew_ns: Mapping[str, int]) -> list[Identity]:
        """Wait until tokens must be renewed. Returns their identities."""
        now_ns = self._now_ns()
        # a clock that was set back must not let a token expire
        left_ns = {
            each: min(renew_ns.get(each.name, 0) - now_ns, _wait_ns(each, 1.1))
            for each in identities
            if each.ttl_ns
        }
        first_ns = max(0, min(left_ns.values()))
        await asyncio.sleep(first_ns / NS_PER_S)
        # those that are nearly due come along, so that tokens of one ttl make one restart
        return [each for each, ns in left_ns.items() if ns - first_ns <= each.ttl_ns // 10]


def _wait_ns(identity: Identity, factor: float) -> int:
    """From one token to the next."""
    return int(max(_SOONEST_S * NS_PER_S, identity.ttl_ns / 2 * factor))
