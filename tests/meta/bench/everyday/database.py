"""The workloads of `database`. The peers run on the same machines, after encamp's database has gone."""

import json
import re
import shlex
import shutil
import time
from contextlib import suppress
from functools import partial

import psycopg

from tests.chaos.commits import CLERK, SERVER, Ledger
from tests.chaos.probes import addresses_of
from tests.chaos.programs import Failure, at_once, expect, pause, retry, run
from tests.meta.bench.everyday.private_network import connect_by_hand, in_turn
from tests.meta.bench.everyday.products import SHARE, fill_in
from tests.meta.bench.everyday.work import Row
from tests.support.postgres_images import debian_home, official_image

_GAP = "the longest time without a commit, for clients that connect again at once"
_POWER_LOSS = Row("the primary loses power", "s", _GAP)
_LOSS_OF_LEADER = Row("the same, with the leader", "s", "its machine also leads the servers, or etcd")
_SWITCHOVER = Row("a switchover", "s", _GAP)
_PGBENCH = Row("pgbench", "transactions/s", "8 clients beside the primary, the median of 5 turns", "higher")
_ARCHIVE = Row("the archive's lag", "s", "the most in 150 s of writes")
_PEER = "Patroni with etcd"
_IMAGE = "postgres:17"


def database(product):
    _deploy(product)
    ledger = Ledger(product.machines)
    retry(ledger.create_table, 60)
    yield from _throughput(product)
    with ledger:
        yield _ARCHIVE, max(_archive_lags_s(product))
        yield _SWITCHOVER, _gap_s(ledger, partial(product.command, "db switchover orders/db"))
        for row in (_POWER_LOSS, _LOSS_OF_LEADER):
            primary, other = _pair(product)
            _lead_servers(product, primary if row is _LOSS_OF_LEADER else other)
            yield row, _gap_s(ledger, primary.lose_power)
            primary.boot()
            product.wait_until_whole()
    ledger.judge()
    product.command("job stop -yes orders")
    yield from _with_etcd(product.machines)


def _deploy(product):
    archive, changes = official_image()
    (SHARE / "postgres.tar").write_bytes(archive)
    options = [word for change in changes for word in ("--change", change)]
    at_once(
        lambda machine: machine.run("docker", "import", *options, "postgres.tar", _IMAGE), product.machines
    )
    shutil.rmtree(SHARE / "backups", ignore_errors=True)
    (SHARE / "backups").mkdir()
    fill_in("orders.yaml", clerk=CLERK)
    for line in (
        "cluster network enable",
        "backup-target apply share.backup-target.hcl",
        "deploy orders.yaml",
    ):
        product.command(line)


def _status(product):
    """Raises: Failure, unless it has its standby."""
    [status] = json.loads(product.command("db status -json orders"))
    return status


def _pair(product):
    """The machines of the primary and the standby."""
    instances = retry(partial(_status, product), 300)["Instances"]
    machines = {machine.name: machine for machine in product.machines}
    return [machines[instance["NodeName"]] for instance in instances]


def _lead_servers(product, machine):
    peers = json.loads(product.command("operator raft list-peers -json"))
    [peer] = (each for each in peers if f"{machine.private_address}:" in each["Address"])
    if not peer["Leader"]:
        product.command(f"operator raft transfer-leadership -peer-id {peer['ID']}")
    pause(10)


def _gap_s(ledger, strike):
    began_s = time.monotonic()
    expect("a commit", lambda: ledger.writing(began_s))
    strike()
    struck_s = time.monotonic()
    expect("a commit", lambda: ledger.writing(struck_s))
    return ledger.longest_gap_s(began_s)


def _archive_lags_s(product):
    expect("a restorable period", lambda: _status(product)["RestorableUntil"])
    for _ in range(50):
        pause(3)
        yield time.time() - _status(product)["RestorableUntil"] / 1e9


# ---- a pair by hand ----


def _throughput(product):
    primary, standby = _pair(product)
    ours = primary.processes(SERVER)[-1].pid
    connect_by_hand(primary, standby)
    theirs = _replicate_by_hand(primary, standby)
    measures = {
        "encamp": partial(_transactions_a_second, ours),
        "by hand": partial(_transactions_a_second, theirs),
    }
    for pid in (ours, theirs):
        _client(pid, "pgbench", "--initialize", "--scale=10")
    yield from in_turn(_PGBENCH, measures)
    for machine in (primary, standby):
        machine.run("docker", "rm", "--force", "--volumes", "pair", "by-hand")
        machine.run("sh", "-c", "ip link delete wg0; docker network rm by-hand")


def _replicate_by_hand(primary, standby):
    """Over a tunnel like encamp's. Returns a process of the primary."""
    start = "docker run --detach --name pair --network by-hand -e POSTGRES_HOST_AUTH_METHOD=trust"
    inside = ("docker", "exec", "--user=postgres", "pair")
    primary.shell(f"{start} {_IMAGE}")
    retry(partial(primary.run, *inside, "pg_isready", "-h", "127.0.0.1"), 60)
    allow = "echo 'host replication all all trust' >>$PGDATA/pg_hba.conf; pg_ctl reload"
    primary.run(*inside, "sh", "-c", allow)
    pid = next(each.pid for each in primary.processes("postgres") if _by_hand_address(each.pid))
    clone = f"pg_basebackup -h {_by_hand_address(pid)} -D $PGDATA/copy -R -c fast && exec postgres -D $PGDATA/copy"
    standby.shell(f"{start} --user=postgres {_IMAGE} sh -c {shlex.quote(clone)}")
    wait = ("-c", "alter system set synchronous_standby_names = '*'", "-c", "select pg_reload_conf()")
    primary.run(*inside, "psql", *wait)
    states = partial(primary.run, *inside, "psql", "-Atc", "select sync_state from pg_stat_replication")
    expect("a synchronous standby", lambda: states().split() == ["sync"])
    return pid


def _by_hand_address(pid):
    return next((address for address in addresses_of(pid) if address.startswith("10.99.")), "")


def _client(pid, program, *options):
    inside = ("nsenter", "--net", f"--target={pid}", "env", "PGPASSWORD=secret")
    return run(*inside, program, "-h", "127.0.0.1", "-U", "postgres", *options, "postgres")


def _transactions_a_second(pid):
    """After a checkpoint the log has whole pages, so each turn of both begins with one."""
    _client(pid, "psql", "--command=checkpoint")
    return float(re.search(r"tps = (\S+)", _client(pid, "pgbench", "--client=8", "--time=10"))[1])


# ---- Patroni with etcd ----


def _with_etcd(machines):
    for machine in machines:
        _start_peers(machine, machines)
    for row in (_POWER_LOSS, _LOSS_OF_LEADER):
        primary = retry(partial(_patroni_primary, machines), 300)
        other = next(machine for machine in machines if machine is not primary)
        retry(partial(_lead_etcd, machines, primary if row is _LOSS_OF_LEADER else other), 60)
        pause(15)
        expect("a commit", partial(_commits, machines))
        lost_s = time.monotonic()
        primary.lose_power()
        while not _commits(machines):
            pause(0.1)
            if time.monotonic() > lost_s + 300:
                raise Failure("Patroni has not failed over")
        yield row, time.monotonic() - lost_s, _PEER
        primary.boot()
        _start_peers(primary, machines)


def _start_peers(machine, machines):
    """Patroni runs on the first two."""
    address = machine.private_address
    members = ",".join(f"{each.name}=http://{each.private_address}:2380" for each in machines)
    machine.shell(
        f"systemd-run etcd --name {machine.name} --data-dir /var/lib/etcd --initial-cluster {members}"
        f" --listen-peer-urls http://{address}:2380 --initial-advertise-peer-urls http://{address}:2380"
        f" --listen-client-urls http://{address}:2379 --advertise-client-urls http://{address}:2379"
    )
    if machine in machines[:2]:
        fill_in("patroni.yaml", name=machine.name, address=address, etcd=_etcd(machines), home=debian_home())
        machine.shell(
            "install -d -o postgres /var/lib/patroni && install -o postgres patroni.yaml /var/lib/patroni"
            " && systemd-run --uid=postgres /usr/bin/patroni /var/lib/patroni/patroni.yaml"
        )


def _etcd(machines):
    return ",".join(f"{machine.private_address}:2379" for machine in machines)


def _patroni_primary(machines):
    """Raises: Failure, unless it has a synchronous standby."""
    members = json.loads(run("curl", "-q", "-fsS", f"http://{machines[0].private_address}:8008/cluster"))[
        "members"
    ]
    roles = {member["role"]: member["name"] for member in members}
    if roles.keys() != {"leader", "sync_standby"}:
        raise Failure(f"Patroni has only {roles}")
    return next(machine for machine in machines if machine.name == roles["leader"])


def _lead_etcd(machines, leader):
    etcdctl = ("env", "ETCDCTL_API=3", "etcdctl", f"--endpoints={_etcd(machines)}")
    members = [line.split(", ") for line in run(*etcdctl, "member", "list").splitlines()]
    run(*etcdctl, "move-leader", next(member[0] for member in members if member[2] == leader.name))


def _commits(machines):
    """It asks only machines that are on, so that no timeout counts against the peer."""
    hosts = ",".join(machine.private_address for machine in machines[:2] if machine.processes())
    options = {"user": "postgres", "target_session_attrs": "read-write", "connect_timeout": 2}
    with suppress(psycopg.Error), psycopg.connect(host=hosts, autocommit=True, **options) as connection:
        return bool(connection.execute("select txid_current()").fetchone())
    return False
