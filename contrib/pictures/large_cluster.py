"""The large cluster of the pictures: the small one, with 10,000 invented nodes and jobs, and many other objects."""

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from contrib.pictures.small_cluster import Site
from daemon.api import catalog as api
from daemon.api.operation import Operation
from daemon.model.job import Job
from daemon.model.networking.service import Service
from daemon.model.scopes import Namespace, NodePool
from daemon.model.security.acl import Token
from daemon.rpc.address import parse_address
from daemon.rpc.client import Client
from daemon.rpc.transport.curve import operator_credentials
from tests.meta.bench.fleet_nodes import Crowd
from tests.meta.bench.fleet_room import room
from tests.meta.bench.placing import register_jobs, windowed
from tests.meta.bench.web import JOBS, NODES, varied_job
from tests.support.quotakit import quota

TEAMS, VARIABLES, TOKENS = 60, 3_000, 500
_LIMIT_S = 900


def _job(number: int) -> Job:
    """One job in ten has a service."""
    job = varied_job(number)
    if number % 10:
        return job
    group = replace(job.task_groups[0], services=(Service(name=job.id),))
    return replace(job, task_groups=(group,))


async def _fill(client: Client, token: str) -> None:
    async def put(operation: Operation[Any, Any], **fields: Any) -> None:
        await client.call(operation, operation.request(token=token, **fields), timeout_s=120)

    for name in (f"team-{number:02}" for number in range(TEAMS)):
        await put(api.QUOTA_PUT, quota=quota(name, cpu=400_000, memory_mb=1_048_576))
        await put(api.NAMESPACE_PUT, spec=Namespace(name=name, quota=name, description=f"The jobs of {name}"))
        await put(api.NODE_POOL_PUT, pool=NodePool(name=name, description=f"Reserved for {name}"))
    await windowed(
        range(VARIABLES),
        lambda n: put(api.VARIABLE_PUT, path=f"nomad/jobs/job-{n:05}", items={"key": "example"}),
    )
    await windowed(
        range(TOKENS), lambda n: put(api.TOKEN_PUT, acl_token=Token(name=f"ci-{n:03}", policies=("deploy",)))
    )
    await register_jobs(client, [_job(number) for number in range(JOBS)], token)
    while True:
        stats = (await client.call(api.AGENT_SELF, api.Query(token=token), timeout_s=120)).stats
        if not stats["broker"]["ready"] and not stats["broker"]["outstanding"]:
            return
        await asyncio.sleep(1)


@asynccontextmanager
async def grown(site: Site) -> AsyncIterator[None]:
    """Add all that to the small cluster. Raises: SystemExit, which says what this machine lacks."""
    has = room()
    if lacks := has.lacks(NODES):
        raise SystemExit(f"no room for {NODES:,} nodes here: {'; '.join(lacks)}")
    address, key_file = site.environment["ENCAMP_ADDR"], site.environment["ENCAMP_KEY_FILE"]
    client = Client(parse_address(address), credentials=operator_credentials(key_file))
    processes, step = [], -(-NODES // has.loaders(NODES))
    try:
        async with asyncio.timeout(_LIMIT_S):
            for first in range(0, NODES, step):
                crowd = Crowd(
                    first=first,
                    count=min(step, NODES - first),
                    key_file=str(Path(key_file).with_name("node.key")),
                    addresses=(address,),
                    datacenters=3,
                )
                process = await asyncio.create_subprocess_exec(
                    sys.executable, "-m", "contrib.pictures.invented_nodes", msgspec.json.encode(crowd).decode(),
                    stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE,
                )  # fmt: skip
                processes.append(process)
                assert process.stdin is not None and process.stdout is not None
                process.stdin.write(b"go\n")
                while not (line := await process.stdout.readline()).startswith(b"registered"):
                    assert line, "a process with nodes has ended"
            await client.start()
            await _fill(client, site.environment["ENCAMP_TOKEN"])
        yield
    finally:
        await client.close()
        for process in processes:
            process.kill()
            await process.wait()
