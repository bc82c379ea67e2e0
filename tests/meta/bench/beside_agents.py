"""The agents that `beside` compares. They differ only in their program and in a few lines of configuration."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import psutil

from contrib.cluster.local import end_relatives, relatives
from tests.meta.bench.http_api import NOMAD, NOMAD_KEEPS_LOCAL
from tests.support.harness import wait_for

HTTP_PORT = 4646
#: the program of the tasks that keep running. Its processes do not count as the orchestrator's.
SLEEP = "/bin/sleep"

_SERVER = "server {\n  enabled = true\n  bootstrap_expect = 1\n}\n"
_CLIENT = """
client {
  enabled           = true
  network_interface = "lo"
  cpu_total_compute = 100000
  memory_total_mb   = 100000
  %s
}
plugin "raw_exec" {
  config { enabled = true }
}
"""
#: encamp's agents talk over TCP only with keys.
_KEYS = {"server": "cluster.key", "node": "node.key"}
_BESIDE_ITS_SERVER = "ports {\n  http = 5646\n  rpc = 5647\n}\n"


@dataclass(frozen=True)
class Product:
    """An orchestrator, and what its configuration needs beyond the common part."""

    name: str
    program: Path
    config: str
    client_config: str = ""


ENCAMP = Product("encamp", Path(sys.executable).with_name("encamp"), 'http { access = "open" }\n')
OTHER = Product("Nomad", NOMAD, *NOMAD_KEEPS_LOCAL)


def _keys(top: Path) -> Path:
    if not (top / "keys").exists():
        subprocess.run([ENCAMP.program, "operator", "keygen", top / "keys"], capture_output=True, check=True)
    return top / "keys"


class Running:
    """An agent with the role `dev`, `server`, `node` or `both`. A `node` joins the `server`."""

    def __init__(self, product: Product, role: str, directory: Path) -> None:
        self.product, self.directory = product, directory
        directory.mkdir(parents=True)
        config = f'data_dir = "{directory}/data"\n{product.config}'
        if product is ENCAMP and role in _KEYS:
            config += f'key_file = "{_keys(directory.parent) / _KEYS[role]}"\n'
        if role in ("server", "both"):
            config += _SERVER
        if role == "node":
            config += _BESIDE_ITS_SERVER + _CLIENT % f'servers = ["127.0.0.1:4647"]\n{product.client_config}'
        elif role != "server":
            config += _CLIENT % product.client_config
        (directory / "agent.hcl").write_text(config)
        self._env = {
            "PATH": os.environ["PATH"],
            "HOME": str(directory),
            "CHECKPOINT_DISABLE": "1",
            # no engine: the figures must not depend on one, and Nomad removes containers that it does not know
            "DOCKER_HOST": f"unix://{directory}/no-engine",
            "ENCAMP_ADDR": f"ipc://{directory}/data/agent.sock",
        }
        words = [product.program, "agent", "-config", "agent.hcl", *(["-dev"] if role == "dev" else [])]
        self.started = time.perf_counter()
        with (directory / "log").open("wb") as log:
            self.process = subprocess.Popen(words, env=self._env, cwd=directory, stdout=log, stderr=log)

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run one of the product's commands against this agent."""
        assert self.process.poll() is None, self.log()
        return subprocess.run(
            [self.product.program, *words],
            env=self._env, cwd=self.directory, capture_output=True, text=True, timeout=120, check=False,
        )  # fmt: skip

    def until_ready(self) -> float:
        """Wait until `node status` shows a ready node. Returns the seconds since the start."""
        while " ready" not in self.run("node", "status").stdout:
            assert time.perf_counter() - self.started < 120, self.log()
            time.sleep(0.05)
        return time.perf_counter() - self.started

    def log(self) -> str:
        """The end of the agent's log."""
        return (self.directory / "log").read_text(errors="replace")[-4000:]

    def _of_each(self, measure) -> list:
        found = []
        for process in relatives(self.directory):
            with suppress(psutil.NoSuchProcess):
                if process.cmdline()[:1] != [SLEEP]:
                    found.append(measure(process))
        return found

    def memory_mb(self) -> float:
        """The resident memory of the agent and its helper processes, with each mapped file counted once.

        PSS would give a part of those files to the benchmark itself, and to the other agent.
        """
        anonymous, files = 0, Counter()
        for maps in self._of_each(psutil.Process.memory_maps):
            anonymous += sum(each.anonymous for each in maps)
            files |= Counter({each.path: each.rss - each.anonymous for each in maps})
        return (anonymous + files.total()) / 2**20

    def cpu_s(self) -> float:
        """The CPU time that they have used."""
        return sum(self._of_each(lambda process: sum(process.cpu_times()[:2])))

    def end(self) -> None:
        """End the agent, its helpers and its tasks, and remove their mounts."""
        self.process.terminate()
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(20)
        self.process.kill()
        self.process.wait()
        wait_for("the end of the agent's processes", self._end_rest)

    def _end_rest(self) -> bool:
        end_relatives(self.directory)
        return not relatives(self.directory)


@contextmanager
def running(product: Product, role: str, top: Path) -> Iterator[Running]:
    """An agent in a new directory under `top`."""
    agent = Running(product, role, top / f"{len(list(top.iterdir())):02d}")
    try:
        yield agent
    finally:
        agent.end()
