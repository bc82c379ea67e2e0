"""What the servers spend on one fixed story, at a given size: messages, bytes, and lines of code that they run.

Theory: the number of nodes, of jobs and of allocations all grow with the size. Lines are counted for each function
separately. In a sum, a scan of all nodes for each node would vanish behind the linear costs at any size that a test can
afford; alone, it grows 16 times where the size grows 4 times. The lines of numpy's loops are not counted.
"""

import sys
from collections import Counter
from contextlib import contextmanager
from random import Random
from unittest.mock import patch

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Role
from daemon.model.enums import ClientStatus
from daemon.rpc.address import parse_address
from tests import ROOT
from tests.sim.faults import Chaos
from tests.sim.jobs import make_job
from tests.sim.network import Network, Pipe
from tests.sim.plan import Plan
from tests.sim.process import CURRENT
from tests.sim.rpc import sim_client
from tests.sim.run import Cluster, simulating
from tests.sim.world import World

_SOURCE = str(ROOT / "daemon")


class Story:
    """Nodes join and get work, the cluster rests, the leader restarts, half of the nodes die, and all jobs stop."""

    def __init__(self, size, servers):
        self.world = World(seed=1)
        self.cluster = Cluster(self.world, Plan(servers=servers, nodes=size, faults=0, operations=0))
        self.world.chaos = Chaos(worker_dies=0.0, worker_hangs=0.0, worker_slow_s=0.0, plugins_fail=False)
        self.costs = Counter()
        small = [self._job(f"plain-{number}", 1) for number in range(size)]
        self._jobs = [self._job("system-0", 1), self._job("wide-0", size), *small]

    @staticmethod
    def _job(id_, count):
        job = make_job(Random(0), id_, "")
        return replace(job, task_groups=(replace(job.task_groups[0], count=count),))

    def live(self):
        """Go through the story; returns the costs by their names."""
        cluster, size = self.cluster, len(self.cluster.nodes)
        with simulating(self.world), self._counting():
            for each in (*cluster.servers, *cluster.nodes):
                each.boot()
            self._expect(8, running=0)
            self._ask(api.JOB_REGISTER, [api.JobRegisterRequest(job=job) for job in self._jobs])
            self._expect(12, running=3 * size)
            leader = cluster.leader
            leader.machine.kill()
            self.world.later(1.0, leader.boot)
            self._expect(8, running=3 * size)
            for node in cluster.nodes[: size // 2]:
                node.machine.kill()
            self._expect(15)
            assert sum(node.lost for node in cluster.leader.state.nodes()) == size // 2
            self._ask(api.JOB_DEREGISTER, [api.JobDeregisterRequest(id=job.id) for job in self._jobs])
            self._expect(8, running=0)
        assert not self.world.violations
        return self.costs

    def _expect(self, seconds, running=None):
        self.world.run_until(self.world.loop.time() + seconds)
        assert not self.world.violations
        allocs = self.cluster.leader.state.allocs()
        found = Counter(alloc.client_status for alloc in allocs)
        assert running in (None, found[ClientStatus.RUNNING]), (running, found)

    def _ask(self, operation, requests):
        async def main():
            client = sim_client(parse_address(self.cluster.leader.target))
            await client.start()
            for request in requests:
                await client.call(operation, request)
            await client.close()

        self.world.machine(f"user of {operation.name}").boot(main)

    @contextmanager
    def _counting(self):
        costs, send, post, tracer = self.costs, Pipe.send, Network.post, sys.gettrace()
        # by the id of the code, whose hash is slow
        lines, codes = Counter(), {}

        def counted_send(pipe, header, body):
            costs.update({"messages of calls": 1, "bytes of calls": len(body)})
            send(pipe, header, body)

        def counted_post(network, sender, receiver, deliver, *args):
            size = sum(len(each) for each in args if isinstance(each, bytes))
            costs.update({"messages between servers": 1, "bytes between servers": size})
            post(network, sender, receiver, deliver, *args)

        def on_line(frame, event, arg):
            lines[id(frame.f_code)] += 1
            return on_line

        def on_call(frame, event, arg):
            process = CURRENT.get()
            is_server = process is not None and process.machine.role is Role.SERVER
            if not is_server or not frame.f_code.co_filename.startswith(_SOURCE):
                return None
            codes[id(frame.f_code)] = frame.f_code
            return on_line

        with patch.object(Pipe, "send", counted_send), patch.object(Network, "post", counted_post):
            sys.settrace(on_call)
            try:
                yield
            finally:
                sys.settrace(tracer)
        for key, code in codes.items():
            costs[f"lines of {code.co_filename.removeprefix(_SOURCE)}: {code.co_qualname}"] += lines[key]
