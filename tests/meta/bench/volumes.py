"""A volume with two large files moves between two nodes, over links of 400 Mbit/s. Needs root."""

from __future__ import annotations

import filecmp
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import psutil

from contrib.cluster.local import LocalCluster
from daemon.api import catalog as api
from tests.meta.bench.report import Figure
from tests.support.harness import wait_for
from tests.support.hosts import Hosts
from tests.support.machines import network
from tests.support.meanwhile import Meanwhile

#: when it is stopped, it changes 10 MB in pages of 4 KB, which no earlier pass can have copied.
TASK = """
import os, random, signal, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print(time.time(), file=open("data/times", "a"), flush=True)
signal.sigwait([signal.SIGTERM])
print(time.time(), file=open("data/times", "a"), flush=True)
for name in "ab":
    fd = os.open(f"data/{name}", os.O_WRONLY)
    for _ in range(1280):
        os.pwrite(fd, os.urandom(4096), 4096 * random.randrange(os.fstat(fd).st_size // 4096))
"""
JOB = """
job "db" {
  group "db" {
    volume "data" { source = "data" }
    task "db" {
      driver = "raw_exec"
      kill_signal = "SIGTERM"
      config {
        command = "%s"
        args = ["%s"]
      }
      volume_mount {
        volume = "data"
        destination = "/data"
      }
    }
  }
}
"""
#: runs a command with a TCP connection as its stdin or stdout.
PIPE = """
import os, socket, sys
address, fd = (sys.argv[1], 9000), int(sys.argv[2])
if fd:
    connection = socket.create_connection(address)
else:
    server = socket.create_server(address)
    print(flush=True)
    connection = server.accept()[0]
os.dup2(connection.fileno(), fd)
os.execvp(sys.argv[3], sys.argv[3:])
"""


class Growth(Meanwhile):
    """By how many MB the memory of each agent grows at most."""

    pause_s = 0.25

    def __init__(self, cluster):
        super().__init__()
        self._processes = {name: psutil.Process(each.process.pid) for name, each in cluster.members.items()}
        self._before = {name: each.memory_info().rss for name, each in self._processes.items()}
        self.most = dict.fromkeys(self._before, 0.0)

    def step(self):
        for name, each in self._processes.items():
            self.most[name] = max(self.most[name], (each.memory_info().rss - self._before[name]) / 1e6)


def tar_seconds(source, destination, folder, into):
    pipe = sys.executable, "-c", PIPE, destination.address
    into.mkdir()
    with subprocess.Popen(
        [*destination.prefix, *pipe, "0", "tar", "-xC", into], stdout=subprocess.PIPE
    ) as reader:
        reader.stdout.readline()
        began_s = time.monotonic()
        subprocess.run([*source.prefix, *pipe, "1", "tar", "-cC", folder, "."], check=True)
    return time.monotonic() - began_s


def run(scale):
    if os.geteuid() != 0:
        print("volumes: skipped, because network namespaces need root")
        return []
    with tempfile.TemporaryDirectory() as name:
        cluster = LocalCluster(Path(name), servers=1, nodes=2, subnet="10.77.0")
        with network(*(each.address for each in cluster.members.values())) as net:
            for each in cluster.members.values():
                each.prefix = net.at(each.address)
                net.narrow(each.address, 400_000)
            try:
                cluster.start()
                return measure(Hosts(cluster, net, {}), max(8, int(1024 * scale)))
            finally:
                cluster.stop()


def measure(hosts, file_mb):
    cluster, place = hosts.cluster, hosts.cluster.directory

    def folder():
        return Path(hosts.call("server1", api.VOLUME_GET, api.IdQuery(id="data")).volume.host_path)

    wait_for("the nodes", hosts.is_whole, 60, hosts.told)
    (place / "volume.hcl").write_text(f'name = "data"\nnode_id = "{hosts.nodes()["node1"].id}"')
    (place / "task.py").write_text(TASK)
    (place / "job.hcl").write_text(JOB % (sys.executable, place / "task.py"))
    cluster.run("volume", "create", str(place / "volume.hcl")).check_returncode()
    for name in "ab":
        with (folder() / name).open("wb") as file:
            file.writelines(os.urandom(1 << 20) for _ in range(file_mb))
    tar_s = tar_seconds(*cluster.nodes.values(), old := folder(), place / "tar")
    cluster.run("job", "run", str(place / "job.hcl")).check_returncode()
    os.sync()
    with Growth(cluster) as growth:
        began_s = time.time()
        cluster.run("volume", "move", "data", "node2", timeout_s=3600).check_returncode()
    times = folder() / "times"
    wait_for("the job", lambda: len(times.read_text().split()) == 3, 60, hosts.told)
    _, stopped_s, started_s = map(float, times.read_text().split())
    assert folder() != old and all(filecmp.cmp(old / name, folder() / name, shallow=False) for name in "ab")
    rate, what = 2 * file_mb * 1.048576 / (stopped_s - began_s), f"two files of {file_mb} MiB"
    phases = {
        "tar | tar, MB/s": 2 * file_mb * 1.048576 / tar_s,
        "share of its speed": tar_s / (stopped_s - began_s),
    }
    return [
        Figure(
            "volumes",
            rate,
            "MB/s",
            "higher",
            f"{what}, from the command until the job is stopped",
            phases=phases,
        ),
        Figure(
            "volumes downtime",
            started_s - stopped_s,
            "s",
            "lower",
            f"10 MB changed in pages of 4 KB, in {what}",
        ),
        Figure(
            "volumes memory",
            max(growth.most.values()),
            "MB",
            "lower",
            "the largest growth of an agent",
            phases=growth.most,
        ),
    ]
