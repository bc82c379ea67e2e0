"""fleet: 10,000 nodes with connections of their own to three servers: the servers at rest, and when nodes die.

The nodes live in loader processes (fleet_nodes.py). 1% of them share a process, which is killed: the kernel closes all
their connections at the same moment. What the servers know, and when, comes from their event stream.
"""

import asyncio
import signal
import time

import psutil
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.policies import EphemeralDisk, LogRotation
from daemon.model.resources import Resources
from daemon.model.scheduling.scheduler_config import SPREAD, SchedulerConfig
from daemon.rpc.client import Client
from tests.meta.bench.fleet_gossip import gossip_cost
from tests.meta.bench.fleet_losses import Losses
from tests.meta.bench.fleet_nodes import AT_ONCE
from tests.meta.bench.fleet_site import Site, site
from tests.meta.bench.report import Figure

NODES, DYING = 10_000, 0.01
#: how long the servers are watched at rest, and how long before that they are left alone.
REST_S, SETTLE_S = 30.0, 10.0
#: nothing here takes longer, even on a busy machine.
LIMIT_S = 900.0
JOB = "everywhere"
#: allocations of one job. The jobs come one after the other: nodes that all got work at once would need more processor
#: time than a small machine has left beside the servers.
JOB_SIZE = 250


def run(scale: float) -> list[Figure]:
    """Measure."""
    return [*asyncio.run(measure(scale)), asyncio.run(gossip_cost(max(5.0, 60 * scale)))]


def cancel_on_sigterm() -> None:
    """As Ctrl-C does: what was started is ended on the way out."""
    task = asyncio.current_task()
    assert task is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)


async def measure(scale: float) -> list[Figure]:
    """Let all nodes register, watch the servers at rest, give every node work, and kill some."""
    cancel_on_sigterm()
    nodes = max(20, round(NODES * scale))
    dying = max(1, round(nodes * DYING))
    async with site(nodes, dying) as here, asyncio.timeout(LIMIT_S):
        registered_s = await here.let_in()
        resting = await _rest(here, nodes, max(5.0, REST_S * scale))
        started_s = await _everywhere(here.client, nodes)
        memory = {
            f"the same with a job on every node, {name} (MB)": mb for name, mb in here.memory_mb().items()
        }
        resting[1].phases |= memory
        losses = Losses(here.client)
        await losses.expect(here.dying_ids)
        killed_at = here.kill()
        await losses.follow()
        leader_changes = await here.leader_changes()
    size = f"{nodes:,} nodes, each with an encrypted connection, made by {here.loaders} processes"
    return [
        *resting,
        Figure(
            name="fleet.registered",
            value=registered_s,
            unit="s",
            better="lower",
            includes=f"from the first connection until the last node has enrolled its key, registered and sent a "
            f"heartbeat: {size}, each of which lets {AT_ONCE} in at a time, beside three servers",
            phases={f"then work for all nodes, {JOB_SIZE} at a time (s)": started_s},
        ),
        Figure(
            name="fleet.down",
            value=losses.down_at - killed_at,
            unit="s",
            better="lower",
            includes=f"kill -9 of {dying} nodes at once, until all are known as down",
            leaves_out="a machine without power: its connections end later, but only heartbeats count",
            phases={
                "first known as down (s)": losses.first_at - killed_at,
                "others taken for down": float(losses.mistakes),
                "changes of leader": float(leader_changes),
            },
        ),
        Figure(
            name="fleet.placed",
            value=losses.placed_at - losses.down_at,
            unit="s",
            better="lower",
            includes=f"from there until the work of all {dying} is placed on other nodes",
            phases={"until it runs there (s)": losses.running_at - losses.down_at},
        ),
    ]


async def _rest(here: Site, nodes: int, seconds: float) -> list[Figure]:
    """Processor time and memory while nothing happens but heartbeats."""
    await asyncio.sleep(SETTLE_S)
    psutil.cpu_percent()
    shares = await here.shares(seconds)
    idle = 100 - psutil.cpu_percent()
    memory = here.memory_mb()
    return [
        Figure(
            name="fleet",
            value=shares.pop("leader"),
            unit="% of a core",
            better="lower",
            includes=f"the leader and its evaluation worker, {seconds:.0f} s at rest: {nodes:,} nodes on three servers "
            "send heartbeats and wait for work",
            phases={f"{name} (% of a core)": share for name, share in shares.items()}
            # without idle time, the nodes beat late, and all other figures suffer
            | {"idle time of the machine (%)": idle},
        ),
        Figure(
            name="fleet.memory",
            value=memory.pop("leader"),
            unit="MB",
            better="lower",
            includes=f"resident memory of the leader's process with {nodes:,} nodes and no job",
            leaves_out="the evaluation worker, a process of its own",
            phases={f"{name} (MB)": mb for name, mb in memory.items()},
        ),
    ]


async def _everywhere(client: Client, nodes: int) -> float:
    """Run one allocation on every node. Returns the seconds until all are reported as running."""
    config = api.SchedulerConfigRequest(scheduler_config=SchedulerConfig(scheduler_algorithm=SPREAD))
    await client.call(api.SCHEDULER_SET_CONFIG, config)
    began = time.monotonic()
    running = 0
    for first in range(0, nodes, JOB_SIZE):
        count = min(JOB_SIZE, nodes - first)
        job = replace(make_job(count), id=f"{JOB}-{first}")
        await client.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job), timeout_s=60)
        while running < first + count:
            await asyncio.sleep(0.1)
            jobs = (await client.call(api.JOB_LIST, api.JobListRequest(), timeout_s=60)).jobs
            running = sum(group.running for each in jobs for group in each.job_summary.values())
    return time.monotonic() - began


def make_job(count: int) -> Job:
    """So many allocations. With the algorithm `spread`, each node gets one, and has room for more."""
    task = Task(
        name="task",
        driver="mock_driver",
        config={"run_for": "1h"},
        log_config=LogRotation(max_files=1, max_file_size_mb=1),
        resources=Resources(cpu=1_000, memory_mb=512),
    )
    group = TaskGroup(name="group", count=count, ephemeral_disk=EphemeralDisk(size_mb=10), tasks=(task,))
    return Job(id=JOB, task_groups=(group,))
