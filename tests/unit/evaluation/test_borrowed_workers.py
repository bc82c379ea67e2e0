"""Workers of other servers come and go with their streams."""

import asyncio
from typing import Any

from daemon.evaluation.pool import Pool


class Line:
    """A stream on which nobody says anything until its end is noticed."""

    def __init__(self) -> None:
        self.over = asyncio.Event()

    async def send(self, data: bytes) -> None:
        """It goes nowhere."""

    async def recv(self) -> bytes | None:
        await self.over.wait()
        return None

    def end(self) -> None:
        self.over.set()


class NoWorkers:
    size = 0
    replaced = 0

    def use(self, owner: Any) -> None:
        """There are none."""


async def test_what_a_worker_held_goes_back_when_it_is_lent_anew() -> None:
    """After a cut the new stream may come before the old one is known to be dead."""
    lost: list[str] = []
    pool = Pool(
        NoWorkers(),  # type: ignore[arg-type]
        delta_since=lambda *seen: None,  # type: ignore[arg-type]
        on_results=lambda results: None,
        on_lost=lambda ids, why: lost.extend(ids),
        on_free=lambda: None,
    )
    lines = [Line(), Line()]
    async with asyncio.timeout(10), asyncio.TaskGroup() as group:
        old = group.create_task(pool.borrow("w", lines[0]))  # type: ignore[arg-type]
        await asyncio.sleep(0)
        pool.workers["w"].busy["first"] = 0.0
        group.create_task(pool.borrow("w", lines[1]))  # type: ignore[arg-type]
        await asyncio.sleep(0)
        assert lost == ["first"]
        pool.workers["w"].busy["second"] = 0.0
        lines[0].end()
        await old
        assert lost == ["first"] and "w" in pool.workers, "the end of the old stream is not the new one's"
        lines[1].end()
    assert lost == ["first", "second"] and not pool.workers
    await pool.close()
