"""A node that was configured with one server finds the others when that one is gone, also after a restart."""

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

from contrib.cluster.local import LocalCluster
from tests.support.harness import wait_for
from tests.support.loopback import logs, reserve_subnet


def test_the_servers_that_are_left_are_found(tmp_path: Path) -> None:
    cluster = LocalCluster(tmp_path / "cluster", nodes=1, subnet=reserve_subnet())
    cluster.write()
    first, node = cluster.servers["server1"], cluster.nodes["node1"]
    file = node.place / "agent.hcl"
    others = "".join(f', "{cluster.servers[name].address}:4647"' for name in ("server2", "server3"))
    text = file.read_text()
    assert others in text
    file.write_text(text.replace(others, ""))

    def known() -> bool:
        # a copy, because the agent holds the only lock
        copy = node.place / "copy"
        shutil.rmtree(copy, ignore_errors=True)
        copy.mkdir()
        for file in node.place.glob("data/client/state.db*"):
            shutil.copy(file, copy)
        with closing(sqlite3.connect(copy / "state.db")) as connection:
            rows = connection.execute("SELECT data FROM servers WHERE id = 'region'").fetchall()
        return bool(rows) and all(each.address.encode() in rows[0][0] for each in cluster.servers.values())

    try:
        for member in cluster.members.values():
            member.start()
        wait_for("the node", lambda: cluster.ready_nodes() == 1, 60, lambda: logs(cluster))
        wait_for("it to know all servers", known, 30, lambda: logs(cluster))
        node.kill()
        first.kill()
        wait_for("it to be missed", lambda: cluster.ready_nodes() == 0, 60, lambda: logs(cluster))
        node.start()
        assert others not in file.read_text(), "it was configured with one server only"
        wait_for("it to be back", lambda: cluster.ready_nodes() == 1, 60, lambda: logs(cluster))
    finally:
        cluster.stop()
