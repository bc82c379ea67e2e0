"""Job files in the shapes that were written for Consul do their work, with its names and ports, on a machine of the
test's own."""

import json
import shutil
import subprocess
from contextlib import contextmanager

import pytest

from contrib.cluster.local import LocalCluster
from tests.support.agent_fixtures import BOTH_ROLES, WITH_RAW_EXEC, make_agent, private_runtime_directory
from tests.support.engine import new_engine
from tests.support.harness import wait_for, with_word
from tests.support.images import BUSYBOX
from tests.support.jobs import service
from tests.support.own_network import HERE, needs_networks, neighbour, own_network, run
from tests.support.podman import podman_engine

__all__ = ["make_agent", "private_runtime_directory"]
pytestmark = [pytest.mark.root, pytest.mark.runc, needs_networks]

CONFIG = """
name = "alpha"
server {
  enabled = true
}
client {
  enabled           = true
  network_interface = "cable0"
  cni_path          = "/usr/lib/cni"
  cni_config_dir    = "%s"
}
consul {
  serve              = true
  public_kv_prefixes = ["public"]
}
"""
WEB = """
consul {}
shutdown_delay = "1ms"
network {
  port "http" { static = 8080 }
}
service {
  name     = "web"
  provider = "consul"
  port     = "http"
  tags     = ["blue"]
  check {
    type     = "tcp"
    interval = "1s"
    timeout  = "5s"
  }
}
"""
#: uses a name with a tag, the node's name, and the API by its name.
USE = (
    "for url in blue.web.service.consul:8080/page alpha.node.consul:8080/page "
    "consul.service.consul:8500/v1/kv/public/word?raw; do busybox wget -qO- http://$url; done"
)
USED = "page page public "
TEMPLATE = """
artifact { source = "http://web.service.consul:8080/page" }
template {
  destination = "local/seen"
  data        = <<EOT
{{ range nodes }}{{ .Node }}@{{ .Address }}{{ end }} {{ datacenters }} {{ len (node).Services }}
{{ range service "blue.web" }}{{ .Port }}{{ end }} {{ key "nomad/jobs/word" }} {{ len (tree "nomad/jobs") }}
EOT
}
"""


def with_web(agent):
    """Start the agent, with the service `web` and two variables."""
    agent.start()
    (agent.directory / "www").mkdir()
    (agent.directory / "www/page").write_text("page ")
    arguments = json.dumps(["httpd", "-f", "-p", "8080", "-h", str(agent.directory / "www")])
    agent.run("job", "run", agent.job(service(command="busybox", args=arguments, group=WEB)))
    agent.run("var", "put", "public", "word=public ")
    agent.run("var", "put", "nomad/jobs", "word=planted-secret")
    return agent


def output(agent, name, script=USE, *, driver="exec", config="", **blocks):
    """Run a script as a batch job, and return what it has printed."""
    job = service(
        name, driver=driver, type_="batch", args=json.dumps(["-c", f"{script}; echo end"]), **blocks
    )
    agent.run("job", "run", "-detach", agent.job(job.replace("config {", f"config {{\n{config}")))

    def printed():
        return "".join(
            path.read_text() for path in agent.data_dir.glob("alloc/*/alloc/logs/t.std*") if path not in old
        )

    old = agent.logs = getattr(agent, "logs", set())
    wait_for(
        name,
        lambda: "end\n" in printed(),
        detail=lambda: agent.run("job", "status", name).stdout + agent.tail(),
    )
    text = printed()
    agent.logs = set(agent.data_dir.glob("alloc/*/alloc/logs/t.std*"))
    return text.replace("end\n", "")


def fetch(url, at=""):
    words = (*(("nsenter", f"--net={at}") if at else ()), "busybox", "wget", "-qO-", url)
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


@pytest.fixture
def machine():
    with own_network(), neighbour() as other:
        yield other


def test_tasks_use_names_and_the_api_which_answers_no_other_machine(machine, make_agent, tmp_path):
    # the setting that the manual gives for raw_exec tasks on machines without systemd-resolved
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.86\n")
    agent = make_agent(CONFIG % tmp_path + WITH_RAW_EXEC, dev=False)
    mount = f'mount --bind {tmp_path}/resolv.conf /etc/resolv.conf && exec "$@"'
    agent.prefix = ("unshare", "--mount", "sh", "-c", mount, "sh")
    with_web(agent)
    assert not with_word("daemon.consul", agent.relatives()), "an API that nobody uses has no process"
    assert output(agent, "raw", driver="raw_exec") == USED
    seen = output(agent, "files", "cat local/page local/seen", task=TEMPLATE)
    assert seen == f"page alpha@{HERE} [dc1] 1\n8080 planted-secret 1\n"
    assert "public" in fetch(f"http://{HERE}:8500/v1/kv/?keys")
    assert [each["Key"] for each in json.loads(fetch("http://127.0.0.1:8500/v1/kv/?recurse"))] == [
        "public/word"
    ]
    assert "403" in fetch(f"http://{HERE}:8500/v1/catalog/services", at=machine)


@pytest.mark.long
def test_exec_tasks_in_every_network_and_a_process_of_the_api_that_dies(machine, make_agent, tmp_path):
    ipam = {"type": "host-local", "subnet": "10.97.0.0/24", "dataDir": str(tmp_path / "ipam")}
    lan = {"cniVersion": "1.0.0", "name": "lan", "type": "bridge", "isDefaultGateway": True, "ipam": ipam}
    (tmp_path / "lan.conf").write_text(json.dumps(lan))
    agent = with_web(make_agent(CONFIG % tmp_path + WITH_RAW_EXEC, dev=False))
    for mode in ("host", "bridge", *(["cni/lan"] if shutil.which("bridge", path="/usr/lib/cni") else [])):
        assert output(agent, mode[:3], group=f'network {{ mode = "{mode}" }}') == USED, mode
    own = 'network {\n dns { servers = ["192.0.2.1"] }\n}'
    assert output(agent, "own", "grep nameserver /etc/resolv.conf", group=own) == "nameserver 192.0.2.1\n"
    [process] = with_word("daemon.consul", agent.relatives())
    process.kill()
    wait_for("a new process", lambda: "blue" in fetch("http://127.0.0.1:8500/v1/catalog/services"))
    agent.kill()
    wait_for("its end", lambda: not with_word("daemon.consul", agent.relatives()))
    agent.start()
    wait_for("the catalog", lambda: "blue" in fetch("http://127.0.0.1:8500/v1/catalog/services"))
    assert "Traceback" not in agent.log.read_text()


@pytest.mark.long
def test_without_the_setting_nothing_changes_and_job_run_names_it(machine, make_agent):
    agent = make_agent(BOTH_ROLES + 'consul { address = "127.0.0.1:8500" }', dev=False).start()
    assert not {"53", "8500", "8600"} & {
        line.split()[4].rpartition(":")[2] for line in run("ss", "-Hlntu").splitlines()
    }
    assert "127.0.0.86" not in output(agent, "plain", "cat /etc/resolv.conf")
    done = agent.run(
        "job", "run", "-detach", agent.job(service(driver="exec", task='env { DB = "db.service.consul" }'))
    )
    assert "consul { serve = true }" in done.stdout + done.stderr


@pytest.fixture
def engine(machine):
    with new_engine() as engine:
        yield engine


@pytest.mark.long
@pytest.mark.docker
def test_containers_in_every_network(engine, make_agent, tmp_path):
    run("docker", "-H", engine.endpoint, "network", "create", "mine")
    plugin = f'plugin "docker" {{\n config {{ endpoint = "{engine.endpoint}" }}\n}}'
    agent = with_web(make_agent(CONFIG % tmp_path + WITH_RAW_EXEC + plugin, dev=False))

    def in_docker(name, script=USE, config="", **blocks):
        return output(agent, name, script, driver="docker", config=f'image = "{BUSYBOX}"\n{config}', **blocks)

    assert in_docker("default") == USED
    assert in_docker("host", config='network_mode = "host"') == USED
    assert in_docker("mine", config='network_mode = "mine"') == USED
    assert in_docker("bridge", group='network { mode = "bridge" }') == USED
    assert in_docker("gateway", "wget -qO- http://172.17.0.1:8500/v1/kv/public/word?raw") == "public "
    own = in_docker("own", "grep ^nameserver /etc/resolv.conf", 'dns_servers = ["192.0.2.1"]')
    assert own == "nameserver 192.0.2.1\n"


@pytest.mark.long
@pytest.mark.podman
def test_podman_containers_in_the_default_and_the_host_network(machine, make_agent, tmp_path):
    # started here, so that it is on the test's machine
    with contextmanager(podman_engine.__wrapped__)() as podman:
        plugin = f'plugin "podman" {{\n config {{ socket_path = "{podman.endpoint}" }}\n}}'
        agent = with_web(make_agent(CONFIG % tmp_path + WITH_RAW_EXEC + plugin, dev=False))
        for name, line in (("default", ""), ("host", 'network_mode = "host"')):
            assert output(agent, name, driver="podman", config=f'image = "{BUSYBOX}"\n{line}') == USED, name
        agent.clean_up()


@pytest.mark.long
def test_a_node_answers_without_its_servers_and_follows_the_next_leader(machine, tmp_path):
    cluster = LocalCluster(tmp_path, nodes=1)
    node = cluster.nodes["node1"]
    cluster.write()
    with (node.place / "agent.hcl").open("a") as config:
        config.write("\nconsul { serve = true }\n")

    def services():
        text = fetch("http://127.0.0.1:8500/v1/catalog/services")
        return json.loads(text) if text.startswith("{") else {}

    def register(name):
        (tmp_path / "job.hcl").write_text(service(name, group=f'service {{ name = "{name}" }}'))
        cluster.run("job", "run", "-detach", str(tmp_path / "job.hcl"))
        wait_for(name, lambda: name in services(), detail=(node.place / "agent.log").read_text)

    try:
        for member in cluster.members.values():
            member.start()
        wait_for("the node", lambda: cluster.ready_nodes() == 1)
        register("first")
        url = "http://127.0.0.1:8500/v1/catalog/service/nomad?tag=rpc"
        wait_for("all servers", lambda: len(json.loads(fetch(url))) == 3)
        for server in cluster.servers.values():
            server.kill()
        assert "first" in services()
        for server in cluster.servers.values():
            server.start()
        wait_for("a leader", lambda: cluster.ready_nodes() == 1)
        register("second")
    finally:
        cluster.stop()
