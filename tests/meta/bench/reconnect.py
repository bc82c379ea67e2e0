"""reconnect: 10,000 nodes are all connected to one of three servers, which dies. They go to the other two.

The nodes are those of the workload `fleet`, with the production code for connections, heartbeats and queries.
"""

import asyncio

from daemon.rpc.timeouts import EXPIRY_S, beat_interval_s
from tests.meta.bench.fleet import LIMIT_S, NODES, cancel_on_sigterm
from tests.meta.bench.fleet_site import site
from tests.meta.bench.report import Figure


def run(scale: float) -> list[Figure]:
    """Measure."""
    return asyncio.run(measure(scale))


async def measure(scale: float) -> list[Figure]:
    """Let all nodes register at one follower, kill it, and wait until a silent node would be down."""
    cancel_on_sigterm()
    nodes = max(20, round(NODES * scale))
    interval_s = beat_interval_s(nodes)
    async with site(nodes, 1, at_one_server=True) as here, asyncio.timeout(LIMIT_S):
        await here.let_in()
        await here.tell_of_all_servers()
        # by then every node has been told the interval of the whole cluster
        await asyncio.sleep(interval_s)
        before, down = here.processor_s(), here.taken_for_down()
        took_s = await here.lose_follower()
        after = here.processor_s()
        await asyncio.sleep(1.5 * interval_s + EXPIRY_S)
        down = here.taken_for_down() - down
        leader_changes = await here.leader_changes()
    return [
        Figure(
            name="reconnect",
            value=took_s,
            unit="s",
            better="lower",
            includes=f"kill -9 of the server of all {nodes:,} nodes, until each has an encrypted connection to one "
            "of the other two and has presented its key; the nodes use the same cores",
            phases={
                "nodes taken for down": float(down),
                "changes of leader": float(leader_changes),
                **{f"{name} (processor s)": after[name] - before[name] for name in ("leader", "all nodes")},
            },
        )
    ]
