"""Nine ways in which a claim could get stuck, each against the strict plugin."""

import pytest

from tests.support.csikit import user_job, volume_file

pytestmark = [pytest.mark.root, pytest.mark.long]


def on(node):
    return f'constraint {{\nattribute = "${{node.unique.name}}"\nvalue = "{node}"\n}}'


def test_the_allocation_is_collected_while_it_has_a_claim(site, storage):
    site.plugin()
    alloc = site.database()
    storage.fault("NodeUnpublishVolume", "UNAVAILABLE")
    site.do("job", "stop", "-purge", "db")
    site.do("system", "gc")
    site.do("alloc", "status", alloc["ID"], code=1)
    assert storage.left("published")
    storage.fault("NodeUnpublishVolume")
    site.released()
    assert not storage.left()


def test_the_node_is_collected_before_the_detach(two_nodes, storage):
    site = two_nodes
    site.plugin(nodes=2)
    first = site.database()
    storage.fault("ControllerUnpublishVolume", "UNAVAILABLE")
    site.switch_off(first["NodeName"])
    site.until("a detach", lambda: storage.calls("ControllerUnpublish"))
    site.until("the collection", lambda: site.run("system", "gc") and len(site.read("node", "status")) == 1)
    storage.fault("ControllerUnpublishVolume")
    second = site.running(besides=first)
    assert storage.left("attached") == [f"attached/vol-data/{second['NodeName']}"]


@pytest.mark.parametrize("two_nodes", [3], indirect=True)
def test_the_leader_changes_in_the_middle_of_a_release(two_nodes, storage):
    site = two_nodes
    site.plugin(nodes=2)
    site.database()
    storage.fault("ControllerUnpublishVolume", "hang")
    site.do("job", "stop", "db")
    site.until("a detach", lambda: storage.calls("ControllerUnpublish"))
    [leader] = [
        line.split()[0] for line in site.do("operator", "raft", "list-peers").splitlines() if "leader" in line
    ]
    site.cluster.servers[leader.partition(".")[0]].kill()
    storage.fault("ControllerUnpublishVolume")
    site.released()
    assert not storage.left()


def test_the_detach_fails_after_the_unmount(site, storage):
    site.plugin()
    site.database()
    storage.fault("ControllerUnpublishVolume", "INTERNAL")
    site.do("job", "stop", "db")
    site.says("INTERNAL: ControllerUnpublishVolume: planted fault", "volume", "status", "data")
    assert storage.left() == ["attached/vol-data/n1"] and site.do("volume", "status", "data")
    storage.fault("ControllerUnpublishVolume")
    site.released()
    assert not storage.left()


@pytest.mark.parametrize("method", ["ControllerPublishVolume", "NodeStageVolume", "NodePublishVolume"])
def test_a_step_that_failed_after_it_took_effect_is_undone(site, storage, method):
    site.plugin()
    site.do("volume", "create", text=volume_file())
    storage.fault(method, "after-INTERNAL")
    once = "restart { attempts = 0 }\nreschedule {\nattempts = 0\nunlimited = false\n}"
    site.do("job", "run", "-detach", text=user_job(group=once))
    site.says(f"{method}: planted fault", "job", "why", "db")
    site.released()
    assert not storage.left() and not storage.lines("volumes/vol-data/log")


def test_the_agent_restarts_before_its_plugin_answers(site, storage):
    site.plugin()
    alloc = site.database()
    storage.fault("Probe", "UNAVAILABLE")
    site.agent.kill()
    site.agent.start()
    assert site.running()["ID"] == alloc["ID"]
    site.do("alloc", "restart", alloc["ID"])
    site.until("the restart", lambda: storage.lines("volumes/vol-data/log") == ["n1", "n1"])
    site.do("job", "stop", "db")
    site.says('waits for a healthy plugin "strict"', "volume", "status", "data")
    storage.fault("Probe")
    site.released()
    assert not storage.left()


def test_a_replacement_waits_for_the_release(two_nodes, storage):
    site = two_nodes
    site.plugin(nodes=2)
    first = site.database(group=on("node1"))
    storage.fault("NodeUnstageVolume", "hang")
    site.do("job", "run", "-detach", text=user_job(group=on("node2")))
    site.says("waits for node node1 to unmount it", "job", "why", "db")
    storage.fault("NodeUnstageVolume")
    assert site.running(besides=first)["Log"] == ["node1", "node2"]
    assert len(site.read("job", "status", "db")["Allocations"]) == 2


def test_the_plugin_is_stopped_before_its_users(site, storage):
    site.plugin()
    site.database()
    assert 'has 1 volume in use, such as "data"' in site.do("job", "stop", "monolith")
    site.do("job", "stop", "db")
    site.says("start the plugin", "volume", "status", "data")
    site.plugin()
    site.released()
    assert not storage.left()


@pytest.mark.parametrize("deadline", ["-force", "-deadline=2s"])
def test_a_drain_ends_the_plugin_last_even_after_its_deadline(site, storage, deadline):
    site.plugin()
    alloc = site.database()
    site.do("node", "drain", "-enable", deadline, "-detach", alloc["NodeID"])
    site.until("the plugin's end", lambda: site.read("plugin", "status", "strict")["NodesExpected"] == 0)
    assert not storage.left()


def test_the_only_controller_was_on_the_lost_node(two_nodes, storage):
    site = two_nodes
    site.plugin("node", nodes=2)
    site.plugin("controller", job=on("node1"))
    first = site.database(group=on("node1"))
    site.switch_off("node1")
    site.do("job", "run", "-detach", text=user_job())
    site.says('waits for a healthy controller of the plugin "strict"', "job", "why", "db")
    site.plugin("controller", job=on("node2"))
    assert site.running(besides=first)["Log"] == ["node1", "node2"]


def test_without_a_detach_a_silent_writer_keeps_its_claim_until_an_operator_ends_it(two_nodes, storage):
    site = two_nodes
    site.plugin(nodes=2, LACKS="attach")
    first = site.database()
    assert "is in use" in site.do("volume", "detach", "data", first["NodeName"], code=1)
    # only the agent dies, so the task goes on writing
    site.cluster.nodes[first["NodeName"]].kill()
    site.says("which may still write", "job", "why", "db")
    assert storage.lines("volumes/vol-data/log") == [first["NodeName"]]
    site.switch_off(first["NodeName"])
    site.do("volume", "detach", "data", first["NodeID"][:8])
    assert len(set(site.running(besides=first)["Log"])) == 2


def test_without_a_detach_the_claim_of_a_silent_writer_ends_after_stop_on_client_after(two_nodes):
    site = two_nodes
    site.plugin(nodes=2, LACKS="attach")
    first = site.database(group='disconnect { stop_on_client_after = "2s" }')
    site.switch_off(first["NodeName"])
    assert len(set(site.running(besides=first)["Log"])) == 2
