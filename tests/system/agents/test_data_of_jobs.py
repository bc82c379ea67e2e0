"""Data that outlives allocations, on a real cluster with keys: disks that migrate, and volumes by their commands."""

import os
from pathlib import Path

import dns.message
import dns.query
import pytest

from contrib.cluster.local import LocalCluster
from tests.support.harness import wait_for
from tests.support.jobs import service
from tests.support.loopback import logs, reserve_subnet


@pytest.fixture
def cluster(tmp_path):
    made = LocalCluster(tmp_path / "cluster", nodes=2, subnet=reserve_subnet())
    try:
        made.start()
        wait_for("the nodes", lambda: made.ready_nodes() == 2, 90, lambda: logs(made))
        yield made
    finally:
        made.stop()


def test_data_follows_a_drain_without_secrets_but_neither_a_stop_nor_a_dead_node(cluster, tmp_path):
    seen = set()

    def do(*words):
        done = cluster.run(*words)
        assert done.returncode == 0, done

    def following():
        def new():
            found = (cluster.read("job", "status", "-json", "web") or {}).get("Allocations", ())
            return [each for each in found if each["ClientStatus"] == "running" and each["ID"] not in seen]

        [alloc] = wait_for("the next allocation", new, 90, lambda: logs(cluster))
        seen.add(alloc["ID"])
        [root] = tmp_path.rglob(f"alloc/{alloc['ID']}")
        found = {str(path.parent.relative_to(root)): path.read_bytes() == data for path in root.rglob("kept")}
        for folder in ("alloc/data", "alloc/tmp", "t/local", "t/secrets"):
            (root / folder / "kept").write_bytes(data)
        return alloc, found

    data = os.urandom(900_000)
    job = tmp_path / "web.hcl"
    job.write_text(service(group="ephemeral_disk { migrate = true }"))
    do("job", "run", "-detach", str(job))
    first, _ = following()
    do("node", "drain", "-enable", first["NodeID"])
    for old in list(tmp_path.rglob(f"alloc/{first['ID']}/**/kept")):
        old.unlink()  # after a drain, nothing of the machine is needed
    second, found = following()
    assert second["NodeID"] != first["NodeID"] and found == {"alloc/data": True, "t/local": True}
    do("node", "drain", "-disable", first["NodeID"])
    do("job", "stop", "web")
    do("job", "run", "-detach", str(job))
    third, found = following()
    assert found == {}
    cluster.nodes[third["NodeName"]].process.kill()
    last, found = following()
    assert (
        found == {}
        and f"its node {third['NodeName']} is down" in cluster.run("alloc", "status", last["ID"]).stdout
    )


def test_a_volume_from_its_file_to_its_end_with_a_job_that_is_found_by_name(make_agent, tmp_path):
    agent = make_agent('bind_addr = "127.0.202.1"').start()
    assert " is ready on node " in agent.run("volume", "create", "-", stdin='name = "data"').stdout
    [volume] = agent.json("volume", "list", "-json")
    assert f"Host Volumes    = {volume['Name']}" in agent.run("node", "status", volume["NodeID"]).stdout
    missing = f'name = "old"\nnode_id = "{volume["NodeID"]}"\nhost_path = "{tmp_path}/old"'
    refused = agent.run("volume", "register", "-", stdin=missing, check=False)
    assert refused.returncode == 1 and "has no directory" in refused.stderr
    (tmp_path / "old").mkdir()
    agent.run("volume", "register", "-", stdin=missing)
    assert "stays on its node" in agent.run("volume", "delete", "-type", "host", "old").stdout
    job = service(
        args='["-c", "echo hello > data/note; exec sleep 300"]',
        group='volume "v" { source = "data" }\nservice {\n name = "web"\n port = "80"\n}',
        task='volume_mount {\n volume = "v"\n destination = "/data"\n}',
    )
    agent.run("job", "run", agent.job(job))
    wait_for("the note", Path(volume["HostPath"], "note").exists)
    query = dns.message.make_query("web.service.encamp", "SRV")
    assert "1 1 80 7f000001.addr" in str(
        wait_for("its name", lambda: dns.query.udp(query, "127.0.202.1", 30, 4653).answer)
    )
    assert agent.running("web")[0]["ID"][:8] in agent.run("volume", "status", "data").stdout
    refused = agent.run("volume", "delete", "-yes", "data", check=False)
    assert refused.returncode == 1 and "stop job web first" in refused.stderr
    agent.run("job", "stop", "web")
    agent.run("volume", "delete", "-yes", volume["ID"][:8])
    assert not Path(volume["HostPath"]).exists() and "No dynamic" in agent.run("volume", "status").stdout
