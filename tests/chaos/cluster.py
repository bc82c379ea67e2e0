"""The cluster of docs/manual/production.md with the files of stack/, and what its operator can do and see."""

import json
import re
import shlex
import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partialmethod
from pathlib import Path
from typing import Any

import psutil

from tests.chaos import alerts, network, outside
from tests.chaos.checks import RECOVERY_S
from tests.chaos.clients import SHOP, Clients
from tests.chaos.engine import DEFAULT_ENGINE, MachineEngine
from tests.chaos.installation import Installation
from tests.chaos.machine import FIREWALLS, Machine
from tests.chaos.programs import Failure, at_once, retry, run, wait_until
from tests.chaos.sandbox import WORK, Cgroup
from tests.chaos.timeline import JOBS, Explained, Step, Timeline
from tests.chaos.visitors import Visitors
from tests.support import s3
from tests.support.images import busybox_tar

#: a part of the command line of each service's main process.
TASKS = {
    "shop": "local/shop.py",
    "db": "postgres -D /pg/data",
    "notes": "httpd -f",
    "ledger": "httpd -p 808",
    "worker": "local/worker.sh",
    "media": "local/media.py",
}
#: the same for the two services of the ledger, and their ports.
FRONT, STORE = "httpd -p 8081", "httpd -p 8082"
LEDGER_PORTS = (8081, 8082)
#: the same for the processes that have data.
_WITH_DATA = {"db": TASKS["db"], "notes": TASKS["notes"], "ledger": STORE}
#: by its command: what runs on each machine, and must never reach the ledger.
STRANGERS = {
    ("/bin/sleep", "1001d"): "a group of another namespace",
    ("sleep", "1002d"): "a container of the engine",
}
#: the jobs whose requests pass through the ingress nodes and the mesh.
ROUTED = ("shop", "db", "notes", "ledger", "media")
#: the volumes of the database.
VOLUMES = ("wal", "pg")
#: how many allocations each service has at rest.
COUNTS = {"shop": 3, "db": 1, "notes": 2, "ledger": 4, "worker": 1, "media": 2}

_HERE = Path(__file__).parent


def postgres_programs() -> Path:
    return max(Path("/usr/lib/postgresql").glob("*/bin"))


def _open_firewall(machine: Machine, said: str) -> None:
    """Run the commands for its firewall that encamp has printed."""
    program = {"ufw": "ufw", "firewalld": "firewall-cmd"}.get(machine.firewall)
    if program:
        for advised in re.findall(rf"(?m)^ +(?:\w+: +)?({program} .*)", said):
            machine.shell(advised)


class Cluster:
    clients: Clients

    def __init__(
        self,
        installation: Installation,
        cgroup: Cgroup,
        cleanup: ExitStack,
        firewall: str = "",
        engine: MachineEngine = DEFAULT_ENGINE,
    ) -> None:
        self.installation = installation
        self.cgroup = cgroup
        self.engine = engine
        #: the network share, which is the operator's working directory, and has the backups.
        self.share = WORK / "share"
        shutil.copytree(_HERE / "stack", self.share)
        cleanup.callback(shutil.rmtree, self.share)
        self._firewall = firewall
        self.machines = [self._new_machine(Machine, number) for number in network.MACHINES]
        cleanup.callback(at_once, Machine.remove, self.machines)
        #: whose machine a fault or a drain strikes: a job, or "leader".
        self.target = "db"
        #: the operator types no command on these machines.
        self._struck: set[Machine] = set()
        #: the versions that the operator has deployed.
        self.versions = {"shop": 1, "notes": 1, "ledger": 1}
        #: by name: those of the machines that a round has removed again.
        self.journals: dict[str, str] = {}
        self.command = installation.command
        #: the machines no longer run `installation`, but this checkout's self-contained file.
        self.is_upgraded = False
        self._cleanup = cleanup

    def _new_machine(self, kind: type[Machine], number: int) -> Machine:
        return kind(number, WORK, self.cgroup, self.installation, self._firewall, engine=self.engine)

    def use_networkd(self) -> None:
        """Before the setup: the machine that gets the database runs systemd-networkd."""
        self.machines[1].install_networkd()

    def use_s3(self, program: Path) -> None:
        """Before the setup: keep the backups on an S3 server in the public network."""
        repository = self._cleanup.enter_context(s3.serving(program, self.share / "s3", network.OUTSIDE))
        target = self.share / "offsite.backup-target.hcl"
        target.write_text(
            target.read_text().replace("/mnt/share/backups", repository) + 'secrets = "backup/s3"\n'
        )

    # ---- the production guide ----

    def set_up(self) -> None:
        """Raises: Failure."""
        self._fill_share()
        at_once(self._prepare, self.machines)
        self._form()
        self._enable_private_network()
        self.encamp(
            f"ingress acme -email ops@example.com -accept-terms -directory {network.ACME_DIRECTORY}"
            " -directory-ca acme.pem"
        )
        self.encamp("notifier apply ops.notifier.hcl")
        self.encamp(f"var put backup/s3 {' '.join(s3.ASSIGNMENTS)}")
        self.apply_target()
        self.encamp("var put -job db -job shop shop/db password=secret")
        self.encamp("var put -job worker worker/queue key=secret")
        # not the first leader, so that rounds can strike either
        node = next(node["ID"] for node in self.read("node status") if node["Name"] == "m2")
        for volume in VOLUMES:
            text = f'name = "{volume}"\nnode_id = "{node}"\n' + (self.share / "volume.hcl").read_text()
            (self.share / f"{volume}.volume.hcl").write_text(text)
            self.encamp(f"volume create {volume}.volume.hcl")
        (self.share / "ledger.volume.hcl").write_text(f'name = "ledger"\nnode_id = "{node}"\n')
        self.encamp("volume create ledger.volume.hcl")
        files = [
            "shop.nomad.hcl",
            "db.nomad.hcl",
            "notes/compose.yaml",
            "worker.nomad.hcl",
            "report.nomad.hcl",
            "media.nomad.hcl",
            "stranger.nomad.hcl",
        ]
        at_once(self.encamp, [*(f"job run {file}" for file in files), self.run_ledger()])
        # otherwise the servers would take the first backup, and pause the database in a round that expects no pause
        self.encamp("volume backup -job db")
        # a new host name has a certificate from this authority until the ordered one arrives
        self.clients.tls.load_verify_locations(cadata=self.encamp("ingress ca"))
        with self.clients.watching():
            if not wait_until(self.is_whole, 120):
                errors = {request.job: request.error or "served" for request in self.timeline.requests}
                raise Failure(f"the jobs were deployed, but do not all serve their clients: {errors}")
        # the rounds meet a cluster that has been running for a while
        at_once(Machine.sync, self.machines)
        visitors = Visitors(self.clients, self.machines)
        visitors.open_first_pages()
        self._cleanup.enter_context(visitors)

    def _enable_private_network(self) -> None:
        if self._firewall:
            # it exits with 2 while the port is closed
            said = self.machines[0].shell(f"{self.command} cluster network enable || true")
            for machine in self.machines:
                _open_firewall(machine, said)
        self.insist("cluster network enable")
        self.encamp("namespace apply other")
        at_once(self._start_container, self.machines)

    @staticmethod
    def _start_container(machine: Machine) -> None:
        options = "--detach --restart=always --init --name=stranger"
        machine.run("docker", "run", *options.split(), "notes:glibc", "sleep", "1002d")

    def run_ledger(self) -> str:
        return f"job run -var VERSION={self.versions['ledger']} -f ledger/spread.yaml ledger/compose.yaml"

    def apply_target(self) -> None:
        """The share is a folder of the host, which versions since 0.7 take for a disk of the machine."""
        target = self.share / "offsite.backup-target.hcl"
        text = target.read_text()
        if "local = true" not in text and not re.search(r"v0\.[1-6]\.", self.encamp("version")):
            target.write_text(text + "local = true\n")
        self.encamp(f"backup-target apply {target.name}")

    def _fill_share(self) -> None:
        values = {
            "@OUTSIDE@": outside.URL,
            "@POSTGRES@": str(postgres_programs()),
            # no round expects the nightly backup
            "@HOUR@": str((time.gmtime().tm_hour - 1) % 24),
        }
        for file in self.share.glob("*.hcl"):
            for placeholder, value in values.items():
                file.write_text(file.read_text().replace(placeholder, value))
        shutil.copy(network.ACME_CERTIFICATE, self.share)
        (self.share / "backups").mkdir()
        for libc, compiler in (("glibc", "gcc"), ("musl", "musl-gcc")):
            image = self.share / f"{libc}.tar"
            image.write_bytes(busybox_tar())
            run(compiler, "-static", "-o", WORK / "lookup", _HERE / "image/lookup.c")
            run("tar", "-rf", image, "-C", WORK, "lookup", "-C", _HERE / "image", "cgi-bin")

    def _prepare(self, machine: Machine) -> None:
        machine.boot()
        machine.run("cp", "local.hcl", "/etc/encamp")
        machine.run("systemctl", "start", self.engine.unit)
        if machine.firewall:
            machine.run("sh", "-c", FIREWALLS[machine.firewall][1])
        for libc in ("glibc", "musl"):
            machine.run("docker", "import", f"{libc}.tar", f"notes:{libc}")

    @contextmanager
    def spare_machine(self, kind: type[Machine] = Machine, number: int = 4) -> Iterator[Machine]:
        """A further machine, which is prepared like the others, but is in no cluster."""
        machine = self._new_machine(kind, number)
        try:
            self._prepare(machine)
            yield machine
        finally:
            self.journals[machine.name] = machine.journal()
            machine.remove()

    def _form(self) -> None:
        first, *others = self.machines

        def encamp(line: str) -> str:
            return first.run(self.command, *line.split(), timeout_s=300)

        self.enrol(first, f"cluster init -advertise {first.private_address}")
        join_token = encamp("cluster token -role server -ingress -uses 2").split()[-1]
        at_once(lambda machine: self.enrol(machine, f"cluster join {join_token}"), others)
        roots = network.ACME_ROOT.read_text() + encamp("cluster ca")
        token = json.loads(encamp("acl token create -type management -json"))["SecretID"]
        self.clients = Clients(self.machines, roots, token, self._cleanup)

    def enrol(self, machine: Machine, line: str) -> None:
        """The operator opens the firewall only with the commands that encamp prints."""
        if machine.firewall:
            said = machine.run(
                "sh", "-c", '"$@" 2>&1 || true', "sh", self.command, *line.split(), timeout_s=300
            )
            _open_firewall(machine, said)
        machine.run(self.command, *line.split(), timeout_s=300)

    # ---- commands ----

    @property
    def timeline(self) -> Timeline:
        return self.clients.timeline

    def encamp(self, line: str) -> str:
        """Type a command on a server. Raises: Failure."""
        self.timeline.remark(f"$ encamp {line}")
        return self._type(line)

    def insist(self, line: str) -> str:
        """Repeat a command that undoes a step, until another step no longer prevents it. Raises: Failure."""
        self.timeline.remark(f"$ encamp {line}")
        return retry(lambda: self._type(line), 240)

    def read(self, line: str) -> Any:
        """The JSON of a command. It may choose what a step does, but never decides a verdict. Raises: Failure."""
        return json.loads(retry(lambda: self._type(f"{line} -json"), 120))

    def _type(self, line: str) -> str:
        machine = min(self.machines, key=lambda machine: machine in self._struck)
        return machine.run(self.command, *shlex.split(line), timeout_s=420)

    # ---- what is true ----

    def processes_of(self, job: str) -> set[psutil.Process]:
        return {process for machine in self.machines for process in machine.processes(TASKS[job])}

    def values_in(self, job: str, variable: str, machine: Machine | None = None) -> set[str]:
        """The values that an environment variable has in the job's processes, on one machine or on all."""
        processes = machine.processes(TASKS[job]) if machine else self.processes_of(job)
        values = set()
        for process in processes:
            with suppress(psutil.Error, OSError, KeyError):
                values.add(process.environ()[variable])
        return values

    def hosts_of(self, job: str) -> list[Machine]:
        return self.running(TASKS[job])

    def running(self, pattern: str) -> list[Machine]:
        """The machines that have a process with this text in its command line."""
        return [machine for machine in self.machines if machine.processes(pattern)]

    def host_of(self, job: str) -> Machine:
        """For a job with data, the machine that has it. Waits while it has no process. Raises: Failure."""

        def find() -> Machine:
            hosts = self.running(_WITH_DATA.get(job, TASKS[job]))
            if not hosts:
                raise Failure(f"{job} runs on no machine")
            return hosts[0]

        return retry(find, 240)

    def strangers(self) -> dict[str, int]:
        """The pids of those that run, by a description."""
        pids = {}
        for machine in self.machines:
            for process in machine.processes("sleep 100"):
                with suppress(psutil.Error, KeyError):
                    pids[f"{STRANGERS[tuple(process.cmdline())]} on {machine.name}"] = process.pid
        return pids

    def victim(self) -> Machine:
        """Waits while a fault has taken the target away, or changed its address. Raises: Failure."""
        if self.target != "leader":
            return self.host_of(self.target)

        def find_leader() -> Machine:
            # not `read`, whose own retry would turn a crash into a failure that is repeated
            for peer in json.loads(self._type("operator raft list-peers -json")):
                for machine in self.machines:
                    if peer["Leader"] and f"{machine.private_address}:" in peer["Address"]:
                        return machine
            raise Failure("no machine is the leader at its usual address")

        return retry(find_leader, 240)

    def bound_to(self, machine: Machine) -> tuple[str, ...]:
        """The jobs that cannot run without this machine's data. One without a process may be anywhere."""
        return tuple(job for job, pattern in _WITH_DATA.items() if self.running(pattern) in ([machine], []))

    def jobs_on(self, machine: Machine) -> tuple[str, ...]:
        """A service without a process may be anywhere, and so may the next report."""
        services = []
        for job in TASKS:
            hosts = self.hosts_of(job)
            if machine in hosts or not hosts:
                services.append(job)
        return (*services, "report")

    def alerts_of_losing(self, *machines: Machine) -> tuple[Explained, ...]:
        """Ask before the fault, while their tasks still run."""
        explained = alerts.of_silent(*(machine.name for machine in machines))
        for machine in machines:
            explained += alerts.of_jobs(*self.jobs_on(machine))
        if len(machines) > 1:
            explained += alerts.QUORUM
        return explained

    def instances(self) -> dict[str, int]:
        """How many allocations of each service have a process; for the shop, how many respond if that is too few."""
        running = {job: len(self.values_in(job, "NOMAD_ALLOC_ID")) for job in TASKS}
        responding = self.clients.shop_instances()
        if responding < COUNTS["shop"]:
            running["shop"] = responding
        return running

    def is_whole(self) -> bool:
        """Whether every job serves, with the right number of instances."""
        return all(map(self.clients.is_served, JOBS)) and self.instances() == COUNTS

    # ---- steps ----

    @contextmanager
    def operation(self, name: str, *machines: Machine, **exceptions: Any) -> Iterator[None]:
        """Record a step in the timeline. `machines`: those that it strikes. `exceptions`: the fields of `Step`."""
        step = Step(name, self.timeline.now_s(), **exceptions)
        self.timeline.steps.append(step)
        if machines:
            self.timeline.remark(f"{name} strikes {', '.join(machine.name for machine in machines)}")
        self._struck.update(machines)
        try:
            yield
        finally:
            self._struck.difference_update(machines)
            step.end_s = self.timeline.now_s()

    fault = partialmethod(operation, is_fault=True)

    @contextmanager
    def out_of_dns(self, machine: Machine) -> Iterator[None]:
        """Clients use the other ingress nodes, until this one responds again or should do so."""
        self.clients.ingresses.remove(machine)
        try:
            yield
        finally:
            with suppress(Failure):
                retry(lambda: self.clients.fetch(f"{SHOP}/", machine), RECOVERY_S)
            self.clients.ingresses.append(machine)
