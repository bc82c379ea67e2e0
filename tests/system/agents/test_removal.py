"""Machines and users leave a cluster with one command each."""

import json
import subprocess

import psutil
import pytest

from tests.support.harness import wait_for
from tests.support.jobs import service

pytestmark = [pytest.mark.root, pytest.mark.timeout(600)]
JOB = """
job "store" {
  group "g" {
    volume "data" {
      type   = "host"
      source = "data"
    }
    task "t" {
      driver = "exec"
      volume_mount {
        volume      = "data"
        destination = "/data"
      }
      config {
        command = "/bin/sh"
        args    = ["-c", "echo ${node.unique.name} >>/data/starts; exec sleep 1000"]
      }
    }
  }
  update { min_healthy_time = "1s" }
  migrate { min_healthy_time = "1s" }
}"""


def form(first, *others, role):
    first.set_up("init", "-advertise", first.ip)
    for machine in others:
        machine.set_up("join", first.token("-role", role))


def nodes(server):
    return {node["Name"]: node for node in json.loads(server.as_root("node", "status", "-json"))}


def store_on(server, machine):
    volume = f'type = "host"\nname = "data"\nplugin_id = "mkdir"\nnode_id = "{nodes(server)[machine.name]["ID"]}"\n'
    server.as_root("volume", "create", "-", stdin=volume + 'parameters { mode = "0777" }')
    server.as_root("job", "run", "-", stdin=JOB)


def uninstall(machine, *options, **more):
    return machine.run("uninstall", "-yes", "-dir", str(machine.dir), *options, **more)


def processes(machine):
    commands = (" ".join(each.info["cmdline"] or ()) for each in psutil.process_iter(["cmdline"]))
    return [command for command in commands if str(machine.dir) in command]


def test_the_leader_of_two_servers_removes_itself_and_its_data_moves(machines):
    first, second, *_ = machines
    form(first, second, role="server")
    store_on(first, first)
    peers = ("operator", "raft", "list-peers", "-json")
    wait_for("two voters", lambda: sum(peer["Voter"] for peer in json.loads(first.as_root(*peers))) == 2, 90)
    assert "cluster remove m1" in uninstall(first, code=1)
    assert "data" in first.as_root("cluster", "remove", "-dry-run", "m1")
    assert nodes(second)["m1"]["SchedulingEligibility"] == "eligible"

    assert "cluster key is still on its disk" in first.as_root("cluster", "remove", "-yes", "m1")
    assert "removed already" in second.as_root("cluster", "remove", "-yes", "m1")
    assert "operator recover" not in first.status()
    uninstall(first)
    assert not processes(first)
    assert list(first.dir.glob("config/*.key"))
    assert list(nodes(second)) == ["m2"]
    second.as_root("var", "put", "has/quorum", "a=b")
    assert second.as_root("alloc", "exec", "-job", "store", "cat", "/data/starts", stdin="") == "m1\nm2\n"
    assert "only voter" in second.as_root("cluster", "remove", "-yes", "m2", code=1)


def test_a_dead_node_is_removed_once_its_volume_is_given_up_and_can_join_as_a_new_one(machines):
    server, node, *_ = machines
    form(server, node, role="node")
    store_on(server, node)
    uninstall(node, "-force")
    assert not processes(node)
    wait_for("its death", lambda: nodes(server)["m2"]["Status"] == "down", 200)
    assert "only copy" in server.as_root("cluster", "remove", "-yes", "m2", code=1)
    server.as_root("job", "stop", "store")
    server.as_root("volume", "delete", "-force", "data")
    server.as_root("cluster", "remove", "-yes", "m2")
    assert list(nodes(server)) == ["m1"]

    uninstall(node, "-purge")
    node.set_up("join", server.token())
    assert nodes(server)["m2"]["Status"] == "ready"


def test_a_node_stays_until_nothing_needs_it(machines):
    server, node, *_ = machines
    node.add_settings(f'client {{\nhost_volume "static" {{ path = "{node.home}" }}\n}}')
    form(server, node, role="node")
    server.as_root("node", "eligibility", "-disable", "m1")
    script = json.dumps(["-c", "test ${node.unique.name} = m2 && exec sleep 1000"])
    server.as_root("job", "run", "-", stdin=service("picky", command="/bin/sh", args=script))
    server.as_root("node", "eligibility", "-enable", "m1")
    remove = ("cluster", "remove", "-yes", "m2")
    assert '"static"' in server.as_root(*remove, code=1)
    assert '"picky" is not healthy' in server.as_root(*remove, "-leave-data", code=1)
    assert nodes(server)["m2"]["SchedulingEligibility"] == "eligible"
    node.restart_agent(lambda: uninstall(node, "-purge", code=1))

    server.as_root("job", "stop", "picky")
    server.as_root(*remove, "-leave-data")
    uninstall(node)
    assert "was removed from the cluster" in node.set_up("join", server.token(), code=1)


def test_a_service_without_another_place_stops_only_if_that_is_allowed(machines):
    server, node, *_ = machines
    form(server, node, role="node")
    server.as_root("node", "eligibility", "-disable", "m1")
    server.as_root("job", "run", "-", stdin=service("only", command="/bin/sleep", args='["1000"]'))
    assert "no place for all of default/only" in server.as_root("cluster", "remove", "-yes", "m2", code=1)
    server.as_root("cluster", "remove", "-yes", "-allow-outage", "m2")
    assert list(nodes(server)) == ["m1"]


def test_the_data_that_an_uninstallation_keeps_can_be_used_again(machines):
    server, *_ = machines
    form(server, role="node")
    store_on(server, server)
    alloc = next(server.dir.glob("data/alloc/*-*"))
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, env={"NOMAD_ALLOC_ID": alloc.name}) as survivor:
        assert f"process {survivor.pid}" in uninstall(server, "-purge", code=1)
    uninstall(server)
    form(server, role="node")
    read = ("alloc", "exec", "-job", "store", "cat", "/data/starts")
    wait_for("its second start", lambda: server.as_root(*read, stdin="", code=None) == "m1\nm1\n", 90)


def test_what_a_token_has_created_is_listed_and_can_be_revoked_later(machines):
    server, node, *_ = machines
    form(server, role="node")

    def as_user(token, *words, **more):
        return server.as_root("-token", token["SecretID"], *words, **more)

    create = ("acl", "token", "create", "-type", "management", "-json", "-name")
    alice, bob = (json.loads(server.as_root(*create, name)) for name in ("alice", "bob"))
    child = json.loads(as_user(alice, *create, "child"))
    grandchild = json.loads(as_user(child, *create, "grandchild"))
    join_token = as_user(grandchild, "cluster", "token").split()[-1]
    server.as_root("acl", "token", "delete", "child")

    said = server.as_root("acl", "token", "delete", "alice", code=None)
    assert "'grandchild'" in said and "join token" in said and "bob" not in said
    as_user(grandchild, "job", "status")
    server.as_root("acl", "token", "delete", "-cascade", alice["AccessorID"])
    as_user(grandchild, "job", "status", code=1)
    node.set_up("join", join_token, code=1)
    as_user(bob, "job", "status")
