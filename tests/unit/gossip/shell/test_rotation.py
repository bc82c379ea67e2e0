"""Keys rotate at the first try although packets are lost, and steps at the same time do not disturb each other."""

import asyncio
import base64
import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from gossip import Gossip, RotationIncomplete
from gossip.shell import files
from gossip.wire.keyring import fingerprint
from tests.support.banks import sample
from tests.support.gossip.virtual import network, seeds, virtually
from tests.support.socketkit import config

KEY, NEW, OTHER = b"k" * 32, b"n" * 32, b"o" * 32


@pytest.mark.parametrize("seed", sample([0], range(1, 8)))
def test_a_rotation_needs_one_try_while_packets_are_lost(seed: int) -> None:
    async def main() -> None:
        async with network(seed) as net:
            for number in range(5):
                (await net.start(number, keys=(KEY,))).stay_joined(seeds(0))
            for member in net.members:
                await member.wait_joined(members=5, timeout_s=60.0)
            net.links.loss = 0.1
            assert await net.members[2].keyring.rotate(NEW) == 5
            assert all(member.keyring.fingerprints == (fingerprint(NEW),) for member in net.members)

    virtually(main())


def test_a_silent_member_is_not_taken_for_one_that_confirmed() -> None:
    """It stops to answer, is asked again, and dies between two questions."""

    async def main() -> None:
        async with network() as net:
            for number in range(3):
                (await net.start(number, keys=(KEY,))).stay_joined(seeds(0))
            await net.members[0].wait_joined(members=3)
            net.links.partition([net.address(2)])
            with pytest.raises(RotationIncomplete) as caught:
                await net.members[0].keyring.install(NEW)
            assert list(caught.value.missing) == ["m2"]

    virtually(main())


async def test_steps_at_the_same_time_leave_the_newest_keys_in_the_file(tmp_path: Path) -> None:
    path = tmp_path / "keys.json"
    async with Gossip(config(0, keys=(KEY,), keyring_path=str(path))) as member:
        for _ in range(10):
            await asyncio.gather(*(member.keyring.install(key) for key in (NEW, OTHER)))
            kept = [base64.b64decode(text) for text in json.loads(path.read_text())]
            assert [fingerprint(key) for key in kept] == list(member.keyring.fingerprints)
            assert len(kept) == 3
            await asyncio.gather(*(member.keyring.remove(key) for key in (NEW, OTHER)))


def test_many_writers_of_one_file_do_not_collide(tmp_path: Path) -> None:
    path = tmp_path / "file"
    texts = [b"%d" % number * 1000 for number in range(50)]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda text: files.replace_file(str(path), text), texts))
    assert path.read_bytes() in texts and [entry.name for entry in tmp_path.iterdir()] == ["file"]
