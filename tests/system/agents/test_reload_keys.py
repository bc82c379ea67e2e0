"""Keys are accepted and refused while a server runs: SIGHUP reads its key file again."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from contrib.cluster.local import LocalCluster
from daemon.cli.commands.operator.keygen import CLUSTER, OPERATOR, key_files
from daemon.rpc.keys import write_private
from tests.support.harness import wait_for
from tests.support.loopback import reserve_subnet


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    made = LocalCluster(tmp_path, servers=1, nodes=0, subnet=reserve_subnet())
    try:
        made.start()
        yield made
    finally:
        made.stop()


def test_a_new_key_is_accepted_and_an_old_one_refused_without_a_restart(
    cluster: LocalCluster, tmp_path: Path
) -> None:
    server, key_file = cluster.servers["server1"], cluster.keys / CLUSTER
    both = key_files(key_file, add=True)
    old, new = both[CLUSTER].splitlines()
    operators = {"old": tmp_path / "old.key", "new": tmp_path / "new.key"}
    lines = both[OPERATOR].splitlines()
    for path, number in ((operators["old"], -2), (operators["new"], -1)):
        write_private(path, "\n".join([*lines[:-2], lines[number], ""]))

    def works(name: str) -> bool:
        done = cluster.run("server", "members", environment={"ENCAMP_KEY_FILE": str(operators[name])})
        return done.returncode == 0

    def use(*keys: str) -> None:
        key_file.write_text("\n".join([*keys, ""]))
        server.signal(signal.SIGHUP)

    wait_for("the server", lambda: works("old"))
    assert not works("new")
    use(old, new)
    wait_for("the new key to be accepted", lambda: works("new"))
    assert works("old")
    use(new)
    wait_for("the old key to be refused", lambda: not works("old"))
    log = (server.place / "agent.log").read_text()
    assert "take effect when the agent is restarted: the agent's own key" in log
    assert server.is_running
