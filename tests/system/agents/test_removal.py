"""Machines and users leave a cluster with one command each."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import psutil
import pytest

from daemon.api.acl import TOKEN_PUT
from daemon.model.errors import PermissionDenied
from daemon.model.security.acl import Token
from daemon.rpc.local_agents import answers
from daemon.rpc.sync_client import Connection
from tests.support.banks import bank
from tests.support.engine import api, docker_engine, private_engine
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX
from tests.support.jobs import service

__all__ = ["docker_engine", "private_engine"]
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
      template {
        data        = "KEY={{ \\"secret\\" }}"
        destination = "secrets/env"
        env         = true
      }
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


def nodes_after_collection(server):
    server.as_root("system", "gc")
    return nodes(server)


def voters(server):
    return sum(
        peer["Voter"] for peer in json.loads(server.as_root("operator", "raft", "list-peers", "-json"))
    )


def store_on(server, machine):
    volume = f'type = "host"\nname = "data"\nplugin_id = "mkdir"\nnode_id = "{nodes(server)[machine.name]["ID"]}"\n'
    server.as_root("volume", "create", "-", stdin=volume + 'parameters { mode = "0777" }')
    server.as_root("job", "run", "-", stdin=JOB)


def uninstall(machine, *options, **more):
    return machine.run("uninstall", "-yes", "-dir", str(machine.dir), *options, **more)


def secrets_in_memory(alloc_id):
    return [file for place in ("/run", "/dev/shm") for file in Path(place).glob(f"encamp-0/*{alloc_id}*")]


def processes(machine):
    commands = (" ".join(each.info["cmdline"] or ()) for each in psutil.process_iter(["cmdline"]))
    return [command for command in commands if str(machine.dir) in command]


def test_the_leader_of_two_servers_removes_itself_and_its_data_moves(machines):
    first, second, *_ = machines
    form(first, second, role="server")
    store_on(first, first)
    wait_for("two voters", lambda: voters(first) == 2, 90)
    assert "cluster remove m1" in uninstall(first, code=1)
    assert "data" in first.as_root("cluster", "remove", "-dry-run", "m1")
    assert nodes(second)["m1"]["SchedulingEligibility"] == "eligible"

    assert "cluster key is still on its disk" in first.as_root("cluster", "remove", "-yes", "m1")
    assert "removed already" in second.as_root("cluster", "remove", "-yes", "m1")
    assert "operator recover" not in first.status()
    uninstall(first)
    assert not processes(first)
    assert list(first.dir.glob("config/*.key"))
    assert "was removed from its cluster" in first.set_up("init", code=1)
    assert list(nodes(second)) == ["m2"]
    second.as_root("var", "put", "has/quorum", "a=b")
    assert second.as_root("alloc", "exec", "-job", "store", "cat", "/data/starts", stdin="") == "m1\nm2\n"
    assert "only voter" in second.as_root("cluster", "remove", "-yes", "m2", code=1)


@pytest.mark.parametrize("is_collected", bank([True], [False]))
def test_a_dead_node_is_removed_once_its_volume_is_given_up_and_can_join_as_a_new_one(machines, is_collected):
    server, node, *_ = machines
    form(server, node, role="node")
    store_on(server, node)
    uninstall(node, "-force")
    assert not processes(node)
    wait_for("its death", lambda: nodes(server)["m2"]["Status"] == "down", 200)
    if is_collected:
        wait_for("its collection", lambda: "m2" not in nodes_after_collection(server))
    assert "only copy" in server.as_root("cluster", "remove", "-yes", "m2", code=1)
    server.as_root("job", "stop", "store")
    server.as_root("volume", "delete", "-force", "data")
    assert "Removed m2" in server.as_root("cluster", "remove", "-yes", "m2")
    assert list(nodes(server)) == ["m1"]
    assert "was removed from the cluster" in node.set_up("join", server.token(), code=1)

    (node.dir / "config/notes.txt").write_text("mine")
    uninstall(node, "-purge")
    assert [file.name for file in node.dir.glob("[cd]*/*")] == ["notes.txt"]
    node.set_up("join", server.token())
    assert nodes(server)["m2"]["Status"] == "ready"


@pytest.mark.parametrize("role", bank(["server"], ["node"]))
def test_the_removal_of_a_dead_machine_ends_its_alert_and_at_its_return_its_tasks(machines, role):
    first, second, dead, *_ = machines
    form(first, second, dead, role=role)
    if role == "server":
        wait_for("three voters", lambda: voters(first) == 3, 90)

    def alerts():
        return first.as_root("alerts", code=None)

    script = json.dumps(["-c", "echo $$ >$0/${node.unique.name}.pid; exec sleep 1000", str(dead.home)])
    job = service("everywhere", command="/bin/sh", args=script, type_="system")
    first.as_root("job", "run", "-", stdin=job)
    wait_for("its task", lambda: (dead.home / "m3.pid").exists() and (dead.home / "m3.pid").read_text())
    task = psutil.Process(int((dead.home / "m3.pid").read_text()))

    agent = dead.agent()
    agent.suspend()
    wait_for("its alert", lambda: f"{role} m3" in alerts(), 120)
    wait_for("its node's absence", lambda: nodes(first)["m3"]["Status"] == "down", 200)
    first.as_root("cluster", "remove", "-yes", "m3")
    wait_for("the end of its alerts", lambda: "m3" not in alerts(), 30)
    assert task.is_running()
    agent.resume()
    wait_for("the end of its task", lambda: not task.is_running(), 90)
    uninstall(dead)


def test_the_node_of_a_former_server_stays_in_the_cluster_until_its_volume_has_moved(machines):
    first, former, *_ = machines
    form(first, former, role="server")
    store_on(first, former)
    wait_for("two voters", lambda: voters(first) == 2, 90)
    first.as_root("operator", "raft", "remove-peer", "m2")
    wait_for("its verdict", lambda: "was removed" in former.as_root("job", "status", code=None), 60)
    assert "cluster remove m2" in uninstall(former, "-purge", code=1)

    assert "cluster key is still on its disk" in first.as_root("cluster", "remove", "-yes", "m2")
    assert first.as_root("alloc", "exec", "-job", "store", "cat", "/data/starts", stdin="") == "m2\nm1\n"
    uninstall(former, "-purge")


def test_a_node_that_was_away_while_its_server_was_replaced_joins_again(machines):
    old, new, node, *_ = machines
    form(old, node, role="node")
    id_ = nodes(old)["m3"]["ID"]

    def replace_server():
        wait_for("its absence", lambda: nodes(old)["m3"]["Status"] == "down", 200)
        new.set_up("join", old.token("-role", "server"))
        wait_for("two voters", lambda: voters(old) == 2, 90)
        assert "These nodes are down: m3" in old.as_root("cluster", "remove", "-yes", "m1")
        uninstall(old)

    node.restart_agent(replace_server)
    wait_for("its agent", lambda: any(map(answers, node.dir.glob("data/*.sock"))), 60)
    node.set_up("join", new.token())
    assert (nodes(new)["m3"]["ID"], nodes(new)["m3"]["Status"]) == (id_, "ready")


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


@pytest.mark.parametrize("has_left", bank([True], [False]))
def test_a_job_that_was_unwell_before_does_not_keep_the_node(machines, has_left):
    server, node, *_ = machines
    form(server, node, role="node")
    server.as_root("node", "eligibility", "-disable", "m1")
    script = json.dumps(["-c", "test ${NOMAD_ALLOC_INDEX} = 0 && exec sleep 1000"])
    policies = """
    restart { attempts = 0 }
    reschedule { delay = "30m" }
    migrate {
      max_parallel     = 2
      min_healthy_time = "1s"
    }"""
    job = service("lame", count=2, args=script, group=policies)
    without_deployment = job.replace('min_healthy_time = "100ms"', "max_parallel = 0")
    server.as_root("job", "run", "-detach", "-", stdin=without_deployment)
    wait_for("its failure", lambda: "degraded" in server.as_root("job", "status"))
    server.as_root("node", "eligibility", "-enable", "m1")
    if has_left:
        server.as_root("node", "drain", "-enable", "-yes", "-deadline", "5s", "m2")
    plan = server.as_root("cluster", "remove", "-dry-run", "m2", code=None)
    assert ('"lame" is degraded already' in plan) != has_left
    assert "Removed m2" in server.as_root("cluster", "remove", "-yes", "m2")


def test_a_service_without_another_place_stops_only_if_that_is_allowed(machines):
    server, node, *_ = machines
    form(server, node, role="node")
    server.as_root("node", "eligibility", "-disable", "m1")
    server.as_root("job", "run", "-", stdin=service("only", command="/bin/sleep", args='["1000"]'))
    assert "no place for all of default/only" in server.as_root("cluster", "remove", "-yes", "m2", code=1)
    server.as_root("cluster", "remove", "-yes", "-allow-outage", "m2")
    assert list(nodes(server)) == ["m1"]


def test_a_group_that_has_no_place_anyway_does_not_keep_a_node(machines):
    server, node, *_ = machines
    form(server, node, role="node")
    task = 'task "t" {\ndriver = "exec"\nconfig {\ncommand = "/bin/sleep"\nargs = ["1000"]\n}\n}'
    at_home = 'constraint {\nattribute = "${node.unique.name}"\nvalue = "home"\n}'
    job = f'job "split" {{\ngroup "web" {{\n{task}\n}}\ngroup "library" {{\n{at_home}\n{task}\n}}\n}}'
    server.as_root("node", "eligibility", "-disable", "m1")
    server.as_root("job", "run", "-", stdin=job, code=2)
    server.as_root("node", "eligibility", "-enable", "m1")
    assert "no place" not in server.as_root("cluster", "remove", "-dry-run", "m2")


@pytest.mark.parametrize(
    "kind", bank(['type = "system"'], ['type = "batch"\nperiodic { crons = ["0 4 1 1 *"] }'])
)
def test_a_job_of_another_kind_that_only_this_node_can_run_keeps_it(machines, kind):
    server, node, *_ = machines
    form(server, node, role="node")
    pinned = 'constraint {\nattribute = "${node.unique.name}"\nvalue = "m2"\n}'
    task = 'task "t" {\ndriver = "exec"\nconfig {\ncommand = "/bin/sleep"\nargs = ["1000"]\n}\n}'
    server.as_root("job", "run", "-detach", "-", stdin=f'job "tied" {{\n{kind}\n{pinned}\n{task}\n}}')
    assert "no place for all of default/tied" in server.as_root("cluster", "remove", "-yes", "m2", code=1)
    server.as_root("cluster", "remove", "-yes", "-allow-outage", "m2")


def test_only_the_node_itself_learns_of_its_removal(machines):
    server, node, *_ = machines
    form(server, node, role="node")
    server.as_root("cluster", "remove", "-yes", "m2")
    agent = node.agent()
    agent.terminate()
    agent.wait(60)
    file = next(node.dir.rglob("identity.json"))
    identity = json.loads(file.read_text())
    for secret in ("", "a guess"):
        file.write_text(json.dumps(identity | {"secret_id": secret}))
        assert "cannot tell" in uninstall(node, code=1)
    file.write_text(json.dumps(identity))
    uninstall(node)


def test_a_revoked_key_is_no_removal(machines):
    server, node, *_ = machines
    form(server, node, role="node")
    server.as_root("operator", "keys", "revoke", nodes(server)["m2"]["ID"])
    assert "add -force" in uninstall(node, "-purge", code=1)
    assert (node.dir / "data").exists()


def test_replicas_that_follow_a_volume_together_stop_only_if_that_is_allowed(machines):
    server, node, *_ = machines
    form(server, node, role="node")
    store_on(server, node)
    task = 'task "t" {\ndriver = "raw_exec"\nconfig {\ncommand = "/bin/sleep"\nargs = ["1000"]\n}\n}'
    web = f'colocate = true\ngroup "web" {{\ncount = 2\n{task}\n}}\ngroup "g"'
    server.as_root("job", "run", "-", stdin=JOB.replace('group "g"', web))
    assert "all replicas of store.web" in server.as_root("cluster", "remove", "-yes", "m2", code=1)


def test_a_colocated_job_moves_as_a_whole(machines):
    server, node, *_ = machines
    form(server, node, role="node")
    server.as_root("node", "eligibility", "-disable", "m1")
    task = 'task "t" {\ndriver = "raw_exec"\nconfig {\ncommand = "/bin/sleep"\nargs = ["1000"]\n}\n}'
    quick = 'update { min_healthy_time = "1s" }\nmigrate { min_healthy_time = "1s" }'
    job = f'job "pair" {{\ncolocate = true\n{quick}\ngroup "a" {{\n{task}\n}}\ngroup "b" {{\n{task}\n}}\n}}'
    server.as_root("job", "run", "-", stdin=job)
    server.as_root("node", "eligibility", "-enable", "m1")
    assert "Removed m2" in server.as_root("cluster", "remove", "-yes", "m2")


@pytest.mark.docker
def test_an_only_instance_keeps_running_if_no_other_node_has_its_image(
    machines, docker_engine, private_engine
):
    server, node, *_ = machines
    for machine, endpoint in ((server, docker_engine), (node, private_engine.endpoint)):
        machine.add_settings(f'plugin "docker" {{\nconfig {{ endpoint = "{endpoint}" }}\n}}')
    with closing(api(private_engine.endpoint)) as engine:
        engine.tag(BUSYBOX, "127.0.0.1:1/only-here")
    form(server, node, role="node")
    server.as_root("node", "eligibility", "-disable", "m1")
    config = 'image = "127.0.0.1:1/only-here"\npull_policy = "missing"\ncommand = "sleep"\nargs = ["1000"]'
    task = f'task "t" {{\ndriver = "docker"\nkill_timeout = "1s"\nconfig {{\n{config}\n}}\n}}'
    server.as_root(
        "job", "run", "-", stdin=f'job "built" {{\nupdate {{ min_healthy_time = "1s" }}\n{task}\n}}'
    )
    server.as_root("node", "eligibility", "-enable", "m1")
    assert 'on m1, job "built" could not start' in server.as_root("cluster", "remove", "-yes", "m2", code=1)
    allocs = json.loads(server.as_root("job", "allocs", "-json", "built"))
    assert [alloc["DesiredStatus"] for alloc in allocs] == ["run"]


def test_the_data_that_an_uninstallation_keeps_can_be_used_again(machines):
    server, *_ = machines
    form(server, role="node")
    store_on(server, server)
    alloc = next(server.dir.glob("data/alloc/*-*"))
    assert secrets_in_memory(alloc.name)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, env={"NOMAD_ALLOC_ID": alloc.name}) as survivor:
        assert f"process {survivor.pid}" in uninstall(server, "-purge", code=1)
    uninstall(server)
    assert not secrets_in_memory(alloc.name)
    form(server, role="node")
    read = ("alloc", "exec", "-job", "store", "cat", "/data/starts")
    wait_for("its second start", lambda: server.as_root(*read, stdin="", code=None) == "m1\nm1\n", 90)


@pytest.mark.parametrize("setting", bank(["host_volumes_dir"], ["alloc_dir", "state_dir"]))
def test_a_purge_names_the_data_that_it_leaves_outside_the_data_dir(machines, setting):
    server, *_ = machines
    disk = server.home / "disk"
    disk.mkdir()
    (server.dir / "config").mkdir(parents=True, exist_ok=True)
    (server.dir / "config/local.hcl").write_text(f'client {{ {setting} = "{disk}" }}')
    form(server, role="node")
    store_on(server, server)
    assert f"keep the {setting} {disk}" in uninstall(server, "-purge", "-dry-run")
    assert f"{disk} stays with its data" in uninstall(server, "-purge")
    assert any(disk.iterdir())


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
    config = json.dumps({"JWKSURL": "https://127.0.0.1:1/keys", "BoundAudiences": ["ci"]})
    method = ("-name", "sso", "-type", "JWT", "-max-token-ttl", "1h", "-token-locality", "local")
    as_user(child, "acl", "auth-method", "create", *method, "-config", config)
    as_user(
        child,
        "acl",
        "binding-rule",
        "create",
        "-auth-method",
        "sso",
        "-bind-type",
        "management",
        "-selector",
        "*",
    )
    server.as_root("acl", "token", "delete", "child")

    said = server.as_root("acl", "token", "delete", "alice", code=None)
    assert "'grandchild'" in said and "join token" in said and "bob" not in said
    assert "auth method 'sso'" in said
    assert "management binding rule" in said
    as_user(grandchild, "job", "status")
    server.as_root("acl", "token", "delete", "-cascade", alice["AccessorID"])
    as_user(grandchild, "job", "status", code=1)
    node.set_up("join", join_token, code=1)
    as_user(bob, "job", "status")


def test_a_cascade_also_revokes_what_is_created_meanwhile(machines):
    server, *_ = machines
    form(server, role="node")
    with Connection.open(f"ipc://{server.dir}/data/agent.sock") as connection:

        def create(secret):
            request = TOKEN_PUT.request(acl_token=Token(name="leaver", type="management"), token=secret)
            return connection.call(TOKEN_PUT, request).token

        def create_until_refused(secret):
            with suppress(PermissionDenied):
                for _ in range(3000):
                    secret = create(secret).secret_id

        first = create("")
        with ThreadPoolExecutor() as pool:
            creating = pool.submit(create_until_refused, create(first.secret_id).secret_id)
            server.as_root("acl", "token", "delete", "-cascade", first.accessor_id)
            creating.result()
    assert "leaver" not in server.as_root("acl", "token", "list")


def test_a_node_stays_while_the_destination_of_its_volume_is_down(machines):
    server, source, destination, *_ = machines
    form(server, source, destination, role="node")
    store_on(server, source)
    server.as_root("volume", "move", "data", "m3")
    uninstall(destination, "-force")
    wait_for("its death", lambda: nodes(server)["m3"]["Status"] == "down", 200)
    assert "only copy within reach" in server.as_root("cluster", "remove", "-yes", "m2", code=1)
