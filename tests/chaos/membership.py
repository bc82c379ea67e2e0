"""Rounds in which machines leave the cluster for good, and join it again as new ones."""

import re

from tests.chaos import audits, operations
from tests.chaos.cluster import TASKS, Cluster
from tests.chaos.machine import Machine
from tests.chaos.programs import expect, pause

#: commands whose output must not mention encamp after an uninstallation.
_INVENTORIES = (
    "systemctl list-units --state=active,failed --plain",
    "systemctl list-unit-files",
    "findmnt --list --output TARGET",
    "ip -brief link",
    "ip netns list",
    "ip route show table all",
    "find /run -path '/run/wireguard/*'",
    "nft list tables",
    "iptables-save",
    "docker ps --all --format '{{.Labels}}'",
)


def shrink_and_grow(cluster: Cluster) -> None:
    """Three servers become one, and then three again."""
    _, *others = cluster.machines
    with cluster.out_of_dns(others[0]), cluster.out_of_dns(others[1]):
        for machine in others:
            with cluster.operation("remove", machine, interrupts=("worker", *cluster.bound_to(machine))):
                cluster.encamp(f"cluster remove -yes {machine.name}")
                _uninstall(cluster, machine)
            expect("all jobs to serve", cluster.is_whole)
        audits.rows(cluster)
        _expect_servers(cluster, 1)
        for machine in others:
            join(cluster, machine)
    _expect_servers(cluster, 3)


def replace_dead(cluster: Cluster) -> None:
    """A machine without data dies, and is removed. Later it starts again, is erased, and joins."""
    taken = (cluster.host_of("db"), cluster.host_of("notes"))
    machine = next(machine for machine in reversed(cluster.machines) if machine not in taken)
    operations.keep_ledger_off(cluster, machine)
    with cluster.out_of_dns(machine):
        with cluster.fault(
            "power-loss",
            machine,
            interrupts=("worker", "report"),
            disturbs=("shop", "db", "ledger"),
            explains=cluster.alerts_of_losing(machine),
        ):
            machine.lose_power()
            pause(60)
            cluster.encamp(f"cluster remove -yes {machine.name}")
            machine.boot()
            pause(20)
            _expect_servers(cluster, 2)
            expect("the removed machine to stop serving routes", lambda: not machine.processes("caddy"))
            _uninstall(cluster, machine)
        join(cluster, machine)
    _expect_servers(cluster, 3)


def _expect_servers(cluster: Cluster, count: int) -> None:
    def are_listed() -> bool:
        voters = [peer for peer in cluster.read("operator raft list-peers") if peer["Voter"]]
        return len(voters) == len(cluster.read("node status")) == count

    expect(f"{count} voters and nodes", are_listed)


def _uninstall(cluster: Cluster, machine: Machine) -> None:
    machine.run(cluster.command, "uninstall", "-yes", "-purge", "-keep-program")
    left = [
        " ".join(process.cmdline())
        for pattern in (*TASKS.values(), "encamp", "caddy", "wireguard-go")
        for process in machine.processes(pattern)
    ]
    for inventory in _INVENTORIES:
        left += re.findall(r"(?im)^.*encamp.*$", machine.run("sh", "-c", inventory))
    for each in left:
        cluster.timeline.report(3, "left-behind", machine.name, each)


def join(cluster: Cluster, machine: Machine) -> None:
    with cluster.operation("join", machine):
        machine.run("install", "-D", "--target-directory=/etc/encamp", "local.hcl")
        token = cluster.encamp("cluster token -role server -ingress").split()[-1]
        machine.run(cluster.command, "cluster", "join", token, timeout_s=300)
