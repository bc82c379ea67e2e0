"""The log that real members spool, without the nodes that would upload it."""

import pytest

from daemon.model.storage.database import Store
from daemon.model.storage.wal_archive import REPLAY, TARGET
from daemon.node.volumes import archives, spool
from daemon.postgres.runtime import PYTHON
from tests.system.postgres.test_instances import (
    docker,
    docker_engine,
    group,
    image,
    mounted,
    pair,
    pytestmark,
)

__all__ = ["docker", "docker_engine", "group", "image", "mounted", "pytestmark"]


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_promoted_standby_has_the_log_that_continues_the_base_backup_of_its_primary(group, docker):
    a, b = pair(group)
    for member in (a, b):
        spool.open_spool(str(member.volume)).close()
    command = docker.exec_create(a.container, [*PYTHON, "-m", "daemon.postgres.base_backup"], stderr=False)
    base = docker.exec_start(command)
    a.sql("INSERT INTO ledger VALUES (1)")
    a.sql("SELECT pg_switch_wal()")
    a.sql("INSERT INTO ledger VALUES (2)")
    group.servers.hand_over("a", "b")
    b.becomes_primary()
    b.sql("INSERT INTO ledger VALUES (3)")
    [moment] = b.sql("SELECT now()::text")
    b.sql("DELETE FROM ledger")
    [last] = b.sql("SELECT pg_walfile_name(pg_switch_wal())")

    c = group.add("c")
    archives.import_(str(c.volume), [base], is_restricted=True)
    with (
        spool.open_spool(str(b.volume)) as source,
        spool.open_spool(str(c.volume)) as own,
        own.make(REPLAY, spool.OPEN_TO_ALL) as target,
    ):
        group.wait("the last segment", lambda: last in spool.log_files(source))
        for name in spool.log_files(source):
            spool.copy_file(source, target, name)
        target.write(TARGET, moment.encode())
    for member in (a, b):
        member.remove()
    group.servers.store = Store(primary="c")
    c.start().becomes_primary()
    assert c.sql("SELECT n FROM ledger ORDER BY n") == [1, 2, 3]
