"""Members on an asyncio loop in virtual time, connected in memory: hours pass in a moment, and each run is the same."""

import asyncio
import random
import selectors
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

from gossip import LAN, Config, Gossip
from gossip.config import Timing
from gossip.memory.links import Links
from gossip.memory.transport import Fabric
from gossip.model import Address


class _Skipping(selectors.DefaultSelector):
    """Does not wait for the next timer: it moves the clock there."""

    def __init__(self) -> None:
        super().__init__()
        self.skipped_s = 0.0

    def select(self, timeout: float | None = None) -> Any:
        ready = super().select(timeout if timeout is None else 0)
        if not ready and timeout:
            self.skipped_s += timeout
        return ready


class _Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._skipping = _Skipping()
        super().__init__(self._skipping)

    def time(self) -> float:
        return 1000.0 + self._skipping.skipped_s


def virtually[T](work: Coroutine[Any, Any, T]) -> T:
    """Run this to its end in virtual time. Threads and sockets work too slowly for it."""
    with asyncio.Runner(loop_factory=_Loop) as runner:
        return runner.run(work)


def now_s() -> float:
    return asyncio.get_running_loop().time()


async def wait_for(
    holds: Callable[[], bool], within_s: float, what: Callable[[], object] = lambda: ""
) -> None:
    """Let virtual time pass until this holds."""
    end_s = now_s() + within_s
    while not holds():
        assert now_s() < end_s, f"not within {within_s} s: {what()}"
        await asyncio.sleep(0.05)


class Net:
    """Members m0, m1 ... at 10.0.0.1, 10.0.0.2 ... on one network."""

    def __init__(self, seed: int, **links: Any) -> None:
        self.links = Links(random.Random(seed), **links)
        self.fabric = Fabric(self.links)
        self.seed = seed
        self.members: list[Gossip] = []

    @staticmethod
    def address(number: int) -> Address:
        return (f"10.0.0.{number + 1}", 7946)

    async def start(self, number: int, timing: Timing = LAN, **fields: Any) -> Gossip:
        transport = self.fabric.transport(*self.address(number))
        config = Config(name=f"m{number}", timing=timing, **fields)
        member = Gossip(config, transport=transport, seed=100 * self.seed + number)
        self.members.append(member)
        await member.start()
        return member


@asynccontextmanager
async def network(seed: int = 1, **links: Any) -> AsyncIterator[Net]:
    """A network whose members are closed at the end."""
    net = Net(seed, **links)
    try:
        yield net
    finally:
        for member in net.members:
            await member.close()


def seeds(*numbers: int) -> list[str]:
    return [f"{host}:{port}" for host, port in map(Net.address, numbers)]
