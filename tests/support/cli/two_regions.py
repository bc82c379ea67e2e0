"""Real servers of the regions east and west, in virtual time, for commands that run in this process."""

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.apply import health, record
from daemon.cli.connection import connect
from daemon.model.alloc import AllocHealth
from daemon.model.enums import ClientStatus, TaskStateName
from daemon.model.tasks import TaskEvent, TaskState
from tests.support import begun
from tests.support.aclkit import add_node
from tests.support.clusterkit import Network, until
from tests.support.virtual_time import TestLoop, time_ns


class TwoRegions:
    """A connection to east. Each region has a node, on which a task does what its variable `END` says."""

    address, others = "east", ()

    def __init__(self):
        self.loop, self.network = TestLoop(), Network()
        self.hosts, self.nodes = {}, {}
        #: (region, namespace, id) of each job that a command has stopped.
        self.stopped = []
        #: called while a command sleeps.
        self.meanwhile = lambda: None
        #: False: the nodes keep the news of their allocations for later.
        self.nodes_report = True
        self._beating = self.loop.run_until_complete(self._start())

    async def _start(self):
        self.hosts = {name: await self.network.in_region(name, name) for name in ("east", "west")}
        hosts = self.hosts.values()
        await until("leaders", lambda: all(host.leads and host.log.state.feature_level > 1 for host in hosts))
        self.nodes = {name: await add_node(host) for name, host in self.hosts.items()}
        return [asyncio.create_task(self._be_node(name)) for name in self.hosts]

    async def _be_node(self, name):
        host, node = self.hosts[name], self.nodes[name]
        own = {"node_id": node.id, "secret_id": node.secret_id}
        while True:
            await host.call(api.NODE_HEARTBEAT, api.NodeHeartbeatRequest(**own))
            allocs = host.log.state.allocs_by_node(node.id) if self.nodes_report else ()
            news = [each for each in allocs if each.deployment_status is None or each.server_terminal]
            if updates := tuple(_reported(host.log.state, each) for each in news if not each.client_terminal):
                await host.call(api.NODE_UPDATE_ALLOC, api.NodeUpdateAllocRequest(updates=updates, **own))
            # sleep: virtual time
            await asyncio.sleep(0.5)

    begin = begun.begin

    def call(self, method, request, *, timeout_s=10.0):
        if method is api.JOB_DEREGISTER:
            job = self.job(request.id, request.region or "east", request.namespace or "default")
            everywhere = job.multiregion.names if request.global_ else [request.region or "east"]
            self.stopped += [(name, request.namespace, request.id) for name in everywhere]
        return self.loop.run_until_complete(self.hosts["east"].call(method, request))

    def close(self):
        pass

    def sleep(self, seconds):
        # sleep: virtual time
        self.loop.run_until_complete(asyncio.sleep(seconds))
        self.meanwhile()

    def job(self, id_, region="east", namespace="default"):
        return self.hosts[region].log.state.job(namespace, id_)

    async def end(self):
        for each in self._beating:
            each.cancel()
        await asyncio.wait(self._beating)
        await self.network.close()


def _reported(state, alloc):
    job = state.job_version(alloc.namespace, alloc.job_id, alloc.job_version)
    end = "complete" if alloc.server_terminal or not job else job.task_groups[0].tasks[0].env.get("END")
    now_ns, has_failed = time_ns(), end == "failed"
    event = TaskEvent(
        type="Terminated", time_ns=now_ns, exit_code=1, details={"stderr": "port 443 is in use"}
    )
    task = TaskState(
        state=TaskStateName.DEAD if end else TaskStateName.RUNNING,
        failed=has_failed,
        started_at_ns=now_ns,
        finished_at_ns=now_ns if end else 0,
        events=(event,) if has_failed else (),
    )
    health = AllocHealth(healthy=not has_failed, timestamp_ns=now_ns)
    status = ClientStatus(end or "running")
    return replace(alloc, client_status=status, task_states={"t": task}, deployment_status=health)


@pytest.fixture
def regions(monkeypatch):
    regions = TwoRegions()
    monkeypatch.setattr(connect, "connect", lambda *_: regions)
    for module in (health, record):
        monkeypatch.setattr(module, "time", SimpleNamespace(sleep=regions.sleep, monotonic=regions.loop.time))
    yield regions
    regions.loop.run_until_complete(regions.end())


def job_text(name, top="", end=""):
    """A job file."""
    return f"""job "{name}" {{
  {top}
  group "g" {{
    reschedule {{
      attempts  = 0
      unlimited = false
    }}
    task "t" {{
      driver = "mock_driver"
      env {{ END = "{end}" }}
      resources {{
        cpu    = 10
        memory = 16
      }}
    }}
  }}
}}
"""


def in_regions(*names):
    """A multiregion block."""
    return "multiregion {\n" + "".join(f'region "{name}" {{}}\n' for name in names) + "}\n"
