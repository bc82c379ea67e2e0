"""Rounds that follow docs/manual/operations.md."""

import re

from tests.chaos import alerts, membership, network, operations
from tests.chaos.clients import SLOW_REQUEST_S
from tests.chaos.cluster import Cluster, postgres_programs
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure, at_once, expect, pause
from tests.chaos.reader import Command, Reader, blocks_in, read_page, section
from tests.chaos.timeline import JOBS

#: where these machines differ from those of the production guide.
_DIFFERENCES = {
    # the share of these machines is a folder of their host
    '"/mnt/backups/encamp"': '"/mnt/backups/encamp"\nlocal = true',
    "/mnt/backups/encamp": "/mnt/share/backups",
    "visits": "orders",
    "uninstall": "uninstall -keep-program",
}


def blocks_of(cluster: Cluster, heading: str, *, swap_m3_with: str = "m3") -> list[list[Command]]:
    """The code blocks between a heading and the next one."""
    differences = _DIFFERENCES | {
        "apt-get update && apt-get dist-upgrade": f"systemctl restart {cluster.engine.service}",
        "/usr/lib/postgresql/15/bin": str(postgres_programs()),
    }
    text = section(read_page("operations.md", differences), heading)
    names = {"m3": swap_m3_with, swap_m3_with: "m3"}
    return blocks_in(re.sub(r"\bm\d\b", lambda match: names.get(match[0], match[0]), text))


def patch_all(cluster: Cluster) -> None:
    reader = Reader(cluster)
    for machine in cluster.machines:
        interrupts = ("worker", *cluster.bound_to(machine))
        with cluster.operation("patch", machine, interrupts=interrupts), cluster.out_of_dns(machine):
            pause(SLOW_REQUEST_S)
            reader.follow(*blocks_of(cluster, "Move the volumes first", swap_m3_with=machine.name))
    with cluster.operation("rebalance", interrupts=("worker",)):
        reader.follow(*blocks_of(cluster, "After the last machine"))
    expect("an instance of the shop on each machine", lambda: cluster.hosts_of("shop") == cluster.machines)


def off_and_on(cluster: Cluster) -> None:
    switch_off, *afterwards = blocks_of(cluster, "Switch the cluster off and on")
    explains = cluster.alerts_of_losing(*cluster.machines)
    with cluster.fault("off-and-on", interrupts=JOBS, explains=explains):
        Reader(cluster).follow(switch_off)
        at_once(Machine.boot, cluster.machines)
        Reader(cluster).follow(*afterwards)
    expect("an instance of the shop on each machine", lambda: cluster.hosts_of("shop") == cluster.machines)


def change_address(cluster: Cluster) -> None:
    machine = cluster.machines[-1]
    drain, *afterwards = blocks_of(cluster, "Change an address")
    interrupts = ("worker", *cluster.bound_to(machine))
    with cluster.operation("change-address", machine, interrupts=interrupts), cluster.out_of_dns(machine):
        pause(SLOW_REQUEST_S)
        for address in (f"{network.SUBNETS['lan']}.99", machine.private_address):
            Reader(cluster).follow(drain)
            machine.set_private_address(address)
            Reader(cluster).follow(*afterwards)


def replace_machine(cluster: Cluster) -> None:
    """The machine of the database dies. Erased, it is its own replacement."""
    machine = cluster.machines[-1]
    _leave_only_the_database_on(cluster, machine)
    *removal, joining = blocks_of(cluster, "Replace a dead machine")
    reader = Reader(cluster)
    explains = cluster.alerts_of_losing(machine) + alerts.of_failed_work("db")
    with (
        cluster.out_of_dns(machine),
        cluster.fault("replace-machine", machine, interrupts=JOBS, explains=explains),
    ):
        # so that the backup has every acknowledged order
        cluster.encamp("job stop -yes db")
        expect("the end of PostgreSQL", lambda: not cluster.hosts_of("db"))
        cluster.encamp("volume backup -job db")
        machine.lose_power()
        cluster.insist("job run -detach db.nomad.hcl")
        reader.follow(*removal)
        machine.boot()
        machine.run(cluster.command, "uninstall", "-yes", "-purge", "-keep-program", "-force")
        machine.run("install", "-D", "--target-directory=/etc/encamp", "local.hcl")
        reader.follow(joining)


def _leave_only_the_database_on(cluster: Cluster, machine: Machine) -> None:
    """The notes have no backup."""
    operations.keep_ledger_off(cluster, machine)
    with cluster.operation("move", interrupts=("db", "notes")):
        if cluster.host_of("notes") is machine:
            cluster.encamp("volume move notes-data")
        if cluster.host_of("db") is not machine:
            cluster.encamp(f"volume move pg {machine.name}")
    expect("all jobs to serve", cluster.is_whole)


def remove_machine(cluster: Cluster) -> None:
    machine = cluster.machines[-1]
    with cluster.out_of_dns(machine):
        with cluster.operation("remove", machine, interrupts=("worker", *cluster.bound_to(machine))):
            pause(SLOW_REQUEST_S)
            Reader(cluster).follow(*blocks_of(cluster, "Remove a machine"))
        membership.join(cluster, machine)


def remove_user(cluster: Cluster) -> None:
    def run_as(user: str, line: str) -> str:
        return cluster.machines[0].run("env", f"XDG_CONFIG_HOME=/tmp/{user}", cluster.command, *line.split())

    invitation = cluster.encamp("cluster invite alice -management").split()[-1]
    run_as("alice", f"context import {invitation}")
    invitation = run_as("alice", "cluster invite ci -management").split()[-1]
    run_as("ci", f"context import {invitation}")
    run_as("ci", "job status")
    Reader(cluster).follow(*blocks_of(cluster, "Remove a user"))
    for user in ("alice", "ci"):
        try:
            run_as(user, "job status")
        except Failure:
            continue
        raise Failure(f"{user} can still use the cluster")


def rehearse(cluster: Cluster) -> None:
    operations.backup(cluster)
    cluster.machines[0].run("cp", "/etc/encamp/cluster.key", ".")
    with cluster.spare_machine() as spare, cluster.operation("rehearse"):
        Reader(cluster, spare).follow(*blocks_of(cluster, "Rehearse a recovery"))
