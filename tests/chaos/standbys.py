"""The rounds `standby-...`: faults and planned work meet the database of stack/orders, while a ledger writes to it."""

import json
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from itertools import count
from typing import NamedTuple

import psutil

from tests.chaos import alerts, faults, network, operations
from tests.chaos.cluster import Cluster
from tests.chaos.commits import CLERK, Ledger
from tests.chaos.laptop import Laptop, invite
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure, expect, pause, retry, wait_until
from tests.chaos.registry import REGISTRY, registry_for
from tests.chaos.shipping import clean_up, import_image
from tests.chaos.timeline import JOBS, Explained
from tests.support.postgres_images import official_image

JOB = "orders"
_ALERTS = (
    *alerts.of_failed_work(JOB),
    Explained(f"job/default/{JOB}/*", alerts.JOB_LAG_S, JOB),
    *alerts.VOLUMES,
)
_GAP_MAX_S = 30
#: longer than any lease.
_FAULT_S = 35
_OVERLAP_S = 20
_PATRONI = "daemon.postgres.patroni_process"


class Orders:
    def __init__(self, cluster: Cluster, laptop: Laptop) -> None:
        self.cluster = cluster
        self.ledger = Ledger(cluster.machines)
        self.laptop = laptop
        self._releases = count()

    def deploy(self, files: str = "-f compose.yaml -f standby.yaml") -> None:
        values = f"-var REGISTRY={REGISTRY} -var RELEASE={next(self._releases)}"
        self.laptop.shell(f"cd {JOB} && encamp deploy -yes {values} {files} 2>&1")

    def status(self) -> dict:
        """It may choose what a step does, but decides no verdict about the data. Raises: Failure."""
        [database] = json.loads(self.laptop.shell(f"encamp db status -json {JOB} || test $? = 2"))
        return database

    def await_standby(self) -> tuple[Machine, Machine]:
        """The machines of the primary and the standby."""

        def find() -> tuple[Machine, Machine]:
            status = self.status()
            if not status["IsProtected"]:
                raise Failure(f"the standby has not returned: {status}")
            machines = {machine.name: machine for machine in self.cluster.machines}
            primary, standby = (machines[instance["NodeName"]] for instance in status["Instances"])
            return primary, standby

        return retry(find, 420)

    def await_all_clerks(self) -> None:
        since_s = time.monotonic()

        def have_written() -> bool:
            return self.ledger.writing(since_s) >= {machine.name for machine in self.cluster.running(CLERK)}

        expect("a commit of each clerk", have_written)


Fault = Callable[[Orders, Machine, Machine], AbstractContextManager[None]]


@contextmanager
def _power_loss(orders: Orders, machine: Machine, _: Machine) -> Iterator[None]:
    with faults.losing(orders.cluster, "power-loss", machine):
        machine.lose_power()
        try:
            yield
        finally:
            machine.boot()


@contextmanager
def _power_loss_of_leader(orders: Orders, primary: Machine, standby: Machine) -> Iterator[None]:
    peers = orders.cluster.read("operator raft list-peers")
    [peer] = (each for each in peers if f"{primary.private_address}:" in each["Address"])
    if not peer["Leader"]:
        orders.cluster.insist(f"operator raft transfer-leadership -peer-id {peer['ID']}")
        pause(5)
    with _power_loss(orders, primary, standby):
        yield


@contextmanager
def _cut(orders: Orders, machine: Machine, other: Machine, *matches: str) -> Iterator[None]:
    cluster = orders.cluster
    explains = cluster.alerts_of_losing(*cluster.machines) + alerts.of_jobs(*JOBS)
    explains += tuple(each for one in cluster.machines for each in alerts.of_node(one.name, "network"))
    with (
        cluster.fault("partition", machine, other, interrupts=JOBS, explains=explains),
        network.dropping(*matches),
    ):
        yield


def _partition(orders: Orders, machine: Machine, _: Machine) -> AbstractContextManager[None]:
    others = [each.name for each in orders.cluster.machines if each is not machine]
    pairs = [pair for name in others for pair in ((machine.name, name), (name, machine.name))]
    return _cut(orders, machine, machine, *(f'iifname "{a}-*" oifname "{b}-*"' for a, b in pairs))


def _deafness(orders: Orders, machine: Machine, _: Machine) -> AbstractContextManager[None]:
    others = [each.name for each in orders.cluster.machines if each is not machine]
    return _cut(
        orders, machine, machine, *(f'iifname "{name}-*" oifname "{machine.name}-*"' for name in others)
    )


def _muteness(orders: Orders, machine: Machine, _: Machine) -> AbstractContextManager[None]:
    others = [each.name for each in orders.cluster.machines if each is not machine]
    return _cut(
        orders, machine, machine, *(f'iifname "{machine.name}-*" oifname "{name}-*"' for name in others)
    )


def _split_pair(orders: Orders, one: Machine, other: Machine) -> AbstractContextManager[None]:
    pairs = ((one.name, other.name), (other.name, one.name))
    return _cut(orders, one, other, *(f'iifname "{a}-*" oifname "{b}-*"' for a, b in pairs))


@contextmanager
def _hanging(machine: Machine, pattern: str) -> Iterator[None]:
    [process, *_] = machine.processes(pattern)
    process.suspend()
    try:
        yield
    finally:
        with suppress(psutil.NoSuchProcess):
            process.resume()


def _hanging_patroni(orders: Orders, machine: Machine, _: Machine) -> AbstractContextManager[None]:
    return _hanging(machine, _PATRONI)


@contextmanager
def _frozen_agent(orders: Orders, machine: Machine, _: Machine) -> Iterator[None]:
    with faults.losing(orders.cluster, "suspend-agent", machine), _hanging(machine, "agent -config"):
        yield


@contextmanager
def _full_disk(orders: Orders, machine: Machine, _: Machine) -> Iterator[None]:
    with faults.losing(orders.cluster, "full-data-disk", machine, alerts.of_node(machine.name, "disk")):
        machine.data_disk.fill()
        try:
            # the next segment of the log needs room
            with suppress(Failure):
                orders.ledger.query("set synchronous_commit = local; select pg_switch_wal()")
            yield
        finally:
            machine.data_disk.free()


@contextmanager
def _drain(orders: Orders, machine: Machine, other: Machine) -> Iterator[None]:
    with operations.draining(orders.cluster, machine):
        yield
        if orders.await_standby()[0] is not other:
            raise Failure(f"the primary is on {machine.name} in its drain")


@contextmanager
def _reboot(orders: Orders, machine: Machine, _: Machine) -> Iterator[None]:
    with faults.losing(orders.cluster, "reboot", machine):
        machine.shut_down()
        machine.boot()
        yield


@contextmanager
def _switchover(orders: Orders, *_: Machine) -> Iterator[None]:
    orders.cluster.encamp(f"db switchover {JOB}/db")
    yield


@contextmanager
def _release(orders: Orders, *_: Machine) -> Iterator[None]:
    orders.deploy()
    yield


@contextmanager
def _begun_release(orders: Orders, *_: Machine) -> Iterator[None]:
    orders.deploy("-detach -f compose.yaml -f standby.yaml")
    yield


def _of_standby(fault: Fault) -> Fault:
    return lambda orders, primary, standby: fault(orders, standby, primary)


FAULTS: dict[str, Fault] = {
    "power-loss": _power_loss,
    "power-loss-of-leader": _power_loss_of_leader,
    "partition": _partition,
    "deafness": _deafness,
    "muteness": _muteness,
    "split-pair": _split_pair,
    "hanging-patroni": _hanging_patroni,
    "frozen-agent": _frozen_agent,
    "full-disk": _full_disk,
}
FAULTS |= {
    f"{name}-of-standby": _of_standby(FAULTS[name])
    for name in ("power-loss", "partition", "deafness", "hanging-patroni", "frozen-agent", "full-disk")
}
PLANNED: dict[str, Fault] = {
    "switchover": _switchover,
    "drain": _drain,
    "drain-of-standby": _of_standby(_drain),
    "reboot": _reboot,
    "release": _release,
}
SINGLES = PLANNED | FAULTS
#: the first of a pair does not wait for its result.
_BEGINNINGS: dict[str, Fault] = FAULTS | {
    "drain": lambda orders, primary, _: operations.draining(orders.cluster, primary),
    "release": _begun_release,
}


class Pair(NamedTuple):
    """Two kinds that overlap, and end in the order in which they began. "Standby" means that of the beginning."""

    first: str
    #: within a lease, the second meets the reaction to the first. After it, it meets the result.
    head_start_s: float
    second: str


PAIRS = {
    f"{pair.first}-then-{pair.second}": pair
    for pair in (
        Pair("power-loss", 0, "power-loss-of-standby"),
        Pair("power-loss", 15, "partition-of-standby"),
        Pair("power-loss", 25, "hanging-patroni-of-standby"),
        Pair("power-loss-of-standby", 25, "power-loss"),
        Pair("partition", 14, "power-loss-of-standby"),
        Pair("partition-of-standby", 11, "power-loss"),
        Pair("deafness", 3, "hanging-patroni"),
        Pair("muteness", 8, "frozen-agent-of-standby"),
        Pair("split-pair", 25, "power-loss"),
        Pair("split-pair", 9, "hanging-patroni"),
        Pair("split-pair", 5, "frozen-agent"),
        Pair("hanging-patroni", 0, "partition"),
        Pair("hanging-patroni-of-standby", 5, "power-loss"),
        Pair("frozen-agent", 20, "split-pair"),
        Pair("frozen-agent", 20, "hanging-patroni"),
        Pair("frozen-agent-of-standby", 20, "partition"),
        Pair("full-disk-of-standby", 20, "power-loss"),
        Pair("drain", 1, "power-loss-of-standby"),
        Pair("drain", 1, "split-pair"),
        Pair("release", 0, "power-loss"),
    )
}
KINDS = [*SINGLES, *PAIRS]


@contextmanager
def with_orders(cluster: Cluster) -> Iterator[Orders]:
    """A laptop that can deploy the project, which is removed afterwards."""
    operation = cluster.operation("standby", explains=_ALERTS)
    with operation, Laptop.of(cluster) as laptop, registry_for(*cluster.machines, laptop):
        import_image(laptop, f"{REGISTRY}/official/postgres:17", *official_image())
        try:
            laptop.shell(invite(cluster, "-management"))
            yield Orders(cluster, laptop)
        finally:
            # with its values, which the next round would inherit
            clean_up(cluster, JOB, "-purge -volumes")


def standby_round(kinds: Sequence[str], cluster: Cluster) -> None:
    """Add the standby to a running database, meet it with each kind in turn, and remove it again."""
    with with_orders(cluster) as orders:
        for file in (cluster.share / JOB).iterdir():
            orders.laptop.write(f"{JOB}/{file.name}", file.read_bytes())
        orders.deploy("-f compose.yaml")
        orders.ledger.create_table()
        with orders.ledger:
            orders.deploy()
            for kind in kinds:
                _meet(orders, kind)
            orders.await_standby()
            orders.deploy("-f compose.yaml")
            orders.await_all_clerks()
        orders.ledger.judge()
        print(f"  all {len(orders.ledger.commits)} acknowledged commits are there")


def standby_rollback(cluster: Cluster) -> None:
    """Undo the release that has added the line, and the one that has removed it."""
    with with_orders(cluster) as orders:
        for file in (cluster.share / JOB).iterdir():
            orders.laptop.write(f"{JOB}/{file.name}", file.read_bytes())
        orders.deploy("-f compose.yaml")
        orders.ledger.create_table()
        with orders.ledger:
            orders.deploy()
            orders.laptop.shell(f"encamp rollback {JOB} 2>&1")
            allocs = cluster.read(f"job allocs {JOB}")
            if [each["TaskGroup"] for each in allocs if each["ClientStatus"] == "running"].count("db") != 1:
                raise Failure(f"after the rollback, there is not exactly one server: {allocs}")
            orders.deploy()
            orders.deploy("-f compose.yaml")
            orders.laptop.shell(f"encamp rollback {JOB} 2>&1")
            orders.await_standby()
            orders.await_all_clerks()
        orders.ledger.judge()
        print(f"  all {len(orders.ledger.commits)} acknowledged commits are there")


def _meet(orders: Orders, kind: str) -> None:
    cluster, ledger = orders.cluster, orders.ledger
    primary, standby = orders.await_standby()
    orders.await_all_clerks()
    cluster.timeline.remark(
        f"{JOB}: {kind}, with the primary on {primary.name} and the standby on {standby.name}"
    )
    began_s = time.monotonic()
    (_strike_twice if kind in PAIRS else _strike)(orders, kind, primary, standby)
    orders.await_standby()
    orders.await_all_clerks()
    ledger.judge()
    gap_s = ledger.longest_gap_s(began_s)
    print(f"  {kind}: no write for {gap_s:.1f} s", flush=True)
    if gap_s > _GAP_MAX_S and kind in SINGLES:
        cluster.timeline.report(3, "outage-in-fault", JOB, f"{kind}: no write for {gap_s:.0f} s")
    expect("all jobs to serve", cluster.is_whole)
    _delete_superseded(cluster)


def _delete_superseded(cluster: Cluster) -> None:
    """The disks have no room for the copies of forty rounds."""
    for volume in cluster.read("volume list"):
        if volume["Name"].startswith(f"{JOB}-data.replaced"):
            cluster.insist(f"volume delete -yes {volume['ID']}")


def _strike(orders: Orders, kind: str, primary: Machine, standby: Machine) -> None:
    """Writes must return while it lasts. Raises: Failure."""
    with SINGLES[kind](orders, primary, standby):
        pause(_FAULT_S if kind in FAULTS else 10)
        resumed_s = time.monotonic()
        if not wait_until(lambda: orders.ledger.writing(resumed_s), 60):
            raise Failure(f"{kind}: writes have not returned: {orders.status()}")


def _strike_twice(orders: Orders, kind: str, primary: Machine, standby: Machine) -> None:
    """Writes may stop until both are over."""
    pair, cluster = PAIRS[kind], orders.cluster
    explains = cluster.alerts_of_losing(*cluster.machines) + alerts.of_jobs(*JOBS)
    with cluster.fault(kind, interrupts=JOBS, explains=explains), ExitStack() as second:
        with _BEGINNINGS[pair.first](orders, primary, standby):
            pause(pair.head_start_s)
            second.enter_context(SINGLES[pair.second](orders, primary, standby))
            pause(_OVERLAP_S)
        pause(_OVERLAP_S)
