"""Moves of large and small files over 400 Mbit/s, and a first offline backup over 100 Mbit/s. Needs root."""

import filecmp
import os
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

import psutil

from contrib.cluster.local import LocalCluster
from daemon.api import catalog as api
from tests.meta.bench.report import Figure
from tests.support import s3
from tests.support.harness import wait_for
from tests.support.hosts import Hosts
from tests.support.machines import network
from tests.support.meanwhile import Meanwhile

_UNTIL_STOPPED = """
import os, random, signal, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print(time.time(), file=open("data/times", "a"), flush=True)
signal.sigwait([signal.SIGTERM])
print(time.time(), file=open("data/times", "a"), flush=True)
"""
#: when it is stopped, it writes a segment of a log, and one page of a large file, which must all be read again.
LOGGING_TASK = (
    _UNTIL_STOPPED
    + """
open("data/log", "wb").write(os.urandom(16 << 20))
os.pwrite(os.open("data/a", os.O_WRONLY), os.urandom(4096), 0)
"""
)
#: when it is stopped, it changes 10 MB in pages of 4 KB, which no earlier pass can have copied.
TASK = (
    _UNTIL_STOPPED
    + """
for name in "ab":
    fd = os.open(f"data/{name}", os.O_WRONLY)
    for _ in range(1280):
        os.pwrite(fd, os.urandom(4096), 4096 * random.randrange(os.fstat(fd).st_size // 4096))
"""
)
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
        return
    file_mb = max(8, int(1024 * scale))
    with two_nodes(400) as hosts:
        yield from large_files(hosts, file_mb)
    for count in (100_000, 1_000_000):
        with two_nodes(400) as hosts:
            yield from small_files(hosts, int(count * scale))
    with two_nodes(100) as hosts:
        yield from first_backup(hosts, file_mb)


@contextmanager
def two_nodes(mbit):
    """With the empty volume `data` on the first, and the files of the job."""
    with tempfile.TemporaryDirectory() as name:
        place = Path(name)
        cluster = LocalCluster(place, servers=1, nodes=2, subnet="10.77.0")
        with network(*(each.address for each in cluster.members.values())) as net:
            for each in cluster.members.values():
                each.prefix = net.at(each.address)
                net.narrow(each.address, 1000 * mbit)
            try:
                cluster.start()
                hosts = Hosts(cluster, net, {})
                wait_for("the nodes", hosts.is_whole, 60, hosts.told)
                submit(cluster, "volume create", f'name = "data"\nnode_id = "{hosts.nodes()["node1"].id}"')
                (place / "task.py").write_text(TASK)
                (place / "job.hcl").write_text(JOB % (sys.executable, place / "task.py"))
                yield hosts
            finally:
                cluster.stop()


def submit(cluster, command, text):
    (file := cluster.directory / "input.hcl").write_text(text)
    cluster.run(*command.split(), str(file), timeout_s=90).check_returncode()


def folder(hosts):
    return Path(hosts.call("server1", api.VOLUME_GET, api.IdQuery(id="data")).volume.host_path)


def write_large_files(hosts, file_mb):
    for name in "ab":
        with (folder(hosts) / name).open("wb") as file:
            file.writelines(os.urandom(1 << 20) for _ in range(file_mb))


def stop_and_start(hosts):
    """The times at which the task got its signal, and ran again."""
    times = folder(hosts) / "times"
    wait_for("the job", lambda: len(times.read_text().split()) == 3, 60, hosts.told)
    return map(float, times.read_text().split()[1:])


def rsync_seconds(source, destination, tree, into):
    """With rsync's own daemon, and so without encryption, until the copy is on the disk."""
    into.mkdir()
    (config := into.with_suffix(".conf")).write_text(
        f"reverse lookup = no\n[v]\npath = {into}\nread only = no\nuid = 0\ngid = 0\n"
    )
    url = f"rsync://{destination.address}/v"
    words = [*destination.prefix, "rsync", "--daemon", "--no-detach", f"--config={config}"]
    with subprocess.Popen(words, stdin=subprocess.DEVNULL) as daemon:
        try:
            wait_for(
                "rsync",
                lambda: not subprocess.run([*source.prefix, "rsync", url], capture_output=True).returncode,
            )
            began_s = time.monotonic()
            subprocess.run([*source.prefix, "rsync", "-aHXS", f"{tree}/", url], check=True)
            os.sync()
            return time.monotonic() - began_s
        finally:
            daemon.terminate()


def small_files(hosts, count):
    if not shutil.which("rsync"):
        print("volumes: small files are skipped, because rsync is not installed")
        return []
    cluster, old = hosts.cluster, folder(hosts)
    for number in range(count):
        directory = old / f"{number // 10_000}/{number // 100}"
        if number % 100 == 0:
            directory.mkdir(parents=True)
        (directory / str(number)).write_bytes(os.urandom(1024))
    os.sync()
    rsync_s = rsync_seconds(*cluster.nodes.values(), old, cluster.directory / "rsync")
    with Growth(cluster) as growth:
        began_s = time.monotonic()
        cluster.run("volume", "move", "data", "node2", timeout_s=3600).check_returncode()
        move_s = time.monotonic() - began_s
    subprocess.run(["diff", "-r", old, folder(hosts)], check=True)
    phases = {"move, s": move_s, "rsync, s": rsync_s, "growth of an agent, MB": max(growth.most.values())}
    what = "the whole move of files of 1 KiB, 100 in a directory"
    return [Figure(f"volumes {count} files", move_s / rsync_s, "x rsync", "lower", what, phases=phases)]


def first_backup(hosts, file_mb):
    if not shutil.which("restic") or not shutil.which("micromamba"):
        print("volumes: the backup is skipped, because it needs restic and micromamba")
        return []
    cluster, storage = hosts.cluster, hosts.cluster.nodes["node2"]
    program = s3.install(Path(os.environ.get("ENCAMP_TEST_CACHE", cluster.directory)))
    with s3.serving(program, cluster.directory / "s3", storage.address, storage.prefix) as repository:
        cluster.run("var", "put", "s3", *s3.ASSIGNMENTS).check_returncode()
        submit(
            cluster,
            "backup-target apply",
            f'name = "t"\nrepository = "{repository}"\nsecrets = "s3"\nlocal = true',
        )
        submit(
            cluster, "volume create -id data", 'name = "data"\nbackup {\ntarget = "t"\nstop_tasks = true\n}'
        )
        write_large_files(hosts, file_mb)
        (cluster.directory / "task.py").write_text(LOGGING_TASK)
        cluster.run("job", "run", str(cluster.directory / "job.hcl")).check_returncode()
        began_s = time.time()
        done = cluster.run("volume", "backup", "data", timeout_s=3600)
        assert not done.returncode, done.stderr
    stopped_s, started_s = stop_and_start(hosts)
    what = f"first backup of {2 * file_mb} MiB to S3, of which half must be read again, with 16 MiB added"
    phases = {"before the stop, s": stopped_s - began_s}
    return [Figure("volumes backup pause", started_s - stopped_s, "s", "lower", what, phases=phases)]


def large_files(hosts, file_mb):
    cluster, place = hosts.cluster, hosts.cluster.directory
    write_large_files(hosts, file_mb)
    tar_s = tar_seconds(*cluster.nodes.values(), old := folder(hosts), place / "tar")
    cluster.run("job", "run", str(place / "job.hcl")).check_returncode()
    os.sync()
    with Growth(cluster) as growth:
        began_s = time.time()
        cluster.run("volume", "move", "data", "node2", timeout_s=3600).check_returncode()
    stopped_s, started_s = stop_and_start(hosts)
    assert folder(hosts) != old and all(
        filecmp.cmp(old / name, folder(hosts) / name, shallow=False) for name in "ab"
    )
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
