"""Planned work, as an operator would type it. Each operation leaves the cluster ready for any other."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime

import psutil

from tests.chaos import alerts, audits
from tests.chaos.checks import RESTART_S
from tests.chaos.clients import SLOW_REQUEST_S
from tests.chaos.cluster import COUNTS, STORE, TASKS, Cluster
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure, Refusal, expect, pause, retry, wait_until
from tests.chaos.timeline import Explained


def quiet(_: Cluster) -> None:
    pause(60)


def _wait_for_version(cluster: Cluster, job: str) -> None:
    version = str(cluster.versions[job])
    expect(f"only version {version} of {job} to run", lambda: cluster.values_in(job, "VERSION") == {version})


# ---- the replicated application ----


def run_shop(cluster: Cluster, options: str = "") -> str:
    return f"job run -var version={cluster.versions['shop']} {options} shop.nomad.hcl"


@contextmanager
def _changing_shop(cluster: Cluster, name: str, explains: tuple[Explained, ...] = ()) -> Iterator[None]:
    """Ends with the plain job file, whatever has become of the change."""
    with cluster.operation(name, changes=("shop",), explains=explains):
        try:
            yield
        finally:
            cluster.insist(run_shop(cluster))


def _wait_for_canary(cluster: Cluster) -> None:
    def is_healthy() -> bool:
        pause(2)
        return cluster.read("job deployments -latest shop")["TaskGroups"]["web"]["HealthyAllocs"] > 0

    expect("a healthy canary", is_healthy)


def _wait_for_instances(cluster: Cluster, count: int) -> None:
    def is_reached() -> bool:
        return len(cluster.processes_of("shop")) == cluster.clients.shop_instances() == count

    expect(f"{count} instances of the shop", is_reached)


def deploy(cluster: Cluster) -> None:
    with _changing_shop(cluster, "deploy"):
        cluster.versions["shop"] += 1
        cluster.encamp(run_shop(cluster))
        _wait_for_version(cluster, "shop")


def canary(cluster: Cluster) -> None:
    with _changing_shop(cluster, "canary"):
        cluster.versions["shop"] += 1
        cluster.encamp(run_shop(cluster, "-detach -var canary=1"))
        _wait_for_canary(cluster)
        cluster.encamp("job promote shop")
        _wait_for_version(cluster, "shop")


def failing_version(cluster: Cluster) -> None:
    """The new version hangs before it listens."""
    with _changing_shop(cluster, "failing-version", alerts.of_failed_work("shop")):
        try:
            cluster.encamp(run_shop(cluster, "-var start_s=9999 -var deadline_s=40"))
        except Refusal:
            was_started = "9999" in cluster.values_in("shop", "START_S")
            if not was_started:
                raise
        else:
            message = "`job run` of a version that never starts exited with 0"
            cluster.timeline.report(2, "false-success", "shop", message)


def scale(cluster: Cluster) -> None:
    with _changing_shop(cluster, "scale"):
        for count in (COUNTS["shop"] - 1, COUNTS["shop"] + 1):
            cluster.insist(f"job scale shop {count}")
            _wait_for_instances(cluster, count)


def restart(cluster: Cluster) -> None:
    before = cluster.processes_of("shop")
    with cluster.operation("restart", changes=("shop",)):
        cluster.encamp("job restart shop")
        expect("the end of the old processes", lambda: before.isdisjoint(cluster.processes_of("shop")))


def edit_route(cluster: Cluster) -> None:
    with _changing_shop(cluster, "edit-route"):
        cluster.encamp(run_shop(cluster, """-var 'aliases=["www.example.com"]'"""))
        retry(lambda: cluster.clients.fetch("https://www.example.com/", cluster.machines[0]), 300)


def rename_route(cluster: Cluster) -> None:
    """A canary has a new host name, to which the old one redirects. It is never promoted."""
    renamed = """-var host=store.example.com -var 'aliases=["shop.example.com"]'"""
    with _changing_shop(cluster, "rename-route"):
        cluster.encamp(run_shop(cluster, f"-detach -var canary=1 {renamed}"))
        _wait_for_canary(cluster)


def rename_group(cluster: Cluster) -> None:
    text = (cluster.share / "shop.nomad.hcl").read_text()
    (cluster.share / "renamed.nomad.hcl").write_text(text.replace('group "web"', 'group "site"'))
    with _changing_shop(cluster, "rename-group"):
        cluster.encamp(f"job run -var version={cluster.versions['shop']} renamed.nomad.hcl")
        expect("the end of the old group", lambda: cluster.values_in("shop", "NOMAD_GROUP_NAME") == {"site"})


def _oldest_instance(cluster: Cluster) -> psutil.Process:
    """Waits while a fault has ended all of them. Raises: Failure."""

    def find() -> psutil.Process:
        processes = cluster.processes_of("shop")
        # a process that has just started has no signal handlers yet
        if not processes or not cluster.clients.shop_instances():
            raise Failure("no instance of the shop responds")
        return min(processes, key=lambda process: process.create_time())

    return retry(find, 240)


def sick(cluster: Cluster) -> None:
    """The oldest instance fails its check. An operation that does not replace it must wait for its recovery."""
    process = _oldest_instance(cluster)
    with cluster.operation("sick", explains=alerts.of_jobs("shop")), suppress(psutil.NoSuchProcess):
        process.send_signal(signal.SIGUSR1)
        wait_until(lambda: not process.is_running(), 60)
        process.send_signal(signal.SIGUSR2)


# ---- nodes ----


@contextmanager
def draining(cluster: Cluster, machine: Machine) -> Iterator[None]:
    """Jobs with volumes stay. The worker has one instance, so it stops when it moves."""
    with cluster.operation("drain", interrupts=("worker",), changes=cluster.jobs_on(machine)):
        try:
            cluster.encamp(f"node drain -enable -no-deadline -detach -yes {machine.name}")
            yield
        finally:
            cluster.insist(f"node drain -disable -yes {machine.name}")


def _wait_until_gone(cluster: Cluster, machine: Machine, *jobs: str) -> None:
    def have_moved() -> bool:
        return all(hosts and machine not in hosts for hosts in map(cluster.hosts_of, jobs))

    expect(f"{' and '.join(jobs)} to run elsewhere than on {machine.name}", have_moved)


def drain(cluster: Cluster) -> None:
    machine = cluster.victim()
    with draining(cluster, machine):
        _wait_until_gone(cluster, machine, "shop")


def evacuate(cluster: Cluster) -> None:
    """A drain that also moves the volumes."""
    machine = cluster.victim()
    interrupts = ("worker", *cluster.bound_to(machine))
    with cluster.operation("evacuate", interrupts=interrupts, changes=cluster.jobs_on(machine)):
        try:
            cluster.encamp(f"node drain -enable -move-volumes -yes {machine.name}")
            _wait_until_gone(cluster, machine, *TASKS)
        finally:
            cluster.insist(f"node drain -disable -yes {machine.name}")


def rebalance(cluster: Cluster) -> None:
    """A drain first gives it something to repair."""
    drain(cluster)
    pause(10)
    wait_until(cluster.is_whole, 120)
    pause(10)
    with cluster.operation("rebalance", interrupts=("worker",), changes=("shop", "ledger", "media")):
        before = cluster.processes_of("shop")
        cluster.encamp("operator rebalance -repair -even -yes")
        if len(cluster.timeline.steps) == 2:  # beside other work, there may be nothing that can move
            expect("an instance of the shop to move", lambda: not before <= cluster.processes_of("shop"))


def reboot(cluster: Cluster) -> None:
    machine = cluster.victim()
    interrupts = ("worker", *cluster.bound_to(machine))
    with cluster.operation("reboot", machine, interrupts=interrupts), cluster.out_of_dns(machine):
        # a load balancer lets the open requests to an ingress node end
        pause(SLOW_REQUEST_S)
        try:
            machine.shut_down()
        finally:
            machine.boot()


@contextmanager
def _competing(cluster: Cluster) -> Iterator[None]:
    """Another job takes all room on the database's node, and waits for more."""
    machine = cluster.host_of("db")
    with cluster.operation("compete", explains=alerts.of_failed_work("greedy")):
        try:
            cluster.encamp(f"job run -detach -var node={machine.name} greedy.nomad.hcl")
            pause(5)
            yield
        finally:
            cluster.insist(f"job run -detach -var node={machine.name} -var count=0 greedy.nomad.hcl")


def compete(cluster: Cluster) -> None:
    with _competing(cluster):
        pause(90)


# ---- the database ----


def _wait_for_orders(cluster: Cluster) -> bool:
    """Whether the database takes new orders, at the latest a little after it must."""
    before = len(cluster.clients.orders)
    return wait_until(lambda: len(cluster.clients.orders) > before + 2, RESTART_S + 15)


def move(cluster: Cluster) -> None:
    source = cluster.host_of("db")
    with cluster.operation("move", interrupts=("db",)):
        cluster.encamp("volume move pg")
    _wait_until_gone(cluster, source, "db")
    _wait_for_orders(cluster)


def backup(cluster: Cluster) -> None:
    began = datetime.now(UTC)
    acknowledged = set(cluster.clients.orders)
    with cluster.operation("backup", interrupts=("db",)):
        cluster.encamp("volume backup -job db")
    _wait_for_orders(cluster)
    audits.backup(cluster, began, acknowledged)


def crowded_backup(cluster: Cluster) -> None:
    with _competing(cluster):
        backup(cluster)


@contextmanager
def _database_stopped(cluster: Cluster, name: str) -> Iterator[None]:
    with cluster.operation(name, interrupts=("db",)):
        try:
            cluster.encamp("job stop -yes db")
            expect("the end of PostgreSQL", lambda: not cluster.hosts_of("db"))
            yield
        finally:
            cluster.insist("job run -detach db.nomad.hcl")
    _wait_for_orders(cluster)


def restore(cluster: Cluster) -> None:
    """Back up the stopped database, let it work, and go back to that backup."""
    with _database_stopped(cluster, "cold-backup"):
        began = datetime.now(UTC)
        acknowledged = set(cluster.clients.orders)
        cluster.encamp("volume backup -job db")
    audits.backup(cluster, began, acknowledged)
    with _database_stopped(cluster, "restore"):
        cluster.clients.undone_orders |= cluster.clients.orders - acknowledged
        cluster.clients.orders &= acknowledged
        cluster.insist("volume restore -job db")


# ---- the Compose project ----


def _run_notes(cluster: Cluster, name: str, options: str = "") -> None:
    cluster.versions["notes"] += 1
    with cluster.operation(name, interrupts=("notes",)):
        cluster.insist(f"job run -var VERSION={cluster.versions['notes']} {options} notes/compose.yaml")
    _wait_for_version(cluster, "notes")


def edit_compose(cluster: Cluster) -> None:
    _run_notes(cluster, "edit-compose")


def musl_image(cluster: Cluster) -> None:
    """The project changes to an image that resolves names as Alpine's do."""
    _run_notes(cluster, "musl-image", "-var LIBC=musl")
    audits.lookups(cluster)
    pause(RESTART_S + 15)
    edit_compose(cluster)


def private_port(cluster: Cluster) -> None:
    """The project publishes a port for the private network, behind a firewall that only denies by default."""
    _run_notes(cluster, "private-port", "-f notes/port.yaml")
    audits.ports(cluster)
    edit_compose(cluster)


# ---- the spread project ----


def deploy_ledger(cluster: Cluster) -> None:
    """Only the replicas change."""
    cluster.versions["ledger"] += 1
    with cluster.operation("deploy-ledger", changes=("ledger",)):
        cluster.insist(cluster.run_ledger())
        _wait_for_version(cluster, "ledger")


def move_ledger(cluster: Cluster) -> None:
    """The store gets another machine and address, which the replicas must find."""
    source = cluster.host_of("ledger")
    with cluster.operation("move-ledger", interrupts=("ledger",)):
        cluster.encamp("volume move ledger")
    expect(f"the store to leave {source.name}", lambda: cluster.running(STORE) not in ([], [source]))


def keep_ledger_off(cluster: Cluster, machine: Machine) -> None:
    """Before that machine is lost for good, because the ledger has no backup."""
    if cluster.host_of("ledger") is machine:
        move_ledger(cluster)
        expect("all jobs to serve", cluster.is_whole)
