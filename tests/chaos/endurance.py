"""Long rounds about boots and overload, which run only when they are named.

Those with a boot let the shop start at once, so that their times are encamp's own.
"""

import random
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import product

from tests.chaos import alerts, audits, files, network
from tests.chaos.checks import RECOVERY_S
from tests.chaos.clients import SHOP
from tests.chaos.cluster import ROUTED, TASKS, Cluster
from tests.chaos.faults import PROCESSES
from tests.chaos.machine import Machine
from tests.chaos.operations import run_shop
from tests.chaos.programs import Failure, Refusal, at_once, expect, pause, retry, wait_until
from tests.chaos.timeline import JOBS, Explained

_CUTS = 10
_BUSY_LOOPS, _OVERLOAD_S = 40, 600
_QUICK = "-var start_s=0"


@contextmanager
def _booting(cluster: Cluster, name: str, further: tuple[Explained, ...] = ()) -> Iterator[None]:
    """`further`: the alerts that the fault explains beyond those of a blackout."""
    with cluster.operation("deploy"):
        cluster.encamp(run_shop(cluster, _QUICK))
    explains = cluster.alerts_of_losing(*cluster.machines) + further
    with cluster.fault(name, interrupts=JOBS, explains=explains):
        yield


def _boot(cluster: Cluster, machines: list[Machine]) -> None:
    """Boot, and note when the database takes orders again."""
    at_once(Machine.boot, machines)
    booted_s = cluster.timeline.now_s()

    def is_served() -> bool:
        with suppress(Failure):
            cluster.clients.fetch(f"{SHOP}/orders", machines[0])
            return True
        return False

    names = ", ".join(machine.name for machine in machines)
    if wait_until(is_served, RECOVERY_S):
        print(
            f"  the database responds {cluster.timeline.now_s() - booted_s:.1f} s after the boot of {names}"
        )
    else:
        cluster.timeline.report(3, "no-recovery", "db", f"it does not respond after the boot of {names}")


def _await_whole(cluster: Cluster) -> None:
    expect("all jobs to serve again", cluster.is_whole)
    audits.rows(cluster)


def cold_starts(cluster: Cluster) -> None:
    """All machines lose power, three times."""
    with _booting(cluster, "blackout"):
        for _ in range(3):
            at_once(Machine.lose_power, cluster.machines)
            _boot(cluster, cluster.machines)
            _await_whole(cluster)


def boot_alone(cluster: Cluster) -> None:
    """All machines lose power, and for a while only that of the database returns."""
    with _booting(cluster, "boot-alone"):
        machine = cluster.host_of("db")
        if machine not in cluster.hosts_of("shop"):
            raise Refusal("the database's machine has no instance of the shop")
        at_once(Machine.lose_power, cluster.machines)
        _boot(cluster, [machine])
        at_once(Machine.boot, [other for other in cluster.machines if other is not machine])
        _await_whole(cluster)


def hung_engine(cluster: Cluster) -> None:
    """After a power loss of all machines, their container engines do not finish starting."""
    with _booting(cluster, "hung-engine", alerts.of_node("*", "driver")):
        for machine in cluster.machines:
            drop_in = machine.root_disk.place / f"etc/systemd/system/{machine.engine.service}.d/hang.conf"
            drop_in.parent.mkdir(exist_ok=True)
            drop_in.write_text("[Service]\nExecStartPre=sh -c 'while [ -e /hang ]; do sleep 1; done'\n")
            machine.run("touch", "/hang")
            machine.sync()
        at_once(Machine.lose_power, cluster.machines)
        _boot(cluster, cluster.machines)
        pause(20)
        at_once(lambda machine: machine.run("rm", "/hang"), cluster.machines)
        _await_whole(cluster)


def switch_off(cluster: Cluster) -> None:
    """The machines shut down in turn, that of the database last, and so without a quorum."""
    with _booting(cluster, "switch-off"):
        last = cluster.host_of("db")
        for machine in sorted(cluster.machines, key=lambda machine: machine is last):
            machine.shut_down()
        logs = last.root_disk.place.glob("var/lib/encamp/alloc/*/alloc/logs/postgres.stderr.0")
        text = max(logs, key=lambda log: log.stat().st_mtime).read_text()
        if "fast shutdown" not in text or not text.endswith("database system is shut down\n"):
            cluster.timeline.report(3, "unclean-stop", "db", f"its log ends with: {text[-300:]}")
        _boot(cluster, cluster.machines)
        _await_whole(cluster)


def power_cuts(cluster: Cluster) -> None:
    """One machine or all lose power at random moments of deployments, moves and boots."""
    with _booting(cluster, "power-cuts", alerts.of_failed_work("shop", "notes", "db")):
        for _ in range(_CUTS):
            machines = random.choice(
                [cluster.machines, [cluster.host_of("db")], random.sample(cluster.machines, 1)]
            )
            _begin_something(cluster, machines)
            pause(random.uniform(0, 8))
            cluster.timeline.remark(f"power loss of {', '.join(machine.name for machine in machines)}")
            at_once(Machine.lose_power, machines)
            _boot(cluster, machines)
            _await_whole(cluster)


def _begin_something(cluster: Cluster, machines: list[Machine]) -> None:
    match random.choice(["shop", "notes", "move", "boot"]):
        case "shop":
            cluster.versions["shop"] += 1
            cluster.insist(run_shop(cluster, f"-detach {_QUICK}"))
        case "notes":
            cluster.versions["notes"] += 1
            cluster.insist(f"job run -detach -var VERSION={cluster.versions['notes']} notes/compose.yaml")
        case "move":
            cluster.insist("volume move -detach pg")
        case "boot":
            cluster.timeline.remark("a further power loss")
            at_once(Machine.lose_power, machines)
            at_once(Machine.boot, machines)


def damaged_files(cluster: Cluster) -> None:
    """In turn, each unsynced file is emptied, truncated and removed while its machine is off."""
    done = set()
    with _booting(cluster, "damaged-files"):
        while True:
            at_once(Machine.sync, cluster.machines)
            at_once(Machine.lose_power, cluster.machines)
            before = len(done)
            for machine in cluster.machines:
                kinds = files.unsynced(machine.root_disk.place / "var/lib/encamp")
                left = sorted(set(product(kinds, files.DAMAGES)) - done)
                for kind, damage in left[:1]:
                    print(f"  {machine.name}: {kind} is {damage}; {len(left) - 1} are left")
                    for path in kinds[kind]:
                        files.DAMAGES[damage](path)
                    done.add((kind, damage))
            _boot(cluster, cluster.machines)
            _await_whole(cluster)
            # two machines could hide that the third has not come back
            for machine in cluster.machines:
                retry(partial(cluster.clients.fetch, f"{SHOP}/orders", machine), RECOVERY_S)
                retry(partial(cluster.clients.list_jobs, machine), RECOVERY_S)
            if len(done) == before:
                return


def new_address(cluster: Cluster) -> None:
    """A server gets another private address, and later its old one. The operator types one command for each."""
    machine = cluster.victim()
    explains = (
        cluster.alerts_of_losing(machine) + alerts.of_node(machine.name, "network") + alerts.of_jobs(*ROUTED)
    )
    with cluster.fault("new-address", machine, interrupts=JOBS, explains=explains):
        for address in (f"{network.SUBNETS['lan']}.99", machine.private_address):
            machine.set_private_address(address)
            machine.run(cluster.command, "cluster", "set-address")
            pause(20)
            _await_whole(cluster)


def overload(cluster: Cluster) -> None:
    """Busy loops compete with everything for the processors. Requests may be too slow, but no process may end."""
    # an idle evaluator ends by itself
    patterns = [process.pattern for name, process in PROCESSES.items() if name != "evaluator"]

    def processes() -> dict[object, str]:
        return {
            process: f"{pattern!r} on {machine.name}"
            for machine in cluster.machines
            for pattern in (*patterns, TASKS["db"], TASKS["notes"], TASKS["ledger"], TASKS["worker"])
            for process in machine.processes(pattern)
        }

    # newly forked children have the command line of their parents
    earlier = processes()
    pause(3)
    lasting = {process: name for process, name in processes().items() if process in earlier}
    explains = cluster.alerts_of_losing(*cluster.machines) + alerts.of_node("*", "driver")
    with cluster.fault("overload", interrupts=JOBS, explains=explains):
        for number, machine in enumerate(cluster.machines):
            for loop in range(number, _BUSY_LOOPS, len(cluster.machines)):
                machine.run("systemd-run", f"--unit=busy-{loop}", "sh", "-c", "while :; do :; done")
        pause(_OVERLOAD_S)
        at_once(lambda machine: machine.run("systemctl", "stop", "busy-*"), cluster.machines)
    for process in lasting.keys() - processes().keys():
        cluster.timeline.report(3, "killed", "cluster", f"the process {lasting[process]} has ended")
