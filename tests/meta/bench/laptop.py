"""laptop: daily commands, routes and calls of the Python client from 80 ms away, on a small and a large cluster.

The agent has TLS and ACLs, and the laptop has an invitation. It needs root, runc and Docker.
"""

import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from unittest.mock import patch
from urllib.parse import urlsplit

from contrib.client import encamp_client
from tests.meta.bench.report import Figure
from tests.support import images
from tests.support.client_kit import ProtectedAgent, write_files
from tests.support.engine import new_engine
from tests.support.far import Far
from tests.support.harness import Agent, environment
from tests.support.jobs import service
from tests.system.docs.test_compose_page import start_agent

#: the large cluster has so many times the jobs, volumes, log lines, files and inputs.
GROWTH = 100
_SMALL = 10
_COMMANDS = (
    *(
        "node status",
        "status",
        "status shop",
        "alerts",
        "route list",
        "env list shop",
        "releases shop",
        "why shop",
    ),
    *("logs -tail 20 shop/web", "exec shop/web true", "once shop/web true", "cp shop/web:/etc/passwd .."),
    *("volume list", "var list", "cluster status", "job plan compose.yaml", "deploy"),
)
_ROUTES = ("/v1/jobs", "/v1/job/shop", "/v1/job/shop/allocations", "/v1/nodes", "/v1/encamp/cluster/status")
_PROJECT = """
name: shop
services:
  web:
    image: {image}
    restart: always
    init: true
    command: [sh, -c, "seq {lines}; exec sleep 1d"]
    volumes: [{mounts}]
volumes: {{{volumes}}}
"""
_BATCH = ("sh", "-c", "echo $0 >out/$0", "{}")


class Laptop:
    def __init__(self, cluster, far, folder):
        self.far, self.folder = far, folder
        self.cluster = cluster
        self.url = f"https://127.0.0.1:{far.port}"
        path = cluster.config_home / "encamp/contexts.json"
        stored = json.loads(path.read_text())
        stored["contexts"]["encamp"] |= {"address": self.url, "servers": [], "token": cluster.admin_token}
        path.write_text(json.dumps(stored))
        os.environ["XDG_CONFIG_HOME"] = str(cluster.config_home)

    def type(self, *words):
        command = [sys.executable, "-m", "daemon.cli.main", *words]
        done = subprocess.run(
            command, cwd=self.folder, env=environment(), capture_output=True, text=True, timeout=900
        )
        # 2 tells of a finding
        assert done.returncode in (0, 2) or (words[1] == "plan" and done.returncode == 1), (
            words,
            done.stderr,
        )

    def get(self, route):
        token = f"X-Nomad-Token: {self.cluster.admin_token}"
        subprocess.run(
            ["curl", "-qfsSk", "--noproxy", "*", "-o", os.devnull, "-H", token, self.url + route], check=True
        )

    def measure(self, work, repeats):
        """The median of its seconds, and the fewest round trips."""
        samples = []
        for _ in range(repeats):
            self.far.round_trips, began_s = 0, time.monotonic()
            work()
            samples.append((time.monotonic() - began_s, self.far.round_trips))
        return statistics.median(seconds for seconds, _ in samples), min(trips for _, trips in samples)


@contextmanager
def _laptop():
    """The engine and the agent change only a network of their own, which this process joins."""
    with ExitStack() as stack:
        top = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="encamp-bench-")))
        engine = stack.enter_context(new_engine(own_network=True))
        home = stack.enter_context(open("/proc/thread-self/ns/net"))
        os.setns(
            stack.enter_context(open(f"/proc/{engine._pid('dockerd')}/ns/net")).fileno(), os.CLONE_NEWNET
        )
        stack.callback(os.setns, home.fileno(), os.CLONE_NEWNET)
        stack.enter_context(patch.dict(os.environ, DOCKER_HOST=engine.endpoint))

        def make_agent(config, **options):
            agent = Agent(top / "agent", config + ProtectedAgent.CONFIG, **options)
            stack.callback(agent.clean_up)
            return agent

        cluster = ProtectedAgent(start_agent(engine, make_agent, top))
        url = urlsplit(cluster.url)
        (top / "shop").mkdir()
        yield Laptop(cluster, stack.enter_context(Far(url.hostname, url.port)), top / "shop")


def _fill(laptop, size):
    names = [f"v{number}" for number in range(max(1, size // _SMALL))]
    project = _PROJECT.format(
        image=images.BUSYBOX,
        lines=1000 * size,
        mounts=", ".join(f'"{name}:/{name}"' for name in names),
        volumes=", ".join(f"{name}: {{}}" for name in names),
    )
    files = {"compose.yaml": project, "inputs": "\n".join(map(str, range(size)))}
    write_files(files | {f"files/{number}": str(number) for number in range(size)}, laptop.folder)
    agent = laptop.cluster.agent
    write_files(
        {f"{number}.hcl": service(f"idle-{number}", count=0) for number in range(size)},
        agent.directory / "jobs",
    )
    agent.run("apply", "-yes", "jobs", limit_s=900)
    laptop.type("deploy")
    laptop.type(
        "batch",
        "run",
        "-name",
        "sums",
        "-each-line",
        "inputs",
        "-output",
        "out",
        "-cpu",
        "0.1",
        "--",
        *_BATCH,
    )


def _work(laptop, client, size):
    yield from ((f"encamp {line}", partial(laptop.type, *line.split())) for line in _COMMANDS)
    yield from ((f"GET {route}", partial(laptop.get, route)) for route in _ROUTES)
    yield "encamp batch results", partial(laptop.type, "batch", "results", "sums")
    yield "Client.status", partial(client.status, "sums")
    yield "Client.logs", partial(client.logs, "sums")
    yield "Client.wait, with its results", partial(client.wait, "sums", output=laptop.folder / "out")

    def submit():
        write_files({f"files/{number}": os.urandom(8).hex() for number in range(size)}, laptop.folder)
        client.batch(["true"], folder=laptop.folder / "files")

    yield "Client.batch, with new files", submit


def _measure(size, repeats):
    with _laptop() as laptop, encamp_client.Client() as client:
        _fill(laptop, size)
        return {name: laptop.measure(work, repeats) for name, work in _work(laptop, client, size)}


def run(scale):
    """The slowest come first."""
    if os.getuid() or not all(map(shutil.which, ("runc", "docker", "curl"))):
        print("laptop is skipped: it needs root, runc, Docker and curl")
        return []
    repeats, large_size = max(1, round(3 * scale)), max(_SMALL, round(_SMALL * GROWTH * scale))
    small, large = _measure(_SMALL, repeats), _measure(large_size, repeats)
    return [
        Figure(
            name=name,
            value=1000 * seconds,
            unit="ms",
            better="lower",
            includes=f"80 ms away, with {large_size} jobs, files and results",
            phases={
                "round trips": trips,
                f"with {_SMALL}: ms": 1000 * small[name][0],
                "its round trips": small[name][1],
            },
        )
        for name, (seconds, trips) in sorted(large.items(), key=lambda item: item[1], reverse=True)
    ]
