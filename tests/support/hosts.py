"""A cluster whose members have machines of their own, with links and disks that can be damaged; and who uses it."""

import itertools
import os
import random
import re
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import psutil

from contrib.cluster.local import LocalCluster
from daemon.api import catalog as api
from daemon.model.enums import JobType, NodeStatus
from daemon.model.errors import EncampError
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.policies import ParameterizedConfig
from daemon.rpc.sync_client import Connection
from tests.support.disks import Disk, disk
from tests.support.harness import wait_for
from tests.support.machines import Network, network
from tests.support.meanwhile import Meanwhile

#: the machine from which clients come in numbers.
DESK = "10.77.0.200"


class Place(NamedTuple):
    """Where a task runs."""

    node: str
    alloc: str
    pid: int


class Client:
    """Calls by way of whichever server answers, as a person would who tries the next one."""

    def __init__(self, cluster: LocalCluster, source: random.Random) -> None:
        self._cluster = cluster
        self._source = source

    def call(self, method: Any, request: Any, timeout_s: float = 10.0) -> Any:
        up = [name for name, server in self._cluster.servers.items() if server.is_running]
        return call(self._cluster, self._source.choice(up), method, request, timeout_s)


def call(cluster: LocalCluster, server: str, method: Any, request: Any, timeout_s: float = 10.0) -> Any:
    """Ask one server. Raises: EncampError."""
    with Connection.open(timeout_s=2, environment=cluster.environment(server)) as connection:
        return connection.call(method, request, timeout_s=timeout_s)


class Hosts:
    """Servers with a disk each, nodes, and the network between them."""

    def __init__(self, cluster: LocalCluster, net: Network, disks: dict[str, Disk]) -> None:
        self.cluster = cluster
        self.net = net
        self.disks = disks
        self._numbers = itertools.count(1)

    def call(self, server: str, method: Any, request: Any, timeout_s: float = 10.0) -> Any:
        """Ask one server. Raises: EncampError."""
        return call(self.cluster, server, method, request, timeout_s)

    def address(self, name: str) -> str:
        """Of a server's or a node's machine."""
        return self.cluster.members[name].address

    # ---- what the servers say of themselves ----

    def log_of(self, server: str) -> dict[str, Any]:
        """Role, term, index and faults of a server's log; nothing while it does not answer."""
        if not self.cluster.servers[server].is_running:
            return {}
        try:
            said = self.call(server, api.AGENT_SELF, api.Query(), timeout_s=2)
        except EncampError:
            return {}
        return dict(said.stats["log"])

    def leader(self, *without: str) -> str:
        """Who leads, these left out; "" when nobody does. Of two that think so, the one of the later term."""
        logs = {name: self.log_of(name) for name in self.cluster.servers if name not in without}
        leading = {name: log["term"] for name, log in logs.items() if log.get("role") == "leader"}
        return max(leading, key=lambda name: leading[name], default="")

    def followers(self) -> list[str]:
        """The servers that do not lead, once one does."""
        leader = wait_for("a leader", self.leader, 30, self.told)
        return [name for name in self.cluster.servers if name != leader]

    def nodes(self) -> dict[str, api.NodeStub]:
        """By name; nobody while there is no leader."""
        client = Client(self.cluster, random.Random())
        try:
            return {node.name: node for node in client.call(api.NODE_LIST, api.Query()).nodes}
        except EncampError:
            return {}

    def jobs(self, server: str, *, stale: bool = False, timeout_s: float = 10.0) -> set[str]:
        """Ids of the jobs that a server answers with. Raises: EncampError."""
        found: set[str] = set()
        token = ""
        while True:
            request = api.JobListRequest(allow_stale=stale, next_token=token, per_page=1000)
            answer = self.call(server, api.JOB_LIST, request, timeout_s)
            found |= {job.id for job in answer.jobs}
            token = answer.next_token
            if not token:
                return found

    def told(self) -> str:
        """For whoever reads why a test failed."""
        logs = {name: self.log_of(name) for name in self.cluster.servers}
        ends = [
            f"== {member.name}\n{(member.place / 'agent.log').read_text(errors='replace')[-2500:]}"
            for member in self.cluster.members.values()
        ]
        return "\n".join([*(f"{name}: {log}" for name, log in logs.items()), *ends])

    def status_of(self, node: str) -> str:
        """What the cluster says of a node; "" while it does not."""
        nodes = self.nodes()
        return str(nodes[node].status) if node in nodes else ""

    def server_of(self, node: str) -> str:
        """The server that a node speaks with, by its own word."""
        said = (self.cluster.nodes[node].place / "agent.log").read_text()
        address = re.findall(r"connected to server tcp://([\d.]+):", said)[-1]
        return next(name for name, server in self.cluster.servers.items() if server.address == address)

    def running(self, job: str) -> list[Place]:
        """The processes of a job, whatever the cluster thinks of them."""
        found = []
        for process in psutil.process_iter(["name"]):
            if process.info["name"] != "sleep":
                continue
            try:
                given = process.environ()
            except psutil.NoSuchProcess, psutil.AccessDenied, OSError:
                continue
            place = given.get("NOMAD_ALLOC_DIR", "").removeprefix(f"{self.cluster.directory}/")
            if given.get("NOMAD_JOB_ID") == job and not place.startswith("/"):
                found.append(Place(place.split("/")[0], given["NOMAD_ALLOC_NAME"], process.pid))
        return sorted(found)

    # ---- writing ----

    def type(self, *words: str) -> str:
        """A command that a person types at a server; what it prints."""
        done = self.cluster.run(*words, server=self.followers()[0])
        assert done.returncode == 0, f"{words}: {done.stdout}\n{done.stderr}\n{self.told()}"
        return done.stdout

    def run_job(self, text: str) -> None:
        """Run a job file."""
        path = self.cluster.directory / "job.hcl"
        path.write_text(text)
        self.type("job", "run", "-detach", str(path))

    def stop_jobs(self, *jobs: str) -> None:
        """Stop jobs, and wait until nothing of them runs."""
        # a server that is cut off is still there to be asked, and refuses
        leader = wait_for("a leader", self.leader, 30, self.told)
        for job in jobs:
            self.call(leader, api.JOB_DEREGISTER, api.JobDeregisterRequest(id=job, purge=True))
        wait_for("the jobs to end", lambda: not any(map(self.running, jobs)), 40, self.told)

    def submit(self, server: str, size: int = 0, timeout_s: float = 10.0) -> str:
        """Register another small job, which runs nothing, by way of a server; its id. Raises: EncampError."""
        job = small_job(f"{server}-{next(self._numbers)}", size)
        self.call(server, api.JOB_REGISTER, api.JobRegisterRequest(job=job), timeout_s)
        return job.id

    def served_after(self, began_s: float, server: str) -> float:
        """Seconds from a moment until a write by way of this server was acknowledged."""
        wait_for(f"a write by way of {server}", lambda: self.takes(server), 40, self.told)
        return time.monotonic() - began_s

    def takes(self, server: str, size: int = 0) -> bool:
        """Whether a write by way of this server is acknowledged now."""
        try:
            return bool(self.submit(server, size, timeout_s=20))
        except EncampError:
            return False

    # ---- repair ----

    def heal(self) -> None:
        """Mend all links and disks, wake and start everybody, and wait until all are together again."""
        self.net.heal()
        for name, its_disk in self.disks.items():
            if its_disk.is_broken:
                self.cluster.servers[name].kill()
                its_disk.replug()
            its_disk.free()
        for member in self.cluster.members.values():
            member.signal(signal.SIGCONT)
            member.start()
        wait_for("all to be together again", self.is_whole, 60, self.told)
        for server in self.cluster.servers.values():
            _raise_priority(server.process.pid)

    def is_whole(self) -> bool:
        """True when all servers follow one leader and know what it knows, and all nodes are ready."""
        logs = [self.log_of(name) for name in self.cluster.servers]
        if not all(logs) or any(log["fault"] or log["is_full"] or not log["leader"] for log in logs):
            return False
        if len({(log["leader"], log["term"]) for log in logs}) > 1:
            return False
        if max(log["applied_index"] for log in logs) - min(log["applied_index"] for log in logs) > 20:
            return False
        nodes = self.nodes()
        return all(name in nodes and nodes[name].status == NodeStatus.READY for name in self.cluster.nodes)


def _raise_priority(pid: int) -> None:
    """The stories count elections and time them, so other tests must not keep a server from its CPU."""
    with suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, pid, -10)
        Path(f"/proc/{pid}/autogroup").write_text("-10")


def small_job(id_: str, size: int = 0) -> Job:
    """A job that is launched by hand, and so never runs; `size` bytes go into the log with it."""
    task = Task(name="t", driver="raw_exec", config={"command": "/bin/true"}, meta={"filler": "x" * size})
    return Job(
        id=id_,
        type=JobType.BATCH,
        parameterized_job=ParameterizedConfig(),
        task_groups=(TaskGroup(name="g", tasks=(task,)),),
    )


class Fewest(Meanwhile):
    """The least that a count was from `with` to the end of its block."""

    pause_s = 0.1

    def __init__(self, count: Callable[[], int]) -> None:
        super().__init__()
        self.seen = 1 << 30
        self._count = count

    def step(self) -> None:
        # a scan of the processes is not atomic: a slow one misses both a process that ends and its replacement
        if (count := self._count()) < self.seen:
            self.seen = min(self.seen, max(count, self._count()))


class Submitter(Meanwhile):
    """Registers small jobs by way of any server while something else happens; knows what was acknowledged."""

    def __init__(self, hosts: Hosts) -> None:
        super().__init__()
        self.acknowledged: set[str] = set()
        #: neither acknowledged nor refused for certain: they may be there or not.
        self.unknown = 0
        self._client = Client(hosts.cluster, random.Random())
        self._numbers = itertools.count(1)

    def step(self) -> None:
        job = small_job(f"{id(self):x}-{next(self._numbers)}")
        try:
            self._client.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job))
        except EncampError:
            self.unknown += 1
        else:
            self.acknowledged.add(job.id)


@contextmanager
def hosts(directory: Path, *, nodes: int = 3, disk_mb: int = 64) -> Iterator[Hosts]:
    """Three servers, each with a disk of this size, and some nodes, all ready; everything is gone at the end."""
    cluster = LocalCluster(directory, nodes=nodes, subnet="10.77.0")
    members = cluster.members.values()
    with ExitStack() as cleaning:
        net = cleaning.enter_context(network(*(member.address for member in members), DESK))
        for member in members:
            # with the limits of a machine where nobody has set any
            member.prefix = (*net.at(member.address), "prlimit", "--nofile=1024:")
        cluster.write()
        disks = {
            name: cleaning.enter_context(disk(server.place / "data" / "server", disk_mb))
            for name, server in cluster.servers.items()
        }
        cleaning.callback(cluster.stop)
        cluster.start()
        made = Hosts(cluster, net, disks)
        made.heal()
        yield made
