"""The round `standby-backups`: what is built on backups also works for a database with a standby."""

from contextlib import ExitStack

from tests.chaos.cluster import Cluster
from tests.chaos.machine import DATA
from tests.chaos.programs import Failure, Refusal, retry
from tests.chaos.registry import REGISTRY
from tests.chaos.standbys import JOB, Orders, with_orders

_WITH_STANDBY = "-f compose.yaml -f standby.yaml"
_STAGING = "staging"
#: two of these do not fit on a data disk.
_BALLAST = "2G"


def standby_backups(cluster: Cluster) -> None:
    with with_orders(cluster) as orders:
        for file in (cluster.share / JOB).iterdir():
            orders.laptop.write(f"{JOB}/{file.name}", file.read_text().replace(", backup: false", ""))
        orders.deploy("-f compose.yaml")
        orders.ledger.create_table()
        _refuse_without_room(orders)
        orders.deploy()
        _undo_release(orders)
        orders.laptop.shell(f"encamp job rehearse {JOB}")
        _copy_to_staging(orders)


def _refuse_without_room(orders: Orders) -> None:
    cluster = orders.cluster
    [volume] = (each for each in cluster.read("volume list") if each["Name"] == f"{JOB}-data")
    with ExitStack() as cleanup:
        for machine in cluster.machines:
            path = cluster.read(f"volume status {volume['ID']}")["HostPath"]
            ballast = machine.shell(f"test -d {path} && echo {path}/ballast || echo {DATA}/ballast").strip()
            machine.run("fallocate", f"--length={_BALLAST}", ballast)
            cleanup.callback(machine.run, "rm", ballast)
        try:
            orders.deploy()
        except Refusal as refusal:
            if "lacks room" in str(refusal):
                return
            raise
    raise Failure("a standby was accepted although no disk has room for it")


def _undo_release(orders: Orders) -> None:
    ledger = orders.ledger
    ledger.query("insert into ledger values ('before the release')")
    orders.deploy(f"-backup {_WITH_STANDBY}")
    retry(lambda: ledger.query("insert into ledger values ('after the release')"), 30)
    orders.laptop.shell(f"encamp rollback -with-data -yes {JOB}")
    orders.await_standby()
    if (names := retry(lambda: ledger.query("select name from ledger"), 60)) != [("before the release",)]:
        raise Failure(f"after the rollback, the database has {names}")


def _copy_to_staging(orders: Orders) -> None:
    """It has another password, runs as a user of its own, and is in a restricted namespace."""
    laptop, cluster = orders.laptop, orders.cluster
    laptop.shell(f"encamp volume backup {JOB}-data")
    laptop.write("staging.namespace.hcl", f'name = "{_STAGING}"\nrestricted = true\n')
    laptop.shell("encamp namespace apply staging.namespace.hcl")
    laptop.write(
        f"{JOB}/staging.yaml",
        "services: {db: {user: '999', environment: {POSTGRES_PASSWORD: other}}, clerk: {command: sleep 1d}}",
    )
    encamp = f"ENCAMP_NAMESPACE={_STAGING} encamp"
    try:
        values = f"-var REGISTRY={REGISTRY} -var RELEASE=0"
        laptop.shell(f"cd {JOB} && {encamp} deploy -yes {values} {_WITH_STANDBY} -f staging.yaml 2>&1")
        laptop.shell(f"encamp db copy -yes {JOB}/db {JOB}/db@{_STAGING}")
        query = "env PGPASSWORD=other psql -h db -U postgres -Atc 'select name from ledger'"
        names = retry(lambda: laptop.shell(f"{encamp} exec {JOB}/clerk {query}"), 60)
        if names.strip() != "before the release":
            raise Failure(f"the copy has {names!r}")
        retry(lambda: laptop.shell(f"{encamp} db status {JOB}"), 120)
    finally:
        cluster.insist(f"job stop -yes -purge -volumes -namespace {_STAGING} {JOB}")
