"""Backups of a database under writes, with a real agent, container and restic."""

from contextlib import closing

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
name: shop
x-encamp: {backup: {target: nas, cron: never}}
services:
  db:
    image: %(image)s
    restart: always
    environment: {POSTGRES_PASSWORD: secret, POSTGRES_INITDB_ARGS: --wal-segsize=1}
    volumes: ["data:%(path)s"]
    x-encamp: {%(block)s}
  clerk:
    image: %(image)s
    restart: always
    init: true
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: secret}
    command: [sh, -c, "while sleep 0.2; do psql -qc 'INSERT INTO orders DEFAULT VALUES'; done"]
    volumes: ["files:%(path)s"]
volumes: {data: {}, files: {}}
"""


class Shop:
    """Its clerk keeps taking orders."""

    def __init__(self, agent, engine, folder, *, layout_18):
        self.agent = agent
        with closing(api(engine.endpoint)) as client:
            image = ensure_official(client, layout_18=layout_18)
        self._values = {"image": image, "path": "/var/lib/postgresql" + ("" if layout_18 else "/data")}
        self._file = folder / "shop/compose.yaml"
        self._file.parent.mkdir()
        (folder / "backups").mkdir()
        target = f'name = "nas"\nrepository = "{folder}/backups"\nlocal = true\nverify_data = false'
        agent.run("backup-target", "apply", agent.job(target))

    def deploy(self, block="postgres: {standby: 0}"):
        self._file.write_text(PROJECT % (self._values | {"block": block}))
        self.agent.run("job", "run", "-detach", str(self._file), limit_s=120)

    def await_primary(self):
        def is_up():
            return self.agent.run("db", "status", "shop", check=False).returncode == 0

        wait_for("a primary", is_up, 120, self.logs)

    def sql(self, statement):
        """Its output, as soon as the database takes it."""

        def attempt():
            done = self.agent.run("exec", "shop/clerk", "psql", "-Atc", statement, check=False)
            return done.returncode == 0 and done.stdout.strip()

        return wait_for(statement, attempt, 90, self.logs)

    def logs(self):
        done = self.agent.run("logs", "shop/db", check=False)
        return done.stdout[-5000:] + done.stderr[-5000:] + self.agent.tail()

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
    agent.run("volume", "backup", "-job", "shop", limit_s=120)
    assert shop.sql("SELECT pg_postmaster_start_time()") == started
    assert "base backup" in agent.run("volume", "backups", "shop-data").stdout
    assert "frozen" in agent.run("volume", "backups", "shop-files").stdout
    assert not list(agent.directory.rglob("stills/*"))
    shop.sql("DROP TABLE orders")
    if not layout_18:
        shop.deploy(block="")
        shop.sql("SELECT 1 / (current_setting('hba_file') NOT LIKE '/dev/shm/%')::int")
    agent.run("volume", "restore", "-job", "shop", limit_s=120)
    restored = shop.orders()
    assert restored >= before
    wait_for("a new order", lambda: shop.orders() > restored)
