"""What gossip costs a server of a region with five servers, for the workload `fleet`: real members, real packets."""

import asyncio
import secrets
import time

import encamp
from daemon.model.levels import LEVEL
from daemon.model.server import ServerRecord
from daemon.server.cluster.member import tags_of
from gossip import Config, Gossip
from tests.meta.bench.report import Figure

SERVERS = 5
START_S = 30.0


def _member(number: int, keys: tuple[bytes, ...]) -> Gossip:
    """A member as a server has it (daemon/agent/cluster.py), on a free port of the loopback interface."""
    record = ServerRecord(
        id=f"{number:08x}-0000-4000-8000-{number:012x}",
        name=f"server{number}",
        datacenter="dc1",
        rpc_address=f"10.0.0.{number}:4647",
        raft_address=f"10.0.0.{number}:4649",
        version=encamp.__version__,
        feature_level=LEVEL,
    )
    return Gossip(
        Config(
            name=record.id,
            member_id=record.id,
            host="127.0.0.1",
            port=0,
            label="encamp region global",
            tags=tags_of(record, "00000000-0000-4000-8000-000000000000"),
            lasting_keys=keys,
        )
    )


async def gossip_cost(seconds: float) -> Figure:
    """Let five members be at rest. Nothing else may run in this process."""
    keys = (secrets.token_bytes(32),)
    members = [_member(number, keys) for number in range(1, SERVERS + 1)]
    try:
        for member in members:
            await member.start()
        host, port = members[0].address
        for member in members[1:]:
            await member.join([f"{host}:{port}"])
        async with asyncio.timeout(START_S):
            while any(member.metrics().members_living < SERVERS for member in members):
                await asyncio.sleep(0.1)
        # the news of the joins has spread by then
        await asyncio.sleep(min(10.0, seconds))
        sent, used, began = _sent(members), time.process_time(), time.monotonic()
        await asyncio.sleep(seconds)
        span_s = time.monotonic() - began
        share = 100 * (time.process_time() - used) / SERVERS / span_s
        rate = (_sent(members) - sent) / SERVERS / span_s
    finally:
        for member in members:
            await member.close()
    return Figure(
        name="fleet.gossip",
        value=share,
        unit="% of a core",
        better="lower",
        includes=f"gossip alone, for each of {SERVERS} servers: {span_s:.0f} s at rest, encrypted, over UDP",
        leaves_out="IP and UDP headers",
        phases={"sent (bytes a second)": rate},
    )


def _sent(members: list[Gossip]) -> int:
    found = [member.metrics() for member in members]
    return sum(each.bytes_out + each.stream_bytes_out for each in found)
