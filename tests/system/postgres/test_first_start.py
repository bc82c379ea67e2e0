"""A plain PostgreSQL that fills its new volume, with a real agent and container."""

from contextlib import closing

from tests.support.engine import api
from tests.support.postgres_images import ensure_official
from tests.system.docs.test_compose_page import (
    agent,
    make_agent,
    private_engine,
    private_runtime_directory,
    pytestmark,
)

__all__ = ["agent", "make_agent", "private_engine", "private_runtime_directory", "pytestmark"]

#: its regular checks come too late for the test.
PROJECT = """
name: shop
services:
  db:
    image: %(image)s
    restart: always
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["data:/var/lib/postgresql/data"]
    configs: [{source: seed, target: /docker-entrypoint-initdb.d/seed.sql}]
    healthcheck: {test: pg_isready -U postgres, interval: 8m}
  migrate:
    image: %(image)s
    environment: {PGPASSWORD: secret}
    command: [psql, -h, db, -U, postgres, -c, TABLE orders]
    depends_on: {db: {condition: service_healthy}}
  web:
    image: %(image)s
    restart: always
    init: true
    command: sleep 1d
    depends_on: {migrate: {condition: service_completed_successfully}}
configs: {seed: {content: "SELECT pg_sleep(6); CREATE TABLE orders ();"}}
volumes: {data: {}}
"""


def test_an_early_check_passes_for_the_real_server_and_not_for_that_of_the_set_up(agent, private_engine):
    with closing(api(private_engine.endpoint)) as client:
        image = ensure_official(client)
    agent.run("deploy", agent.job(PROJECT % {"image": image}, "compose.yaml"), limit_s=120)
    assert agent.run("logs", "-stderr", "shop/migrate").stdout == ""
