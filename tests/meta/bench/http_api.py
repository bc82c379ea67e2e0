"""http: the same requests to encamp and, as root, to the Nomad that `make test-interop` has installed."""

import asyncio
import json
import os
import re
import resource
import statistics
import subprocess
import tempfile
import time
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path

import psutil

from tests.meta.bench.report import Figure
from tests.support.harness import Agent, wait_for
from tests.support.own_network import own_network

JOBS, CLIENTS, WAITING = 10_000, 16, 10_000
_CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "encamp")
CACHE = Path(os.environ.get("ENCAMP_TEST_CACHE") or _CACHE)
NOMAD = CACHE / "interop/bin/nomad"
BOTH = """
server {
  enabled          = true
  bootstrap_expect = 1
}
plugin "raw_exec" {
  config { enabled = true }
}
"""
OF_ENCAMP = 'client { enabled = true }\nhttp { access = "open" }'
#: by default, Nomad asks for updates, for Consul, and for the metadata of clouds. The second part is for `client`.
NOMAD_KEEPS_LOCAL = (
    """
bind_addr            = "127.0.0.1"
disable_update_check = true
advertise {
  http = "127.0.0.1"
  rpc  = "127.0.0.1"
  serf = "127.0.0.1"
}
consul {
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}
""",
    'options = { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault" }',
)
OF_NOMAD = '{}client {{\n  enabled = true\n  network_interface = "lo"\n  {}\n}}\n'.format(*NOMAD_KEEPS_LOCAL)


def run(scale: float) -> list[Figure]:
    """Measure."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    has_nomad = NOMAD.exists() and os.geteuid() == 0
    with (
        own_network() if has_nomad else nullcontext(),
        tempfile.TemporaryDirectory(prefix="encamp-bench-") as top,
    ):
        with encamp(Path(top, "encamp")) as (port, process):
            figures = [*asyncio.run(requests(port, scale)), asyncio.run(at_rest(port, process, scale))]
        if has_nomad:
            with nomad(Path(top, "nomad")) as port:
                for ours, theirs in zip(figures, asyncio.run(requests(port, scale)), strict=False):
                    ours.phases["Nomad"] = theirs.value
    return figures


@contextmanager
def encamp(directory):
    directory.mkdir()
    agent = Agent(directory, BOTH + OF_ENCAMP, dev=False)
    try:
        agent.start()
        yield (
            int(re.findall(r"HTTP API listening on http://[\d.]+:(\d+)", agent.log.read_text())[-1]),
            agent.process,
        )
    finally:
        agent.clean_up()


@contextmanager
def nomad(directory):
    directory.mkdir()
    (directory / "agent.hcl").write_text(f'data_dir = "{directory}/data"\n{BOTH}{OF_NOMAD}')
    log = directory / "log"
    command = [NOMAD, "agent", "-config", directory / "agent.hcl"]
    env = {"CHECKPOINT_DISABLE": "1", "PATH": os.environ["PATH"]}
    with (
        log.open("wb") as output,
        subprocess.Popen(command, env=env, stdout=output, stderr=output) as process,
    ):
        try:
            wait_for("Nomad", lambda: "node registration complete" in log.read_text(), 120, log.read_text)
            yield 4646
        finally:
            process.kill()
            for each in psutil.disk_partitions(all=True):
                if each.mountpoint.startswith(f"{directory}/"):
                    subprocess.run(["umount", "--lazy", each.mountpoint], check=False)


class Client:
    """One connection. It costs little, because it shares the cores with the agent."""

    async def connect(self, port):
        self.reader, self.writer = await asyncio.open_connection("127.0.0.1", port)
        return self

    def send(self, method, path, body=b""):
        self.writer.write(
            f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n".encode()
            + body
        )

    async def answer(self):
        head = await self.reader.readuntil(b"\r\n\r\n")
        if length := re.search(rb"(?i)content-length: (\d+)", head):
            body = await self.reader.readexactly(int(length[1]))
        else:
            body, size = b"", 1
            while size:
                size = int(await self.reader.readline(), 16)
                body += (await self.reader.readexactly(size + 2))[:-2]
        assert head.startswith(b"HTTP/1.1 200"), head + body
        self.head = head
        return body

    async def ask(self, method, path, body=b""):
        self.send(method, path, body)
        return await self.answer()

    async def median_ms(self, path, times):
        taken = []
        for _ in range(times):
            start = time.perf_counter()
            await self.ask("GET", path)
            taken.append((time.perf_counter() - start) * 1000)
        return statistics.median(taken)


def job(id_, count=0):
    task = {
        "Name": "t",
        "Driver": "raw_exec",
        "Config": {"command": "/bin/true"},
        "Resources": {"CPU": 20, "MemoryMB": 32},
    }
    group = {"Name": "g", "Count": count, "Tasks": [task]}
    return json.dumps({"Job": {"ID": id_, "Name": id_, "Type": "batch", "TaskGroups": [group]}}).encode()


async def requests(port: int, scale: float) -> list[Figure]:
    """Read an allocation, register jobs, list them."""
    client = await Client().connect(port)
    await client.ask("PUT", "/v1/jobs", job("once", 1))
    found = []
    while not any(each["ClientStatus"] == "complete" for each in found):
        await asyncio.sleep(0.1)
        found = json.loads(await client.ask("GET", "/v1/job/once/allocations"))
    read_ms = await client.median_ms(f"/v1/allocation/{found[0]['ID']}", 500)
    bodies = [job(f"job-{number:05d}") for number in range(max(CLIENTS, round(JOBS * scale)))]
    queue, start = iter(bodies), time.perf_counter()

    async def register() -> None:
        own = await Client().connect(port)
        for body in queue:
            await own.ask("PUT", "/v1/jobs", body)

    await asyncio.gather(*(register() for _ in range(CLIENTS)))
    rate = len(bodies) / (time.perf_counter() - start)
    client = await Client().connect(port)
    while json.loads(await client.ask("GET", "/v1/evaluations?status=pending&per_page=1")):
        await asyncio.sleep(0.5)
    list_ms = await client.median_ms("/v1/jobs?per_page=1000", 30)
    return [
        Figure(
            "http.register",
            rate,
            "jobs/s",
            "higher",
            f"{len(bodies):,} jobs with count 0 from {CLIENTS} clients, to disk",
        ),
        Figure("http.list", list_ms, "ms", "lower", "a page of 1,000 of those jobs"),
        Figure("http.read", read_ms, "ms", "lower", "one allocation with its job"),
    ]


async def at_rest(port: int, process: subprocess.Popen, scale: float) -> Figure:
    """The CPU of all processes of the agent, while blocking queries wait; then all are answered."""
    first = await Client().connect(port)
    await first.ask("GET", "/v1/job/once")
    index = re.search(rb"(?i)x-nomad-index: (\d+)", first.head)[1].decode()
    clients = []
    for _ in range(round(WAITING * scale)):
        clients.append(await Client().connect(port))
        clients[-1].send("GET", f"/v1/job/once?index={index}")

    def used_s() -> float:
        total, agent = 0.0, psutil.Process(process.pid)
        for each in (agent, *agent.children(recursive=True)):
            with suppress(psutil.NoSuchProcess):
                # with their ended children: idle workers exit during the measurement
                total += sum(each.cpu_times()[:4])
        return total

    await asyncio.sleep(10 * scale)
    before, seconds = used_s(), 20 * scale
    await asyncio.sleep(seconds)
    share = (used_s() - before) / seconds * 100
    start = time.perf_counter()
    await (await Client().connect(port)).ask("DELETE", "/v1/job/once")
    for client in clients:
        assert b'"Stop":true' in await client.answer()
        client.writer.close()
    phases = {"from a change until all are answered (s)": time.perf_counter() - start}
    return Figure(
        "http.waiting", share, "% of a core", "lower", f"{len(clients):,} blocking queries", phases=phases
    )
