"""Rounds that follow docs/manual/operations.md: they type its commands, and expect the output that it shows."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from functools import partial
from textwrap import dedent

from tests import ROOT
from tests.chaos import membership, network, operations
from tests.chaos.clients import SLOW_REQUEST_S
from tests.chaos.cluster import Cluster, postgres_programs
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure, at_once, expect, pause, retry
from tests.chaos.timeline import JOBS

#: where these machines differ from those of the production guide.
_DIFFERENCES = {
    "apt-get update && apt-get dist-upgrade": "systemctl restart docker",
    "/mnt/backups/encamp": "/mnt/share/backups",
    "visits": "orders",
    "uninstall": "uninstall -keep-program",
}
#: the commands that the page says to repeat.
_REPEATED = (
    "encamp cluster status",
    "encamp node status",
    "encamp job status",
    "encamp exec",
    "encamp operator rebalance",
)
_NOT_YET = "too few healthy instances"
_JOIN_TOKEN = "encamp-token-..."
_ID_OR_TIME = re.compile(r"\b[0-9a-f]{8}(-[0-9a-f-]{27})?\b|\d{4}-\d\d-\d\dT\S+")


@dataclass
class Command:
    machine: str
    line: str
    output: list[str] = field(default_factory=list)


def blocks_of(heading: str, *, swap_m3_with: str = "m3") -> list[list[Command]]:
    """The code blocks between a heading and the next one."""
    page = (ROOT / "docs/manual/operations.md").read_text()
    [text] = (part for part in re.split(r"(?m)^#+ ", page) if part.startswith(f"{heading}\n"))
    for written, actual in _DIFFERENCES.items():
        text = text.replace(written, actual)
    text = text.replace("/usr/lib/postgresql/15/bin", str(postgres_programs()))
    names = {"m3": swap_m3_with, swap_m3_with: "m3"}
    text = re.sub(r"\bm\d\b", lambda match: names.get(match[0], match[0]), text)
    return [_commands(dedent(block)) for block in re.findall(r"(?s)```console\n(.*?) *```", text)]


def _commands(block: str) -> list[Command]:
    commands = []
    for line in block.splitlines():
        if prompt := re.fullmatch(r"(m\d)# (.*)", line):
            commands.append(Command(*prompt.groups()))
        else:
            commands[-1].output.append(line.removesuffix("..."))
    return commands


def _comparable(text: str) -> str:
    return " ".join(_ID_OR_TIME.sub("*", text).split())


class Reader:
    """Somebody who follows the page."""

    def __init__(self, cluster: Cluster, *spares: Machine) -> None:
        self._cluster = cluster
        self._machines = {machine.name: machine for machine in (*cluster.machines, *spares)}
        self._join_token = ""

    def follow(self, *blocks: list[Command]) -> None:
        switched_off = []
        for command in (command for block in blocks for command in block):
            machine = self._machines[command.machine]
            self._cluster.timeline.remark(f"{machine.name}# {command.line}")
            if command.line == "poweroff":
                switched_off.append(machine)
            elif command.line == "reboot":
                machine.shut_down()
                machine.boot()
            elif command.line.startswith(_REPEATED):
                retry(partial(self._type, machine, command), 240)
            else:
                self._type(machine, command)
        at_once(Machine.shut_down, switched_off)

    def _type(self, machine: Machine, command: Command) -> None:
        line = command.line.replace(_JOIN_TOKEN, self._join_token)
        line = re.sub("^encamp", str(self._cluster.command), line)
        output = machine.run("sh", "-c", f"{line} 2>&1", timeout_s=600)
        if _NOT_YET in output:
            raise Failure(f"`{command.line}` has left allocations out:\n{output}")
        for expected in command.output:
            if _comparable(expected) not in _comparable(output):
                raise Failure(f"`{command.line}` did not print {expected!r}, but:\n{output}")
        if token := re.search(r"encamp-token-\S+", output):
            self._join_token = token[0]


def patch_all(cluster: Cluster) -> None:
    reader = Reader(cluster)
    for machine in cluster.machines:
        interrupts = ("worker", *cluster.bound_to(machine))
        with cluster.operation("patch", machine, interrupts=interrupts), cluster.out_of_dns(machine):
            pause(SLOW_REQUEST_S)
            reader.follow(*blocks_of("Patch all machines", swap_m3_with=machine.name))
    with cluster.operation("rebalance", interrupts=("worker",)):
        reader.follow(*blocks_of("After the last machine"))
    expect("an instance of the shop on each machine", lambda: cluster.hosts_of("shop") == cluster.machines)


def off_and_on(cluster: Cluster) -> None:
    switch_off, *afterwards = blocks_of("Switch the cluster off and on")
    with cluster.fault("off-and-on", interrupts=JOBS):
        Reader(cluster).follow(switch_off)
        at_once(Machine.boot, cluster.machines)
        Reader(cluster).follow(*afterwards)
    expect("an instance of the shop on each machine", lambda: cluster.hosts_of("shop") == cluster.machines)


def change_address(cluster: Cluster) -> None:
    machine = cluster.machines[-1]
    drain, *afterwards = blocks_of("Change an address")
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
    *removal, joining = blocks_of("Replace a dead machine")
    reader = Reader(cluster)
    with cluster.out_of_dns(machine), cluster.fault("replace-machine", machine, interrupts=JOBS):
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
            Reader(cluster).follow(*blocks_of("Remove a machine"))
        membership.join(cluster, machine)


def remove_user(cluster: Cluster) -> None:
    def run_as(user: str, line: str) -> str:
        return cluster.machines[0].run("env", f"XDG_CONFIG_HOME=/tmp/{user}", cluster.command, *line.split())

    invitation = cluster.encamp("cluster invite alice -management").split()[-1]
    run_as("alice", f"context import {invitation}")
    invitation = run_as("alice", "cluster invite ci -management").split()[-1]
    run_as("ci", f"context import {invitation}")
    run_as("ci", "job status")
    Reader(cluster).follow(*blocks_of("Remove a user"))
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
        Reader(cluster, spare).follow(*blocks_of("Rehearse a recovery"))
