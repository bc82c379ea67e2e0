"""The simulation's own parts: its loop, its fence, its checker of histories."""

import asyncio
import os
import random
import socket
import sqlite3
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.sim.fence import EscapeError, fence
from tests.sim.linear import linearizable
from tests.sim.loop import EPOCH_NS, Stuck
from tests.sim.world import World

INF = float("inf")


def lives(main, seed=1, until_s=100.0):
    """Run one process on one machine until it ends."""
    world = World(seed)
    machine = world.machine("m")
    with fence(world) as escapes:
        machine.boot(lambda: main(world, machine))
        world.run_until(until_s)
        world.end()
    return world, escapes


def test_time_passes_when_nothing_else_does():
    seen = []

    async def main(world, machine):
        machine.wall_ahead_s = 5.0
        await asyncio.sleep(30)
        seen.extend((time.monotonic(), time.time_ns() - EPOCH_NS))

    began = time.monotonic()
    lives(main)
    assert time.monotonic() - began < 5
    assert seen[0] == pytest.approx(30, abs=0.01) and seen[1] == pytest.approx(35e9, abs=1e8)


def test_threads_work_in_their_order_and_all_chance_is_the_seeds():
    def one(seed):
        seen = []

        async def main(world, machine):
            loop, writer = asyncio.get_running_loop(), ThreadPoolExecutor(max_workers=1)
            await asyncio.gather(*(loop.run_in_executor(writer, seen.append, n) for n in range(20)))
            assert seen == list(range(20))
            await asyncio.to_thread(seen.append, "thread")
            seen.extend((random.Random().random(), uuid.uuid4(), os.urandom(4), loop.time()))

        lives(main, seed)
        return seen

    assert one(1) == one(1) != one(2)


def test_the_dead_do_nothing_any_more_and_the_paused_do_it_later():
    seen = []

    async def main(world, machine):
        try:
            for turn in range(10):
                seen.append((turn, round(world.loop.time())))
                await asyncio.sleep(1.0)
        finally:
            seen.append("unwound")

    world = World(1)
    machine = world.machine("m")
    machine.boot(lambda: main(world, machine))
    world.at(2.5, lambda: machine.process.pause())
    world.at(7.5, lambda: machine.process.resume())
    world.at(8.2, machine.kill)
    world.run_until(50.0)
    assert seen == [(0, 0), (1, 1), (2, 2), (3, 8)]
    world.end()


@pytest.mark.parametrize(
    "escape",
    [
        lambda: socket.socket(),
        lambda: threading.Thread(target=print).start(),
        lambda: sqlite3.connect("/nowhere/file"),
        lambda: os.mkdir("/nowhere"),
        lambda: open("/nowhere", "w"),
        lambda: time.sleep(0.1),
    ],
)
def test_the_real_world_is_out_of_reach(escape):
    async def main(world, machine):
        with pytest.raises(EscapeError):
            escape()

    assert len(lives(main)[1]) == 1


def test_turning_in_circles_is_noticed():
    async def main(world, machine):
        while True:
            await asyncio.sleep(0)

    with pytest.raises(Stuck):
        lives(main)


@pytest.mark.parametrize(
    ("operations", "possible"),
    [
        ([(0, 1, True, "a"), (2, 3, False, "a")], True),
        ([(0, 1, True, "a"), (2, 3, False, "")], False),
        ([(0, 3, True, "a"), (1, 2, False, "")], True),
        # once read, it stays written
        ([(0, 9, True, "a"), (1, 2, False, "a"), (3, 4, False, "")], False),
        # no answer: it took effect late, or never
        ([(0, INF, True, "a"), (1, 2, False, ""), (3, 4, False, "a")], True),
        ([(0, INF, True, "a"), (1, 2, False, "a"), (3, 4, False, "")], False),
        (
            [
                (0, 1, True, "a"),
                (0, INF, True, "b"),
                (2, 3, False, "a"),
                (4, 5, False, "b"),
                (6, 7, False, "a"),
            ],
            False,
        ),
    ],
)
def test_histories_of_one_register(operations, possible):
    assert linearizable(operations) is possible
