"""Compares the data, the open ports and the probes with what the clients were promised."""

import json
import re
import socket
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import datetime
from functools import partial
from itertools import compress, product
from pathlib import Path

import psutil

from tests.chaos.clients import LEDGER, NOTES, SHOP
from tests.chaos.cluster import FRONT, LEDGER_PORTS, STORE, STRANGERS, VOLUMES, Cluster, postgres_programs
from tests.chaos.machine import PUBLIC_PORTS, SHARE, Machine
from tests.chaos.probes import Target, accepting, addresses_of
from tests.chaos.programs import Failure, Refusal, at_once, retry, run
from tests.chaos.sandbox import WORK
from tests.chaos.timeline import QUIET_JOB
from tests.support import s3


def rows(cluster: Cluster) -> None:
    """The database has every order that it has acknowledged, but for those that a restore has undone."""
    clients = cluster.clients
    written = set(clients.orders)
    stored = _compare(cluster, 4, "db", f"{SHOP}/orders", written, "in the table")
    if stored & clients.undone_orders:
        cluster.timeline.report(4, "not-restored", "db", "it still has rows from after the restored backup")
    # each loss is reported in one round only
    clients.orders -= written - stored
    clients.undone_orders -= stored


def mounts(cluster: Cluster, allocations: set[str]) -> None:
    """Every mount of the Compose project has all notes. `allocations`: the project's, when the round began."""
    is_replaced = cluster.values_in("notes", "NOMAD_ALLOC_ID") != allocations
    where = "in a new allocation" if is_replaced else "in the same allocation"
    for file, notes in cluster.clients.notes.items():
        written = set(notes)
        stored = _compare(cluster, 5, f"notes:{file}", NOTES + file, written, where)
        notes.difference_update(written - stored)


def entries(cluster: Cluster) -> None:
    """The ledger has every entry that it has acknowledged."""
    written = set(cluster.clients.entries)
    stored = _compare(cluster, 5, "ledger", LEDGER, written, "in its volume")
    cluster.clients.entries -= written - stored


def _compare(
    cluster: Cluster, guarantee: int, subject: str, url: str, written: set[int], where: str
) -> set[int]:
    """Report the written numbers that the page lacks, and return those that it has."""
    try:
        page = retry(lambda: cluster.clients.fetch(url, cluster.machines[0]), 20)
    except Failure as failure:
        cluster.timeline.report(guarantee, "unreadable-data", subject, str(failure))
        return written
    stored = set(map(int, re.findall(r"\d+", page)))
    if written - stored:
        message = f"{len(written - stored)} of {len(written)} acknowledged writes are missing {where}"
        cluster.timeline.report(guarantee, "lost-write", subject, message)
    return stored


def single_writer(cluster: Cluster) -> None:
    """PostgreSQL never runs twice."""
    containers = set()
    # only after the whole scan, so that a server and its successor are not both counted
    for process in cluster.processes_of("db"):
        with suppress(OSError, psutil.Error):
            if process.name() == "postgres":
                containers.add(Path(f"/proc/{process.pid}/ns/mnt").readlink())
    is_reported = any(violation.check == "two-writers" for violation in cluster.timeline.violations)
    if len(containers) > 1 and not is_reported:
        cluster.timeline.report(4, "two-writers", "db", f"PostgreSQL runs {len(containers)} times")


def segment(cluster: Cluster) -> None:
    """No stranger connects to any address of the ledger's containers."""
    targets: set[Target] = set()
    for process in cluster.processes_of("ledger"):
        targets.update(product(addresses_of(process.pid), LEDGER_PORTS))
    strangers = cluster.strangers()

    def probe(stranger: str) -> None:
        try:
            reached = accepting(strangers[stranger], targets)
        except OSError:
            return  # it has ended
        is_reported = any(violation.check == "open-segment" for violation in cluster.timeline.violations)
        if reached and not is_reported:
            cluster.timeline.report(5, "open-segment", "ledger", f"{stranger} reaches {sorted(reached)}")

    at_once(probe, strangers)


def segment_probes(cluster: Cluster) -> None:
    """The audit of the segment can fail: its strangers run, and its probe reaches the store from each replica."""

    def check() -> None:
        strangers = cluster.strangers()
        if len(strangers) < len(STRANGERS) * len(cluster.machines):
            raise Failure(f"only these strangers run: {', '.join(strangers)}")
        stores = cluster.host_of("ledger").processes(STORE)[:1]
        targets = [target for store in stores for target in product(addresses_of(store.pid), LEDGER_PORTS)]
        for machine in cluster.machines:
            for replica in machine.processes(FRONT)[:1]:
                if not accepting(replica.pid, targets):
                    raise Failure(f"the probe does not reach the store from the replica on {machine.name}")

    for machine in cluster.machines:
        # Podman starts no container at a boot
        with suppress(Refusal):
            machine.run("docker", "start", "stranger")
    try:
        retry(check, 60)
    except (Failure, OSError) as failure:
        cluster.timeline.report(5, "blind-audit", "ledger", str(failure))


def backup(cluster: Cluster, began: datetime, acknowledged: set[int]) -> None:
    """Plain restic restores snapshots from after `began` to a database that starts, and that has these orders."""
    with tempfile.TemporaryDirectory(dir=WORK) as directory:
        place = Path(directory)
        place.chmod(0o755)
        try:
            for volume in VOLUMES:
                _restore(cluster, volume, began, place / volume)
            lost = acknowledged - _orders_in(place)
        except Failure as failure:
            cluster.timeline.report(4, "unusable-backup", "db", str(failure))
            return
    if lost:
        message = f"the backup lacks {len(lost)} of the {len(acknowledged)} rows from before it"
        cluster.timeline.report(4, "incomplete-backup", "db", message)
    else:
        cluster.timeline.remark(f"the backup has all {len(acknowledged)} rows")


def _restore(cluster: Cluster, volume: str, began: datetime, target: Path) -> None:
    [repository] = cluster.read(f"volume backups -password {volume}")
    location = repository["Repository"].replace(SHARE, str(cluster.share))
    restic = partial(
        run,
        "restic",
        "--password-file=/dev/stdin",
        "--no-cache",
        "--no-lock",
        "--repo",
        location,
        stdin=repository["Password"],
        prefix=("env", *s3.ASSIGNMENTS),
    )
    snapshots = json.loads(restic("snapshots", "--json"))
    if not any(datetime.fromisoformat(snapshot["time"]) >= began for snapshot in snapshots):
        raise Failure(f"the repository of {volume} has no new snapshot")
    restic("restore", "latest", "--target", target)


def _orders_in(restored: Path) -> set[int]:
    data = next(restored.glob("pg/*/data"), None)
    log = next(restored.glob("wal/*/log"), None)
    if data is None or log is None:
        raise Failure("the snapshots contain no database")
    if not any(log.glob("[0-9A-F]" * 24)):
        raise Failure("the snapshots contain no segment of the write-ahead log")
    (data / "pg_wal").unlink(missing_ok=True)
    (data / "pg_wal").symlink_to(log)
    run("chown", "-R", "nobody", restored)
    as_nobody = ("unshare", "--ipc", "prlimit", "--core=0", "setpriv", "--reuid=nobody")
    # the default type leaves a file in /dev/shm when the program crashes
    shared_memory = ("-c", "dynamic_shared_memory_type=sysv")
    postgres = (postgres_programs() / "postgres", "--single", *shared_memory, "-D", data, "postgres")
    output = run(*postgres, prefix=as_nobody, stdin="select id from orders\n")
    return set(map(int, re.findall(r'id = "(\d+)"', output)))


def ports(cluster: Cluster) -> None:
    """Only the ports that the firewall opens accept a connection at a machine's public address."""
    for machine in cluster.machines:
        undeclared = [port for port in possible_ports(machine) if port not in PUBLIC_PORTS]
        # a firewall that drops packets makes each attempt wait
        with ThreadPoolExecutor(64) as pool:
            results = pool.map(partial(_accepts, machine.public_address), undeclared)
        open_ports = [str(port) for port in compress(undeclared, results)]
        if open_ports:
            cluster.timeline.report(
                5, "open-port", machine.name, f"open at its public address: {', '.join(open_ports)}"
            )


def probes(cluster: Cluster) -> None:
    """The quiet job declares no check, so only its visitors may GET more than its front page."""
    strangers = cluster.clients.outside.strangers
    count = len(strangers)
    if count:
        message = f"it got {count} requests that it has not declared, the first: {strangers[0]}"
        cluster.timeline.report(2, "undeclared-get", QUIET_JOB, message)
    # each is reported in one round only
    del strangers[:count]


def lookups(cluster: Cluster) -> None:
    """A container of the Compose project resolves another service 1,000 times."""
    machine = cluster.host_of("notes")
    containers = machine.run("docker", "ps", "--quiet", "--filter", "ancestor=notes:musl").split()
    if not containers:
        raise Refusal(f"{machine.name} has no container of the image notes:musl")
    script = "for i in $(seq 1000); do /lookup store || true; done"
    resolved = len(machine.run("docker", "exec", containers[0], "sh", "-c", script).split())
    cluster.timeline.remark(f"{resolved} of 1000 lookups succeeded")
    if resolved < 1000:
        cluster.timeline.report(5, "failed-lookup", "notes", f"only {resolved} of 1000 lookups succeeded")


def _accepts(address: str, port: int) -> bool:
    with socket.socket() as probe:
        probe.settimeout(1)
        return probe.connect_ex((address, port)) == 0


def possible_ports(machine: Machine) -> list[int]:
    """Every number in the kernel's sockets and rules. A scan of all ports would take ten seconds."""
    try:
        text = machine.run("sh", "-c", "ss -ltn && nft --stateless list ruleset && iptables-save")
    except Failure:
        if machine.processes():
            raise
        return []  # it is off
    return sorted({number for number in map(int, re.findall(r"\d+", text)) if 0 < number < 65536})
