"""The agents that `beside` compares. They differ only in their program and in a few lines of configuration."""

import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import psutil

from contrib.cluster.local import end_relatives, relatives
from tests.meta.bench.http_api import NOMAD, NOMAD_KEEPS_LOCAL
from tests.meta.bench.memory import resident_mb
from tests.support.harness import wait_for
from tests.support.own_network import own_network

HTTP_PORT = 4646
#: the program of the tasks that keep running. Its processes do not count as the orchestrator's.
SLEEP = "/bin/sleep"

_SERVER = "server {\n  enabled = true\n  bootstrap_expect = 1\n  %s\n}\n"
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
    server_config: str = ""


ENCAMP = Product("encamp", Path(sys.executable).with_name("encamp"), 'http { access = "open" }\n')
OTHER = Product("Nomad", NOMAD, *NOMAD_KEEPS_LOCAL)
#: CSI, Connect, quotas and autoscaling have no settings: every agent has them.
CONFIGURED = Product(
    "encamp, configured",
    ENCAMP.program,
    """
acl { enabled = true }
audit { enabled = true }
telemetry { prometheus_metrics = true }
consul { serve = true }
tls {
  http      = true
  cert_file = "TOP/global-server-nomad.pem"
  key_file  = "TOP/global-server-nomad-key.pem"
}
vault {
  enabled = true
  address = "http://127.0.0.1:8200"
}
""",
    'host_volume "v" { path = "TOP/keys" }',
    'oidc_issuer = "https://127.0.0.1:4646"\nsnapshot { directory = "DIRECTORY/backups" }',
)


def make_keys(top: Path) -> None:
    """Create the keys and certificates of all agents under `top`."""
    for words in ("operator keygen keys", "tls ca create", "tls cert create -server"):
        subprocess.run([ENCAMP.program, *words.split()], cwd=top, capture_output=True, check=True)


class Running:
    """An agent with the role `dev`, `server`, `node` or `both`. A `node` joins the `server`."""

    def __init__(self, product: Product, role: str, directory: Path) -> None:
        self.product, self.directory = product, directory
        directory.mkdir(parents=True)
        config = f'data_dir = "{directory}/data"\n{product.config}'
        if product is not OTHER and role in _KEYS:
            config += f'key_file = "TOP/keys/{_KEYS[role]}"\n'
        if role in ("server", "both"):
            config += _SERVER % product.server_config
        if role == "node":
            config += _BESIDE_ITS_SERVER + _CLIENT % f'servers = ["127.0.0.1:4647"]\n{product.client_config}'
        elif role != "server":
            config += _CLIENT % product.client_config
        config = config.replace("TOP", str(directory.parent)).replace("DIRECTORY", str(directory))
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

    @contextmanager
    def network(self) -> Iterator[None]:
        """Move this thread into the agent's network namespace."""
        assert self.process.poll() is None, self.log()
        with open("/proc/thread-self/ns/net") as ours, open(f"/proc/{self.process.pid}/ns/net") as its:
            os.setns(its.fileno(), os.CLONE_NEWNET)
            try:
                yield
            finally:
                os.setns(ours.fileno(), os.CLONE_NEWNET)

    def run(
        self, command: str, cwd: Path | None = None, limit_s: float = 60
    ) -> subprocess.CompletedProcess[str]:
        """Run one of the product's commands against this agent."""
        with self.network():
            return subprocess.run(
                [self.product.program, *command.split()],
                env=self._env, cwd=cwd or self.directory, capture_output=True, text=True, timeout=limit_s,
                check=False,
            )  # fmt: skip

    def until_ready(self) -> float:
        """Wait until `node status` shows a ready node. Returns the seconds since the start."""
        while " ready" not in self.run("node status").stdout:
            assert time.perf_counter() - self.started < 60, self.log()
            time.sleep(0.05)
        return time.perf_counter() - self.started

    def log(self) -> str:
        """The end of the agent's log."""
        return (self.directory / "log").read_text(errors="replace")[-4000:]

    def _of_each(self, measure) -> list:
        found = []
        for process in relatives(self.directory):
            with suppress(psutil.NoSuchProcess, OSError):
                if process.cmdline()[:1] != [SLEEP]:
                    found.append(measure(process))
        return found

    def memory_mb(self) -> float:
        """The resident memory of the agent and its helper processes."""
        return resident_mb(self._of_each(lambda process: process))

    def descriptors(self) -> int:
        return sum(self._of_each(psutil.Process.num_fds))

    def cpu_s(self) -> dict[int, float]:
        """The CPU time that each of them has used."""
        # the clock of clock_getcpuclockid(3): /proc counts in steps of 10 ms, which an idle agent takes seconds to use
        return dict(self._of_each(lambda process: (process.pid, time.clock_gettime(~process.pid << 3 | 2))))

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


class _VaultVersion(BaseHTTPRequestHandler):
    """All that a node asks of a Vault that no task uses. Without an answer, it would ask again every 3 s."""

    def do_GET(self) -> None:
        self.wfile.write(b'HTTP/1.0 200 OK\r\nContent-Length: 19\r\n\r\n{"version":"2.0.1"}')


@contextmanager
def running(product: Product, role: str, top: Path, server: Running | None = None) -> Iterator[Running]:
    """An agent in a new directory under `top`, and in a network namespace of its own or of its `server`."""
    with ExitStack() as stack:
        with server.network() if server else own_network():
            if product is CONFIGURED and server is None:
                vault = stack.enter_context(HTTPServer(("127.0.0.1", 8200), _VaultVersion))
                threading.Thread(target=vault.serve_forever, daemon=True).start()
                stack.callback(vault.shutdown)
            agent = Running(product, role, top / f"{len(list(top.iterdir())):03d}")
        stack.callback(agent.end)
        yield agent
