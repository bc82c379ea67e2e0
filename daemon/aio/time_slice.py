"""Lets a long computation share the event loop, which also sends the heartbeats of Raft."""

import asyncio
from collections.abc import Callable

_SLICE_S = 0.01


class TimeSlice:
    """One for each computation."""

    def __init__(self, mono_s: Callable[[], float]) -> None:
        self._mono_s = mono_s
        self._ends_s = mono_s() + _SLICE_S

    async def yield_if_used(self) -> None:
        if self._mono_s() > self._ends_s:
            await asyncio.sleep(0)
            self._ends_s = self._mono_s() + _SLICE_S
