"""The products that are compared. Each machine is a server and runs containers, with default settings."""

import http.client
import json
import shutil
import ssl
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from string import Template
from typing import NamedTuple

import docker

from plugins.docker_driver.engine import THREADS
from tests.chaos.programs import Refusal, at_once, retry
from tests.chaos.registry import REGISTRY
from tests.chaos.sandbox import WORK
from tests.meta.bench.http_api import CACHE

FILES = Path(__file__).with_name("files")
SHARE = WORK / "share"
PEERS = CACHE / "everyday"
#: a `port` of a job file publishes both, and each takes the engine some time.
_PROTOCOLS = ("tcp", "udp")
#: the servers are those that the benchmark has just set up.
_ANY_CERTIFICATE = ssl._create_unverified_context()


class Service(NamedTuple):
    version: int
    count: int
    #: the interval of its health check.
    check_s: int = 1
    #: the only machine that may run it.
    machine: str = ""


class Checks(NamedTuple):
    name: str
    compose_key: str
    #: for Swarm, 0 stands for its default.
    interval: str


EVERY_SECOND = Checks("checks every second", "interval: 1s", "1s")
BY_DEFAULT = Checks("default checks", "", "0s")


def fill_in(name, /, **values):
    (SHARE / name).write_text(Template((FILES / name).read_text()).safe_substitute(values))


class _Product:
    workloads = ("start", "update", "failures")

    def __init__(self, machines, spare_machine):
        self.machines = machines
        self.developer = spare_machine

    def command(self, line, machine=None):
        return (machine or self.machines[0]).run(self.program, *line.split(), timeout_s=420)

    def follower(self):
        leader = self._leader()
        return next(machine for machine in reversed(self.machines) if machine.private_address not in leader)

    def wait_until_whole(self):
        def check():
            if not self._is_whole():
                raise Refusal("the cluster does not have three voters and three ready nodes")

        retry(check, 420)


class _WithJobFiles(_Product):
    """encamp and Nomad get the same file and the same commands."""

    def deploy(self, service):
        fill_in("web.nomad.hcl", **service._replace(machine=service.machine or ".")._asdict())
        self.command("job run web.nomad.hcl")

    def remove(self):
        self.command("job stop -purge -detach -yes web")

    def _peers(self):
        return self.command("operator raft list-peers").splitlines()[1:]

    def _leader(self):
        return next(line for line in self._peers() if " leader " in line)

    def _is_whole(self):
        voters = [line for line in self._peers() if " true" in line]
        ready = [node for node in json.loads(self.command("node status -json")) if node["Status"] == "ready"]
        return len(voters) == len(ready) == len(self.machines)


class Encamp(_WithJobFiles):
    program = Path(sys.executable).with_name("encamp")
    workloads = (
        *_Product.workloads,
        "compose",
        "change",
        "upload",
        "reach",
        "private_network",
        "database",
        "log_lines",
        "rehearsal",
    )
    project_commands = (("encamp", "deploy compose.yaml"),)

    def __init__(self, machines, spare_machine):
        super().__init__(machines, partial(self._invited, spare_machine))

    @contextmanager
    def _invited(self, spare_machine):
        with spare_machine() as machine:
            invitation = self.command(f"cluster invite {uuid.uuid4()} -management").split()[-1]
            self.command(f"context import {invitation}", machine)
            yield machine

    def ship(self, laptop, checks):
        fill_in("app.yaml", interval=checks.compose_key)
        shutil.move(SHARE / "app.yaml", SHARE / "app/compose.yaml")
        self.command("deploy app", laptop)

    def response_s(self, machine):
        with closing(
            http.client.HTTPSConnection(machine.private_address, 4646, context=_ANY_CERTIFICATE)
        ) as server:
            server.connect()
            began_s = time.monotonic()
            server.request("GET", "/v1/status/leader")
            server.getresponse().read()
            return time.monotonic() - began_s

    def set_up(self):
        first, *others = self.machines
        self.command(f"cluster init -advertise {first.private_address}")
        token = self.command("cluster token -role server -uses 2").split()[-1]
        at_once(lambda machine: self.command(f"cluster join {token}", machine), others)
        self.wait_until_whole()

    def remove_project(self):
        self.command("job stop -purge -yes shop")


class Nomad(_WithJobFiles):
    program = PEERS / "bin/nomad"

    def set_up(self):
        fill_in("nomad.service", program=self.program)
        servers = json.dumps([machine.private_address for machine in self.machines])
        for machine in self.machines:
            fill_in("nomad.hcl", address=machine.private_address, servers=servers)
            machine.run("cp", "nomad.hcl", "/etc")
            machine.run("cp", "nomad.service", "/etc/systemd/system")
            machine.run("systemctl", "enable", "--now", "nomad")
        self.wait_until_whole()


class Swarm(_Product):
    program = "docker"
    workloads = (*_Product.workloads, "change")

    def set_up(self):
        first, *others = self.machines
        self.command(f"swarm init --advertise-addr {first.private_address}")
        token = self.command("swarm join-token --quiet manager")
        for machine in others:
            self.command(f"swarm join --token {token} {first.private_address}", machine)
        self.wait_until_whole()
        self._has_service = False

    def deploy(self, service):
        variable = f"VERSION={service.version}"
        if self._has_service:
            self.command(f"service update --quiet --no-resolve-image --env-add {variable} web")
            return
        options = (
            f"--quiet --no-resolve-image --name web --replicas {service.count} --env {variable} "
            "--limit-memory 32M --update-parallelism 2 --update-delay 1s "
            f"--health-interval {service.check_s}s --health-timeout 5s"
        ).split()
        options += ["--health-cmd", "wget -qO /dev/null 127.0.0.1:8080"]
        options += [f"--publish=mode=host,target=8080,protocol={protocol}" for protocol in _PROTOCOLS]
        if service.machine:
            options += ["--constraint", f"node.hostname=={service.machine}"]
        self.machines[0].run("docker", "service", "create", *options, "web:1", timeout_s=420)
        self._has_service = True

    def ship(self, laptop, checks):
        """Both replicas are on one machine, as those of a Compose project are."""
        image = f"{REGISTRY}/app"
        self.command(f"build --quiet --tag {image} app", laptop)
        self.command(f"push --quiet {image}", laptop)
        interval = f"--health-interval={checks.interval}"
        if self._has_service:
            self.command(f"service update --quiet --image {image} {interval} app")
            return
        options = (
            "--quiet --name app --replicas 2 --constraint node.hostname==m2 --publish=mode=host,target=8080"
        )
        check = (
            "--health-cmd",
            "wget -qO /dev/null 127.0.0.1:8080",
            interval,
            "--health-timeout=5s",
        )
        self.machines[0].run("docker", "service", "create", *options.split(), *check, image, timeout_s=420)
        self._has_service = True

    def remove(self):
        self.command("service rm web")
        self._has_service = False

    def _nodes(self):
        return json.loads(self.command("node inspect " + " ".join(each.name for each in self.machines)))

    def _leader(self):
        managers = (node["ManagerStatus"] for node in self._nodes())
        return next(manager["Addr"] for manager in managers if manager.get("Leader"))

    def _is_whole(self):
        return all(
            node["Status"]["State"] == "ready" and node["ManagerStatus"]["Reachability"] == "reachable"
            for node in self._nodes()
        )


class Docker(_Product):
    """One engine without an orchestrator: its API, with as many calls at a time as encamp makes, and Docker Compose."""

    program = PEERS / "bin/docker-compose"
    workloads = ("start", "compose")
    project_commands = (("Docker", "up --wait"),)

    def set_up(self):
        self._url = f"unix:///proc/{self.follower().processes()[0].pid}/root/run/docker.sock"

    def follower(self):
        return self.machines[0]

    def deploy(self, service):
        exposed = [(8080, protocol) for protocol in _PROTOCOLS]

        def start(port):
            published = {
                f"8080/{protocol}": (self.follower().private_address, port) for protocol in _PROTOCOLS
            }
            limits = engine.create_host_config(port_bindings=published, mem_limit="32m")
            variables = {"VERSION": service.version}
            engine.start(
                engine.create_container("web:1", environment=variables, ports=exposed, host_config=limits)
            )

        with closing(docker.APIClient(self._url)) as engine, ThreadPoolExecutor(THREADS) as pool:
            list(pool.map(start, range(20000, 20000 + service.count)))

    def remove(self):
        self.follower().run("sh", "-c", "docker rm --force $(docker ps --quiet)")

    def remove_project(self):
        self.command("down")


PRODUCTS = {"encamp": Encamp, "Docker": Docker, "Swarm": Swarm, "Nomad": Nomad}
