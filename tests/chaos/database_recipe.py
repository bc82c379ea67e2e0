"""The round that follows docs/manual/postgres.md: one line, a lost machine, a dropped table, and a total loss."""

import re
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime

from tests.chaos import alerts, faults
from tests.chaos.cluster import Cluster
from tests.chaos.commits import CLERK, SERVER, connect
from tests.chaos.laptop import Laptop
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure, at_once, expect, pause, retry
from tests.chaos.reader import Command, Reader, blocks_in, read_page, section
from tests.chaos.registry import REGISTRY, trust_registry
from tests.chaos.standbys import JOB, Orders, with_orders
from tests.chaos.timeline import JOBS

_LINE = "    x-encamp: {postgres: {standby: 1}}\n"
_CLERK = f"""\
  clerk:
    image: {REGISTRY}/official/postgres:17
    restart: unless-stopped
    command: {CLERK}
    init: true
    deploy: {{replicas: 3}}
    x-encamp: {{stateless: true}}
"""
_DIFFERENCES = {
    "shop": JOB,
    "postgres:17": f"{REGISTRY}/official/postgres:17",
    "change-me": "secret",
    "volumes: {data: {}}": _CLERK + "volumes: {data: {}}",
    "cluster recover": "cluster recover -yes",
    "/mnt/backups/encamp": "/mnt/share/backups",
}
#: the archive may lag by a minute, and its upload takes a moment.
_ARCHIVED_S = 75


class Owner:
    """The reader of the page."""

    def __init__(self, orders: Orders) -> None:
        self.orders = orders
        self.differences = dict(_DIFFERENCES)

    def page(self) -> str:
        return read_page("postgres.md", self.differences)

    def follow(self, heading: str, machine: Machine) -> None:
        """The first block under a heading."""
        [commands, *_] = blocks_in(section(self.page(), heading))
        folder = [Command(machine.name, f"cd {JOB}")] if isinstance(machine, Laptop) else []
        Reader(self.orders.cluster, machine).follow(folder, commands)


def standby_recipe(cluster: Cluster) -> None:
    with with_orders(cluster) as orders:
        owner = Owner(orders)
        file = re.findall(r"(?s)```yaml\n(.*?)```", owner.page())[0]
        orders.laptop.write(f"{JOB}/compose.yaml", file.replace(_LINE, ""))
        orders.laptop.shell(f"cd {JOB} && encamp deploy")
        retry(orders.ledger.create_table, 60)
        with orders.ledger:
            orders.laptop.write(f"{JOB}/compose.yaml", file)
            owner.follow("A database that survives its machine", orders.laptop)
            _lose_primary(owner)
        orders.ledger.judge()
        _drop_and_restore(owner)
        _lose_everything(owner)


def _lose_primary(owner: Owner) -> None:
    orders = owner.orders
    primary, _ = orders.await_standby()
    with faults.losing(orders.cluster, "power-loss", primary):
        primary.lose_power()
        lost_s = time.monotonic()
        try:
            expect("a commit", lambda: orders.ledger.writing(lost_s))
            retry(lambda: owner.follow("When something fails", orders.laptop), 30)
        finally:
            primary.boot()
    orders.await_standby()
    orders.await_all_clerks()


def _drop_and_restore(owner: Owner) -> None:
    ledger = owner.orders.ledger
    expect("a restorable period", lambda: owner.orders.status()["RestorableFrom"])
    ledger.query("insert into ledger values ('the last one')")
    pause(1)
    second_before = f"{datetime.now():%H:%M:%S}"
    pause(1)
    ledger.query("drop table ledger")
    owner.differences["-to 14:02:30"] = f"-yes -to {second_before}"
    owner.follow("Restore any moment", owner.orders.laptop)
    retry(ledger.judge, 30)
    if not ledger.query("select name from ledger where name = 'the last one'"):
        raise Failure("the restore lacks the last commit before its moment")


def _lose_everything(owner: Owner) -> None:
    orders, cluster = owner.orders, owner.orders.cluster
    orders.await_standby()
    orders.ledger.query("insert into ledger values ('after the restore')")
    wanted = set(orders.ledger.query("select name from ledger"))
    cluster.machines[0].run("cp", "/etc/encamp/cluster.key", ".")
    pause(_ARCHIVED_S)
    with _without_machines(cluster), cluster.spare_machine() as spare:
        trust_registry(spare)
        owner.follow("If all machines are lost", spare)
        if missing := wanted - retry(lambda: _names_on(spare), 180):
            raise Failure(f"the recovered database lacks {len(missing)} rows, such as {min(missing)}")
    print(f"  all {len(wanted)} rows are there after the recovery")


def _names_on(machine: Machine) -> set[tuple]:
    """Raises: Failure."""
    servers = machine.processes(SERVER)
    if not servers:
        raise Failure(f"no database runs on {machine.name}")
    with connect(servers[-1].pid, by_name=False) as connection:
        if connection.execute("select pg_is_in_recovery()").fetchone() != (False,):
            raise Failure("the database takes no writes")
        return set(connection.execute("select name from ledger"))


@contextmanager
def _without_machines(cluster: Cluster) -> Iterator[None]:
    """They return for the next round, and find their target as they have left it."""
    target, saved = cluster.share / "backups", cluster.share / "backups.saved"
    explains = cluster.alerts_of_losing(*cluster.machines) + alerts.of_jobs(*JOBS)
    with cluster.fault("blackout", interrupts=JOBS, explains=explains):
        at_once(Machine.lose_power, cluster.machines)
        shutil.copytree(target, saved)
        try:
            yield
        finally:
            shutil.rmtree(target)
            saved.rename(target)
            at_once(Machine.boot, cluster.machines)
            expect("all jobs to serve", cluster.is_whole)
