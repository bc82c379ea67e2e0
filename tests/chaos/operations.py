"""Planned work, as an operator would type it. Each operation leaves the cluster ready for any other."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from tests.chaos import audits
from tests.chaos.checks import RESTART_S
from tests.chaos.cluster import SHOP_COUNT, TASKS, VOLUMES, Cluster
from tests.chaos.machine import NO_PUBLIC_FORWARDING, Machine
from tests.chaos.programs import Failure, pause, wait_until


def quiet(_: Cluster) -> None:
    pause(60)


# ---- the replicated application ----


def _run_shop(cluster: Cluster, options: str = "") -> str:
    return f"job run -var version={cluster.versions['shop']} {options} shop.nomad.hcl"


@contextmanager
def _changing_shop(cluster: Cluster, name: str, alerts: tuple[str, ...] = ()) -> Iterator[None]:
    """Ends with the plain job file, whatever has become of the change."""
    with cluster.operation(name, alerts=alerts):
        try:
            yield
        finally:
            cluster.insist(_run_shop(cluster))


def _wait_for_canary(cluster: Cluster) -> None:
    def is_healthy() -> bool:
        pause(2)
        return cluster.read("job deployments -latest shop")["TaskGroups"]["web"]["HealthyAllocs"] > 0

    if not wait_until(is_healthy, 180):
        raise Failure("the canary did not become healthy within 3 minutes")


def _wait_for_instances(cluster: Cluster, count: int) -> None:
    def is_reached() -> bool:
        running = sum(len(machine.processes(TASKS["shop"])) for machine in cluster.machines)
        return running == cluster.clients.shop_instances() == count

    if not wait_until(is_reached, 180):
        raise Failure(f"the shop does not have {count} instances after 3 minutes")


def deploy(cluster: Cluster) -> None:
    with _changing_shop(cluster, "deploy"):
        cluster.versions["shop"] += 1
        cluster.encamp(_run_shop(cluster))


def canary(cluster: Cluster) -> None:
    with _changing_shop(cluster, "canary"):
        cluster.versions["shop"] += 1
        cluster.encamp(_run_shop(cluster, "-detach -var canary=1"))
        _wait_for_canary(cluster)
        cluster.encamp("job promote shop")


def failing_version(cluster: Cluster) -> None:
    """The new version hangs before it listens."""
    with _changing_shop(cluster, "failing-version", alerts=("shop",)):
        with suppress(Failure):
            cluster.encamp(_run_shop(cluster, "-var start_s=9999 -var deadline_s=40"))
            cluster.timeline.report(
                2, "false-success", "shop", "`job run` of a version that never starts exited with 0"
            )


def scale(cluster: Cluster) -> None:
    with _changing_shop(cluster, "scale"):
        for count in (SHOP_COUNT + 1, SHOP_COUNT - 1):
            # it is refused until the deployment of the previous count has ended
            cluster.insist(f"job scale shop {count}")
            _wait_for_instances(cluster, count)


def restart(cluster: Cluster) -> None:
    with cluster.operation("restart"):
        cluster.encamp("job restart shop")


def edit_route(cluster: Cluster) -> None:
    with _changing_shop(cluster, "edit-route"):
        cluster.encamp(_run_shop(cluster, """-var 'aliases=["www.example.com"]'"""))


def rename_route(cluster: Cluster) -> None:
    """A canary has a new host name, to which the old one redirects. It is never promoted."""
    renamed = """-var host=store.example.com -var 'aliases=["shop.example.com"]'"""
    with _changing_shop(cluster, "rename-route"):
        cluster.encamp(_run_shop(cluster, f"-detach -var canary=1 {renamed}"))
        _wait_for_canary(cluster)


# ---- nodes ----


@contextmanager
def draining(cluster: Cluster, machine: Machine) -> Iterator[None]:
    """Jobs with volumes stay. The worker has one instance, so it stops when it moves."""
    with cluster.operation("drain", interrupts=("worker",)):
        try:
            cluster.encamp(f"node drain -enable -no-deadline -detach -yes {machine.name}")
            yield
        finally:
            cluster.insist(f"node drain -disable -yes {machine.name}")


def drain(cluster: Cluster) -> None:
    machine = cluster.victim()
    with draining(cluster, machine):
        if not wait_until(lambda: machine not in cluster.hosts_of("shop"), 240):
            raise Failure(f"the shop has not left {machine.name} within 4 minutes")


def evacuate(cluster: Cluster) -> None:
    """A drain that also moves the volumes."""
    machine = cluster.victim()
    with cluster.operation("evacuate", interrupts=("worker", *cluster.bound_to(machine))):
        try:
            cluster.encamp(f"node drain -enable -move-volumes -yes {machine.name}")
        finally:
            cluster.insist(f"node drain -disable -yes {machine.name}")


def rebalance(cluster: Cluster) -> None:
    """A drain first gives it something to repair."""
    drain(cluster)
    pause(10)
    wait_until(cluster.is_whole, 120)
    pause(10)
    with cluster.operation("rebalance", interrupts=("worker",)):
        cluster.encamp("operator rebalance -repair -even -yes")


def reboot(cluster: Cluster) -> None:
    machine = cluster.victim()
    interrupts = ("worker", *cluster.bound_to(machine))
    with cluster.operation("reboot", machine, interrupts=interrupts), cluster.out_of_dns(machine):
        try:
            machine.shut_down()
        finally:
            machine.boot()


@contextmanager
def _competing(cluster: Cluster) -> Iterator[None]:
    """Another job takes all room on the database's node, and waits for more."""
    machine = cluster.host_of("db")
    with cluster.operation("compete", alerts=("greedy",)):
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
    with cluster.operation("move", interrupts=("db",)):
        cluster.encamp("volume move pg")
    _wait_for_orders(cluster)


def backup(cluster: Cluster) -> None:
    acknowledged = set(cluster.clients.orders)
    for volume in VOLUMES:
        with cluster.operation("backup", interrupts=("db",)):
            cluster.encamp(f"volume backup {volume}")
        if not _wait_for_orders(cluster):
            return
    audits.backup(cluster, acknowledged)


def crowded_backup(cluster: Cluster) -> None:
    with _competing(cluster):
        backup(cluster)


@contextmanager
def _database_stopped(cluster: Cluster, name: str) -> Iterator[None]:
    with cluster.operation(name, interrupts=("db",)):
        try:
            cluster.encamp("job stop -yes db")
            if not wait_until(lambda: not cluster.hosts_of("db"), 120):
                raise Failure("PostgreSQL still runs 2 minutes after `job stop`")
            yield
        finally:
            cluster.insist("job run -detach db.nomad.hcl")
    _wait_for_orders(cluster)


def restore(cluster: Cluster) -> None:
    """Back up the stopped database, let it work, and go back to that backup."""
    with _database_stopped(cluster, "cold-backup"):
        acknowledged = set(cluster.clients.orders)
        for volume in VOLUMES:
            cluster.encamp(f"volume backup {volume}")
    audits.backup(cluster, acknowledged)
    with _database_stopped(cluster, "restore"):
        cluster.clients.undone_orders |= cluster.clients.orders - acknowledged
        cluster.clients.orders &= acknowledged
        for volume in VOLUMES:
            cluster.insist(f"volume restore {volume}")


# ---- the Compose project ----


def _run_notes(cluster: Cluster, name: str, options: str = "") -> None:
    with cluster.operation(name, interrupts=("notes",)):
        cluster.insist(f"job run -var VERSION={cluster.versions['notes']} {options} notes/compose.yaml")


def edit_compose(cluster: Cluster) -> None:
    cluster.versions["notes"] += 1
    _run_notes(cluster, "edit-compose")


def musl_image(cluster: Cluster) -> None:
    """The project changes to an image that resolves names as Alpine's do."""
    _run_notes(cluster, "musl-image", "-var LIBC=musl")
    pause(RESTART_S + 15)
    edit_compose(cluster)


def private_port(cluster: Cluster) -> None:
    """The project publishes a port for the private network, behind a firewall that only denies by default."""
    _run_notes(cluster, "private-port", "-f notes/port.yaml")
    machine = cluster.host_of("notes")
    machine.run("iptables", "-D", *NO_PUBLIC_FORWARDING.split())
    audits.ports(cluster)
    machine.run("iptables", "-I", *NO_PUBLIC_FORWARDING.split())
    edit_compose(cluster)
