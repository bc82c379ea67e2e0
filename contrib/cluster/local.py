"""A cluster of real agents on this machine: each server and node a process, on a loopback address of its own.

Used by `make cluster`, for a person to play with, and by the tests that kill its members. Members may also run in
network namespaces of their own; then commands speak with them through their socket files.
"""

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import IO, Any

import psutil

ENCAMP = str(Path(sys.executable).parent / "encamp")

_SERVER = """
data_dir = "{place}/data"
region = "{region}"
name = "{name}"
bind_addr = "{address}"
key_file = "{keys}/cluster.key"
server {{
  enabled = true
  num_schedulers = 1
  bootstrap_expect = {expect}
  server_join {{
    retry_join = [{join}]{join_wan}
  }}
}}
"""

_NODE = """
data_dir = "{place}/data"
region = "{region}"
name = "{name}"
key_file = "{keys}/node.key"
client {{
  enabled = true
  servers = [{join}]
  network_interface = "{interface}"
  min_dynamic_port = {low}
  max_dynamic_port = {high}
}}
plugin "raw_exec" {{
  config {{
    enabled = true
  }}
}}
"""


def spawn(args: list[str], *, stdout: IO[bytes], **options: Any) -> subprocess.Popen[bytes]:
    """Start a process without input, whose output and errors go to a file."""
    return subprocess.Popen(
        args, stdin=subprocess.DEVNULL, stdout=stdout, stderr=subprocess.STDOUT, **options
    )


def execute(args: list[str], **options: Any) -> subprocess.CompletedProcess[str]:
    """Run a process to its end, and capture its output."""
    return subprocess.run(args, capture_output=True, text=True, check=False, **options)


def relatives(directory: Path) -> list[psutil.Process]:
    """Processes that belong to an agent's directory, and their children: supervisor, workers, tasks."""
    found: set[psutil.Process] = set()
    marker = str(directory)
    for process in psutil.process_iter(["pid", "cmdline"]):
        if process.pid == os.getpid():
            continue
        try:
            words = process.info["cmdline"] or []
            place = process.cwd()
        except psutil.NoSuchProcess, psutil.AccessDenied:
            continue
        if any(marker in word for word in words) or place.startswith(marker):
            found.add(process)
            # the directory of an isolated task has another name in its own file system
            with contextlib.suppress(psutil.NoSuchProcess):
                found.update(process.children(recursive=True))
    return list(found)


def end_relatives(directory: Path) -> None:
    """End what a configured agent leaves running when it stops: its tasks, and what they have mounted."""
    for process in relatives(directory):
        # an evaluation worker, say, ends with its agent: it may be gone between the look and the kill
        with contextlib.suppress(psutil.NoSuchProcess):
            process.kill()
    for mount in mounts(directory):
        subprocess.run(["umount", "-l", mount], check=False)


def delete_namespaces(data_dir: Path) -> None:
    """Delete the network namespaces of an agent's allocations, which outlive both the agent and its tasks."""
    for alloc in data_dir.glob("alloc/*"):
        for namespace in Path("/run/netns").glob(f"*-{alloc.name}"):
            subprocess.run(["ip", "netns", "delete", namespace.name], check=False)


def mounts(directory: Path) -> list[str]:
    """Mount points under a directory, innermost first."""
    lines = Path("/proc/self/mountinfo").read_text().splitlines()
    return sorted((line.split()[4] for line in lines if str(directory) in line), reverse=True)


class Member:
    """One agent: a server or a node."""

    def __init__(self, name: str, address: str, place: Path) -> None:
        self.name = name
        self.address = address
        self.place = place
        self.process: subprocess.Popen[bytes] | None = None
        #: words before its command that make it run on a network of its own.
        self.prefix: tuple[str, ...] = ()
        #: of its process, besides ours.
        self.environment: dict[str, str] = {}

    @property
    def is_running(self) -> bool:
        """True while its process lives, also when it is paused."""
        return self.process is not None and self.process.poll() is None

    def start(self) -> None:
        """Start it, or start it again with all that it had."""
        if self.is_running:
            return
        with (self.place / "agent.log").open("ab") as log:
            self.process = spawn(
                [*self.prefix, ENCAMP, "agent", "-config", str(self.place / "agent.hcl")],
                stdout=log,
                cwd=self.place,
                env={**os.environ, "XDG_RUNTIME_DIR": str(self.place), **self.environment},
            )

    def signal(self, number: int) -> None:
        """Send it a signal, e.g. SIGKILL, SIGSTOP, SIGCONT."""
        if self.process is not None and self.is_running:
            self.process.send_signal(number)

    def kill(self) -> None:
        """End it as a power failure would, and wait until it is gone."""
        self.signal(signal.SIGKILL)
        if self.process is not None:
            self.process.wait(30)

    def stop(self) -> None:
        """End it politely."""
        self.signal(signal.SIGCONT)
        self.signal(signal.SIGTERM)


class LocalCluster:
    """Servers at .1, .2, ... of a subnet, nodes at .101, .102, ...; everything lies in one directory."""

    def __init__(
        self,
        directory: Path,
        *,
        servers: int = 3,
        nodes: int = 2,
        subnet: str = "127.0.77",
        region: str = "global",
        beside: LocalCluster | None = None,
    ) -> None:
        """`beside`: the cluster of another region, with the same keys."""
        self.directory = directory
        self.region = region
        self.beside = beside
        self.keys = directory / "keys" if beside is None else beside.keys
        self.servers = {
            f"server{n}": Member(f"server{n}", f"{subnet}.{n}", directory / f"server{n}")
            for n in range(1, servers + 1)
        }
        self.nodes = {
            f"node{n}": Member(f"node{n}", f"{subnet}.{100 + n}", directory / f"node{n}")
            for n in range(1, nodes + 1)
        }
        self.members = {**self.servers, **self.nodes}
        self.expect = servers

    def write(self) -> None:
        """Make keys and configurations, unless they are there."""
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if not self.keys.exists():
            execute([ENCAMP, "operator", "keygen", str(self.keys)]).check_returncode()
        join = _quoted(self)
        # on loopback addresses, the tasks of all nodes share one set of ports
        first_port = 21000 if self.beside is None else 26000
        join_wan = f"\n    retry_join_wan = [{_quoted(self.beside)}]" if self.beside is not None else ""
        for number, member in enumerate(self.members.values()):
            member.place.mkdir(mode=0o700, exist_ok=True)
            template = _SERVER if member.name in self.servers else _NODE
            text = template.format(
                place=member.place,
                region=self.region,
                join_wan=join_wan,
                name=member.name,
                address=member.address,
                keys=self.keys,
                join=join,
                expect=self.expect,
                interface="eth0" if member.prefix else "lo",
                low=first_port + 500 * number,
                high=first_port + 500 * number + 499,
            )
            (member.place / "agent.hcl").write_text(text)

    def start(self) -> None:
        """Start all of them."""
        self.write()
        for member in self.members.values():
            member.start()

    def environment(self, server: str = "server1") -> dict[str, str]:
        """What commands need to speak with the cluster, by way of one server."""
        member = self.servers[server]
        if member.prefix:
            return {"ENCAMP_ADDR": f"ipc://{member.place / 'data' / 'agent.sock'}"}
        return {
            "ENCAMP_ADDR": f"tcp://{member.address}:4647",
            "ENCAMP_KEY_FILE": str(self.keys / "operator.key"),
        }

    def run(
        self,
        *arguments: str,
        server: str = "server1",
        timeout_s: float = 60,
        environment: dict[str, str] | None = None,
    ) -> subprocess.CompletedProcess[str]:
        """Run a command."""
        return execute(
            [ENCAMP, *arguments],
            env={**os.environ, **self.environment(server), **(environment or {})},
            timeout=timeout_s,
        )

    def read(self, *arguments: str, server: str = "server1") -> Any:
        """JSON output of a command; None while it fails."""
        done = self.run(*arguments, server=server)
        return json.loads(done.stdout) if done.returncode == 0 and done.stdout.strip() else None

    def ready_nodes(self) -> int:
        """How many nodes can run tasks, as the cluster sees it."""
        for server in self.servers:
            found = (
                self.read("node", "status", "-json", server=server)
                if self.servers[server].is_running
                else None
            )
            if found is not None:
                return sum(node["Status"] == "ready" for node in found)
        return 0

    def stop(self) -> None:
        """End all of them, and the tasks that the nodes leave running."""
        for member in reversed(self.members.values()):
            member.stop()
        for member in reversed(self.members.values()):
            if member.process is not None:
                try:
                    member.process.wait(20)
                except subprocess.TimeoutExpired:
                    member.kill()
        end_relatives(self.directory)
        for member in self.members.values():
            delete_namespaces(member.place / "data")


def _quoted(cluster: LocalCluster) -> str:
    """The RPC addresses of the servers, for a configuration file."""
    return ", ".join(f'"{server.address}:4647"' for server in cluster.servers.values())
