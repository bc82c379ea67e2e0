"""Backups of a database under writes, with a real agent, container and restic."""

import time
from contextlib import closing
from datetime import datetime

import pytest

from tests.support.engine import api
from tests.support.harness import wait_for
from tests.support.postgres_images import ensure_official
from tests.system.docs.test_compose_page import (
    agent,
    make_agent,
    private_engine,
    private_runtime_directory,
    pytestmark,
)

__all__ = ["agent", "make_agent", "private_engine", "private_runtime_directory", "pytestmark"]

PROJECT = """
name: %(name)s
x-encamp: {backup: {target: nas, cron: "%(cron)s"}}
services:
  db:
    image: %(image)s
    restart: always
    environment: {POSTGRES_PASSWORD: "%(password)s", POSTGRES_INITDB_ARGS: --wal-segsize=1}
    volumes: ["data:%(path)s"]
    x-encamp: {%(block)s}
  clerk:
    image: %(image)s
    restart: always
    init: true
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: "%(password)s"}
    command: [sh, -c, "while sleep 0.2; do psql -qc 'INSERT INTO orders DEFAULT VALUES'; done"]
    volumes: ["files:%(path)s"]
volumes: {data: {}, files: {}}
"""


class Shop:
    """Its clerk keeps taking orders."""

    def __init__(self, agent, engine, folder, *, layout_18, name="shop", cron="never"):
        self.agent, self._name = agent, name
        with closing(api(engine.endpoint)) as client:
            image = ensure_official(client, layout_18=layout_18)
        self._values = {"image": image, "path": "/var/lib/postgresql" + ("" if layout_18 else "/data")}
        self._values |= {"name": name, "cron": cron}
        self._file = folder / name / "compose.yaml"
        self._file.parent.mkdir()
        (folder / "backups").mkdir(exist_ok=True)
        target = f'name = "nas"\nrepository = "{folder}/backups"\nlocal = true\nverify_data = false'
        agent.run("backup-target", "apply", agent.job(target))

    def deploy(self, block="postgres: {standby: 0}", password=""):
        self._file.write_text(
            PROJECT % (self._values | {"block": block, "password": password or f"of {self._name}"})
        )
        self.agent.run("job", "run", "-detach", str(self._file), limit_s=240)

    def await_primary(self):
        def is_up():
            return self.agent.run("db", "status", self._name, check=False).returncode == 0

        wait_for("a primary", is_up, 240, self.logs)

    def sql(self, statement):
        """Its output, as soon as the database takes it."""

        def attempt():
            done = self.agent.run("exec", f"{self._name}/clerk", "psql", "-Atc", statement, check=False)
            return done.returncode == 0 and done.stdout.strip()

        return wait_for(statement, attempt, 180, self.logs)

    def logs(self):
        done = self.agent.run("logs", f"{self._name}/db", check=False)
        return done.stdout[-5000:] + done.stderr[-5000:] + self.agent.tail()

    def archive(self):
        """Spare the test the wait for the end of a segment."""
        written_ns = time.time_ns()
        self.sql("SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal()")

        def is_archived():
            [database] = self.agent.json("db", "status", "-json", self._name)
            return database["RestorableUntil"] >= written_ns

        wait_for("the upload", is_archived, 240, self.logs)

    def orders(self):
        return int(self.sql("SELECT count(*) FROM orders"))


@pytest.mark.parametrize("layout_18", [True, pytest.param(False, marks=pytest.mark.long)])
def test_a_backup_under_writes_restarts_nothing_and_restores(agent, private_engine, tmp_path, layout_18):
    shop = Shop(agent, private_engine, tmp_path, layout_18=layout_18)
    shop.deploy()
    shop.await_primary()
    shop.sql("CREATE TABLE orders (id serial PRIMARY KEY)")
    started = shop.sql("SELECT pg_postmaster_start_time()")
    before = wait_for("an order", shop.orders)
    agent.run("volume", "backup", "-job", "shop", limit_s=240)
    assert shop.sql("SELECT pg_postmaster_start_time()") == started
    assert "base backup" in agent.run("volume", "backups", "shop-data").stdout
    assert "frozen" in agent.run("volume", "backups", "shop-files").stdout
    assert not list(agent.directory.rglob("stills/*"))
    shop.sql("DROP TABLE orders")
    if not layout_18:
        shop.deploy(block="")
        shop.sql("SELECT 1 / (current_setting('hba_file') NOT LIKE '/dev/shm/%')::int")
    agent.run("volume", "restore", "-job", "shop", limit_s=240)
    restored = shop.orders()
    assert restored >= before
    wait_for("a new order", lambda: shop.orders() > restored)


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_a_dropped_table_returns_and_a_copy_has_its_own_password(agent, private_engine, tmp_path):
    shop = Shop(agent, private_engine, tmp_path, layout_18=False, cron="@yearly")
    shop.deploy()
    shop.await_primary()
    shop.sql("CREATE TABLE orders (id serial PRIMARY KEY)")

    def await_archive():
        def status():
            return agent.run("db", "status", "shop", check=False).stdout

        wait_for("the archive", lambda: "can be restored." in status(), 400, lambda: status() + shop.logs())

    def restore(moment):
        said = agent.run("db", "restore", "shop/db", "-to", moment, "-yes", limit_s=300).stdout
        assert str(datetime.fromisoformat(moment).year) in said

    await_archive()
    shop.sql("CREATE TABLE notes AS SELECT 'after the base backup' AS note")
    moment = shop.sql("SELECT now()")
    shop.sql("DROP TABLE notes, orders")
    shop.sql("CREATE TABLE later AS SELECT 1")
    last = shop.sql("SELECT now()")
    shop.archive()
    # the restored data has the old one
    started = shop.sql("SELECT pg_postmaster_start_time()")
    shop.deploy(password="a newer one")
    shop.sql(f"SELECT 1 / (pg_postmaster_start_time() > '{started}')::int")
    restore(moment)
    assert shop.sql("SELECT note FROM notes") == "after the base backup" and shop.orders()
    assert shop.sql("SELECT to_regclass('later') IS NULL") == "t"
    # the line that the restore has given up, at a time after its last commit
    restore(last)
    assert shop.sql("SELECT to_regclass('notes') IS NULL AND to_regclass('later') IS NOT NULL") == "t"

    staging = Shop(agent, private_engine, tmp_path, layout_18=False, name="staging")
    staging.deploy()
    staging.await_primary()
    await_archive()
    shop.sql("CREATE TABLE newest AS SELECT 7 AS n")
    shop.archive()
    agent.run("db", "copy", "shop/db", "staging/db", "-yes", limit_s=300)
    assert staging.sql("SELECT n FROM newest") == "7"
