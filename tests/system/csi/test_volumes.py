"""CSI volumes from their file to their end, with real agents, real mounts and the strict plugin."""

import pytest

from tests.support.csikit import PASSWORD, Site, user_job, volume_file
from tests.support.harness import Agent

pytestmark = pytest.mark.root


def test_a_volume_from_its_creation_to_its_deletion(site, storage):
    site.plugin()
    options = 'capacity_min = "1MiB"\nmount_options {\nfs_type = "ext4"\nmount_flags = ["sync"]\n}'
    assert "external ID vol-data" in site.do("volume", "create", text=volume_file(more=options))
    site.do("job", "run", "-detach", text=user_job(volume='mount_options { mount_flags = ["hard"] }'))
    alloc = site.running()
    assert storage.lines("volumes/vol-data/log") == ["n1"]
    assert storage.lines("staged/vol-data/n1") == ["ext4 hard"]
    assert alloc["ID"][:8] in site.do("volume", "status", "data")
    assert "is in use by allocation" in site.do("volume", "delete", "-yes", "data", code=1)
    site.do("job", "stop", "db")
    site.do("volume", "delete", "-yes", "data")
    steps = (
        "Create ControllerPublish NodeStage NodePublish NodeUnpublish NodeUnstage ControllerUnpublish Delete"
    )
    assert storage.calls() == [f"{each}Volume n1" for each in steps.split()]
    assert not (storage.root / "volumes/vol-data").exists() and "No dynamic" in site.do("volume", "status")
    assert not list((site.agent.data_dir / "csi/node/strict/per-alloc").iterdir())
    # the plugin's own job has the password in its environment
    stored = (each.read_bytes() for each in site.agent.data_dir.rglob("*") if each.is_file())
    assert not any(f'password":"{PASSWORD}'.encode() in each or b"password\xb5" in each for each in stored)


@pytest.mark.long
def test_data_follows_a_drain_and_then_the_death_of_its_node(two_nodes, storage):
    site = two_nodes
    site.plugin(nodes=2)
    first = site.database()
    site.do("node", "drain", "-enable", first["NodeID"])
    assert not [each for each in storage.left() if first["NodeName"] in each], (
        "the drain ended before the release"
    )
    second = site.running(besides=first)
    assert second["Log"] == [first["NodeName"], second["NodeName"]] and len(set(second["Log"])) == 2
    site.do("node", "drain", "-disable", first["NodeID"])
    site.switch_off(second["NodeName"])
    third = site.running(besides=second)
    assert third["Log"] == [*second["Log"], first["NodeName"]]
    assert storage.left("attached") == [f"attached/vol-data/{first['NodeName']}"]


@pytest.mark.long
def test_nodes_share_a_registered_volume_of_a_plugin_without_a_controller(two_nodes, storage):
    site, mode = two_nodes, "multi-node-multi-writer"
    site.plugin("node", nodes=2, LACKS="controller stage")
    assert "cannot create volumes" in site.do("volume", "create", text=volume_file(), code=1)
    (storage.root / "volumes/share").mkdir()
    site.do(
        "volume",
        "register",
        text=volume_file(mode=mode, more='external_id = "share"\ncontext { share = "share" }'),
    )
    site.do("job", "run", text=user_job(mode=mode, group="count = 2\nconstraint { distinct_hosts = true }"))
    site.until("both", lambda: sorted(storage.lines("volumes/share/log")) == ["node1", "node2"])
    site.do("job", "run", text=user_job("reader", mode=mode, volume="read_only = true"))
    assert sorted(site.running("reader")["Log"]) == ["node1", "node2"], "it has read, and could not write"
    for job in ("db", "reader"):
        site.do("job", "stop", job)
    site.do("volume", "deregister", "data")
    assert not storage.left() and len(storage.lines("volumes/share/log")) == 2


@pytest.mark.long
def test_each_allocation_gets_its_own_volume_in_its_zone(two_nodes, storage):
    site = two_nodes
    site.plugin(nodes=2, ZONE="${node.unique.name}")
    for index, zone in enumerate(("node2", "node1")):
        where = f'topology_request {{\nrequired {{\ntopology {{ segments {{ zone = "{zone}" }} }}\n}}\n}}'
        site.do("volume", "create", text=volume_file(f"data[{index}]", more=where))
    site.do("job", "run", "-detach", text=user_job(volume="per_alloc = true", group="count = 3"))
    logs = [f"volumes/vol-data[{index}]/log" for index in range(2)]
    site.until("both", lambda: list(map(storage.lines, logs)) == [["node2"], ["node1"]])
    site.says('missing CSI volume "data[2]"', "job", "why", "db")
    site.do("volume", "create", text=volume_file("data[2]"))
    site.until("the third", lambda: storage.lines("volumes/vol-data[2]/log"))


@pytest.mark.long
def test_what_a_plugin_refuses_is_shown_and_leaves_no_volume(site, storage):
    assert "no healthy task" in site.do("volume", "create", text=volume_file(), code=1)
    site.plugin()
    refused = site.do("volume", "create", text=volume_file(more='parameters { tier = "unknown" }'), code=1)
    assert "there is no such tier" in refused
    assert "there is no volume" in site.do(
        "volume", "register", text=volume_file(more='external_id = "x"'), code=1
    )
    assert site.read("volume", "status") == []
    storage.fault("CreateVolume", "after-die")
    site.do("volume", "create", text=volume_file())
    assert len(storage.calls("CreateVolume")) == 3 and len(list((storage.root / "volumes").iterdir())) == 1


@pytest.mark.long
def test_a_plugin_that_never_answers_is_restarted(site, storage):
    storage.fault("Probe", "UNAVAILABLE")
    site.do("job", "run", "-detach", text=storage.plugin_job(block='health_timeout = "1s"'))
    [alloc] = site.until("its allocation", lambda: site.read("job", "status", "monolith")["Allocations"])
    site.says("is not ready after 1 s", "alloc", "status", alloc["ID"])
    storage.fault("Probe")
    site.says("1/1", "plugin", "status")


@pytest.mark.long
def test_a_plugin_that_lies_starts_no_task_and_loses_no_data(site, storage):
    site.plugin()
    site.do("volume", "create", text=volume_file())
    storage.fault("NodePublishVolume", "lie")
    site.do("job", "run", "-detach", text=user_job(group='restart {\nattempts = 99\ndelay = "1s"\n}'))
    site.says("nothing is mounted", "job", "why", "db")
    storage.fault("NodePublishVolume")
    assert site.running()["Log"] == ["n1"]
    storage.fault("NodeUnpublishVolume", "lie")
    site.do("job", "stop", "db")
    site.says("the plugin has left", "volume", "status", "data")
    site.do("system", "gc")
    assert storage.lines("volumes/vol-data/log") == ["n1"] and not storage.calls("ControllerUnpublish")
    storage.fault("NodeUnpublishVolume")
    site.released()


@pytest.mark.long
def test_a_call_that_hangs_holds_up_no_other_job(site, storage):
    site.plugin()
    site.database()
    storage.fault("NodeUnpublishVolume", "hang")
    site.do("job", "stop", "db")
    site.until("the call", lambda: storage.calls("NodeUnpublish"))
    site.do("volume", "create", text=volume_file("other"))
    site.do("job", "run", text=user_job("web").replace('"data"', '"other"'))
    storage.fault("NodeUnpublishVolume")
    site.released()


@pytest.mark.long
def test_a_node_that_has_lost_its_local_state_still_unmounts(site, storage):
    site.plugin()
    site.database()
    storage.fault("NodeUnpublishVolume", "UNAVAILABLE")
    site.do("job", "stop", "db")
    site.agent.kill()
    for each in site.agent.data_dir.glob("client/state.db*"):
        each.unlink()
    storage.fault("NodeUnpublishVolume")
    site.agent.start()
    site.released()
    assert not storage.left()


@pytest.mark.long
@pytest.mark.parametrize("fault", ["", "INTERNAL"])
def test_a_development_agent_removes_its_directory_but_no_data_of_a_volume(
    storage, tmp_path_factory, monkeypatch, fault
):
    # a short path: if that of the socket is too long, the agent puts it elsewhere
    (temporary := tmp_path_factory.mktemp("dev") / "tmp").mkdir()
    monkeypatch.setenv("TMPDIR", str(temporary))
    agent = Agent(temporary.parent)
    agent.config.write_text("ports {\n rpc = 0\n http = 0\n}\nconsul { serve = false }")
    site = Site(storage, lambda *words: agent.run(*words, check=False), agent.tail)
    try:
        agent.start(wait=False)
        agent.socket = site.until("its socket", lambda: next(temporary.glob("encamp-dev-*/agent.sock"), None))
        site.until("its node", agent.node_ready)
        site.plugin()
        site.database()
        storage.fault("NodeUnpublishVolume", fault)
        assert agent.stop() == 0
        assert len(storage.lines("volumes/vol-data/log")) == 1 and not agent.socket.parent.exists()
        assert bool(storage.left("staged", "published")) == bool(fault)
    finally:
        agent.clean_up()
