"""The service mesh with real agents, bridge networks and proxies."""

import re
import signal
import subprocess
import sys
from contextlib import ExitStack

import pytest

from contrib.cluster.local import LocalCluster, relatives
from daemon.proxy.table import LOG
from tests.support.disks import disk
from tests.support.engine import docker_engine
from tests.support.harness import ROOT, port_of, wait_for, with_word
from tests.support.images import BUSYBOX, REDIS
from tests.support.machines import network
from tests.support.own_network import ask, needs_networks, own_network

__all__ = ["docker_engine"]

pytestmark = [pytest.mark.root, needs_networks]

PAGE = (ROOT / "docs/manual/connect.md").read_text()
EXAMPLES = {text.split('"')[1]: text for text in re.findall(r"^```hcl\n(.*?)^```$", PAGE, re.M | re.S)}
COMMANDS = [
    line for text in re.findall(r"^```shell\n(.*?)^```$", PAGE, re.M | re.S) for line in text.splitlines()
]
SECRET = "plain-text-password"
#: answers each line with its first argument.
SERVER = """
import socketserver, sys
class Answer(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            self.wfile.write(sys.argv[1].encode() + b" " + line)
socketserver.ThreadingTCPServer.daemon_threads = True
socketserver.ThreadingTCPServer(("127.0.0.1", 5432), Answer).serve_forever()
"""
#: asks on a new connection again and again, and writes down each answer.
CLIENT = f"""
import os, socket, sys, time
host, port = os.environ["NOMAD_UPSTREAM_ADDR_my-db"].split(":")
while True:
    try:
        with socket.create_connection((host, int(port)), 30) as sock:
            sock.sendall(b"{SECRET}\\n")
            said = sock.makefile().readline().strip() or "nothing"
    except OSError as error:
        said = type(error).__name__
    with open(sys.argv[1], "a") as notes:
        print(said, file=notes)
    time.sleep(0.05)
"""
#: keeps one connection, and sends a line on it for each line of its input.
TRANSFER = """
import socket, sys
with socket.create_connection(("127.0.0.1", 15432), 30) as sock:
    answers = sock.makefile()
    for line in sys.stdin:
        sock.sendall(line.encode())
        print(answers.readline().strip(), flush=True)
"""
#: prints all packets of eth0 until its input ends.
CAPTURE = """
import select, socket, sys
sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
sock.bind(("eth0", 0))
print(flush=True)
with open(sys.argv[1], "wb", 0) as file:
    while sock in select.select([sock, sys.stdin], [], [])[0]:
        file.write(sock.recv(65536))
"""


def job(name, node, script, argument, service, *, namespace="default", count=1):
    return f"""
job "{name}" {{
  namespace = "{namespace}"
  constraint {{
    attribute = "${{node.unique.name}}"
    value = "{node}"
  }}
  update {{ min_healthy_time = "100ms" }}
  group "g" {{
    count = {count}
    shutdown_delay = "1s"
    network {{ mode = "bridge" }}
    service {{
      name = "{name}"
      {service}
    }}
    task "t" {{
      driver = "raw_exec"
      config {{
        command = "{sys.executable}"
        args = ["-S", "{script}", "{argument}"]
      }}
    }}
  }}
}}
"""


DATABASE = """port = "5432"
connect {
  sidecar_service {}
}
check {
  type = "tcp"
  expose = true
  interval = "1s"
  timeout = "20s"
}"""
FRONT_END = """connect {
  sidecar_service {
    proxy {
      upstreams {
        destination_name = "my-db"
        destination_namespace = "default"
        local_bind_port = 15432
      }
    }
  }
}"""


def proxies(directory):
    return with_word("daemon.proxy", relatives(directory))


@pytest.mark.timeout(300)
def test_a_front_end_reaches_its_database_whatever_happens(tmp_path):
    cluster = LocalCluster(tmp_path / "cluster", servers=1, nodes=2, subnet="10.77.0")
    near, far = cluster.nodes.values()
    for name, text in (("server", SERVER), ("client", CLIENT)):
        (tmp_path / f"{name}.py").write_text(text)

    def encamp(*words, expected=0):
        done = cluster.run(*words, timeout_s=120)
        assert done.returncode == expected, f"{done.stdout}{done.stderr}{told()}"
        return done.stdout

    def told():
        return "".join(f"\n{path}:\n{path.read_text()[-2500:]}" for path in tmp_path.glob("cluster/**/*.log"))

    def submit(text):
        (tmp_path / "job.hcl").write_text(text)
        encamp("job", "run", str(tmp_path / "job.hcl"))

    def answers(name="web"):
        return (tmp_path / name).read_text().splitlines() if (tmp_path / name).exists() else []

    def hear(answer, name="web"):
        known = len(answers(name))
        wait_for(f"{name} to hear {answer}", lambda: answers(name)[known:].count(answer) >= 3, detail=told)

    def table(node):
        return (node.place / "data/client/proxy/table").read_bytes()

    with ExitStack() as cleaning:
        net = cleaning.enter_context(network(*(member.address for member in cluster.members.values())))
        for member in cluster.members.values():
            member.prefix = net.at(member.address)
        small = cleaning.enter_context(disk(far.place / "data/client", 32))
        cleaning.callback(cluster.stop)
        cluster.start()
        wait_for("the nodes", lambda: cluster.ready_nodes() == 2, detail=told)
        assert not proxies(tmp_path)
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        capture = [*far.prefix, sys.executable, "-c", CAPTURE, str(tmp_path / "packets")]
        cleaning.enter_context(subprocess.Popen(capture, **pipes)).stdout.readline()

        submit(job("my-db", "node2", tmp_path / "server.py", "one", DATABASE, count=2))
        submit(job("web", "node1", tmp_path / "client.py", tmp_path / "web", FRONT_END))
        hear(f"one {SECRET}")
        submit(job("my-db", "node2", tmp_path / "server.py", "two", DATABASE, count=2))
        hear(f"two {SECRET}")

        [client] = with_word(str(tmp_path / "client.py"), relatives(tmp_path))
        inside = ["nsenter", f"--net=/proc/{client.pid}/ns/net", sys.executable, "-c", TRANSFER]
        transfer = cleaning.enter_context(subprocess.Popen(inside, **pipes))

        def goes_on(word):
            print(word, file=transfer.stdin, flush=True)
            assert transfer.stdout.readline() == f"two {word}\n"
            hear(f"two {SECRET}")

        goes_on("before")
        pids = {each.pid for each in proxies(tmp_path)}
        # the front end's node misses the rotation
        near.kill()
        root_id = encamp("connect", "rotate").split()[2].encode()
        wait_for("new certificates", lambda: table(far).count(root_id) == 2, detail=told)
        goes_on("rotated")
        near.start()
        wait_for("new certificates", lambda: table(near).count(root_id) == 2, detail=told)
        far.kill()
        goes_on("killed")
        far.start()
        wait_for("both agents", lambda: "missing" not in cluster.run("connect", "status").stderr, detail=told)
        goes_on("back")
        assert {each.pid for each in proxies(tmp_path)} == pids and len(pids) == 2
        assert set(answers()) == {f"one {SECRET}", f"two {SECRET}"}, "a request has failed"

        packets = (tmp_path / "packets").read_bytes()
        assert packets.count(b"\x17\x03\x03") > len(answers()) and SECRET.encode() not in packets

        # no proxy can start while its log cannot be opened
        log = near.place / "data/client/proxy" / LOG
        log.unlink()
        log.mkdir()
        proxies(near.place)[0].send_signal(signal.SIGKILL)
        said = f"the proxy of the service mesh does not respond: [Errno 21] Is a directory: '{log}'"
        wait_for(
            "the explanation", lambda: f"on node node1, {said}" in encamp("job", "why", "web"), detail=told
        )
        assert not cluster.read("job", "why", "-json", "web")["Ok"]
        assert said in " ".join(cluster.run("connect", "status").stderr.split())
        log.rmdir()
        wait_for("another proxy", lambda: {each.pid for each in proxies(tmp_path)} - pids, detail=told)
        hear(f"two {SECRET}")
        wait_for(
            "health", lambda: "healthy: 1 allocation running" in encamp("job", "why", "web"), detail=told
        )

        encamp("namespace", "apply", "shop")
        submit(job("web", "node1", tmp_path / "client.py", tmp_path / "foreign", FRONT_END, namespace="shop"))
        hear("ConnectionResetError", "foreign")
        assert not any(SECRET in each for each in answers("foreign"))
        assert "are denied" in encamp("job", "why", "-namespace", "shop", "web")
        assert any(each["Denied"] for each in cluster.read("connect", "status", "-json"))
        # from here on, the database's node cannot store its table
        small.fill()
        proxies(far.place)[0].send_signal(signal.SIGKILL)
        stored = table(far)
        encamp("intention", "create", "shop/web", "my-db")
        assert "default/web => default/my-db" in encamp("intention", "create", "-deny", "web", "my-db")
        hear(f"two {SECRET}", "foreign")
        hear("ConnectionResetError")
        assert encamp("intention", "check", "web", "my-db", expected=2).startswith("Denied, by the intention")
        links = {each["Source"]: each for each in cluster.read("connect", "status", "-json")}
        assert links["default/web"]["Denied"] and not links["default/web"]["Allowed"]
        assert links["shop/web"]["Connections"]
        assert table(far) == stored
        small.free()
        wait_for("the table on disk", lambda: table(far) != stored, detail=told)

        for words in (("web",), ("-namespace", "shop", "web"), ("my-db",)):
            encamp("job", "stop", *words)
        wait_for("the proxies to exit", lambda: not proxies(tmp_path), detail=told)
        assert not list(tmp_path.glob("cluster/*/data/client/proxy/table"))


LEGACY = """
job "legacy" {
  group "old" {
    network {
      port "http" {}
    }
    service {
      name = "legacy"
      port = "http"
    }
    task "old" {
      driver = "raw_exec"
      config {
        command = "python3"
        args = ["-m", "http.server", "${NOMAD_PORT_http}"]
      }
    }
  }
}
"""
EXPOSE = re.search(r"^    expose \{.*?^    \}", PAGE, re.M | re.S)[0].replace("/metrics", "/")


def test_the_guide_works_with_its_gateways_and_an_exposed_path(make_agent):
    def status(port, path="/"):
        words = ["curl", "-sI", "-m", "10", f"http://127.0.0.1:{port}{path}"]
        return subprocess.run(words, capture_output=True, text=True, check=False).stdout[9:12]

    def port(job, label):
        return next(
            port_of(each, label)
            for each in agent.running(job)
            if f"'{label}'" in str(each["AllocatedResources"])
        )

    with own_network():
        agent = make_agent().start()
        quick = '{\n  update { min_healthy_time = "100ms" }\n'
        count = (
            EXAMPLES["count"].replace("{\n", quick, 1).replace('"bridge"', '"bridge"\nport "metrics" {}', 1)
        )
        count = count.replace("sidecar_service {}", f"sidecar_service {{\nproxy {{\n{EXPOSE}\n}}\n}}")
        legacy = 'upstreams {\ndestination_name = "legacy"\nlocal_bind_port = 8081\n}\n'
        agent.job(count.replace("upstreams {", legacy + "upstreams {"), "count.nomad.hcl")
        agent.run("job", "run", "-detach", agent.job(LEGACY))
        for line in COMMANDS:
            agent.run(*line.replace("'", "").split()[1:])
        wait_for("an answer", lambda: "200 OK" in agent.run("job", "logs", "count").stdout, detail=agent.tail)
        assert (status(port("count", "metrics")), status(port("count", "metrics"), "/local")) == (
            "200",
            "404",
        )
        assert "HTTP" not in ask("127.0.0.1", port("count", "connect-proxy-count-db"))

        agent.run("job", "run", agent.job(EXAMPLES["gateways"].replace("{\n", quick, 1)))
        assert status(port("gateways", "public")) == "200"
        web = next(each["ID"] for each in agent.running("count") if each["TaskGroup"] == "web")
        inside = ("alloc", "exec", web, "/bin/sh", "-c", "curl -sI $NOMAD_UPSTREAM_ADDR_legacy")
        wait_for(
            "the legacy service",
            lambda: "200 OK" in agent.run(*inside, check=False).stdout,
            detail=agent.tail,
        )
        assert (
            "encamp_connect_connections_total"
            in agent.run("operator", "metrics", "-format", "prometheus").stdout
        )
        for name in ("gateways", "count"):
            assert agent.json("job", "why", "-json", name)["Ok"]
        assert agent.stop() == 0
        assert not proxies(agent.directory)


CONTAINERS = f"""
job "cache" {{
  update {{ min_healthy_time = "100ms" }}
  group "redis" {{
    network {{ mode = "bridge" }}
    service {{
      name = "redis"
      port = "6379"
      connect {{
        sidecar_service {{}}
      }}
    }}
    task "redis" {{
      driver = "docker"
      config {{
        image = "{REDIS}"
      }}
    }}
  }}
  group "client" {{
    network {{ mode = "bridge" }}
    service {{
      name = "client"
      {FRONT_END.replace("my-db", "redis")}
    }}
    task "client" {{
      driver = "docker"
      config {{
        image = "{BUSYBOX}"
        command = "sh"
        args = ["-c", "while :; do (echo PING; sleep 1) | nc 127.0.0.1 ${{NOMAD_UPSTREAM_PORT_redis}}; done"]
      }}
    }}
  }}
}}
"""


@pytest.mark.long
@pytest.mark.docker
def test_containers_reach_each_other_through_the_mesh(make_agent, docker_engine):
    plugin = f'plugin "docker" {{\n  config {{\n    endpoint = "{docker_engine}"\n  }}\n}}\n'
    with own_network():
        agent = make_agent(plugin).start()
        agent.run("job", "run", agent.job(CONTAINERS), limit_s=90)
        wait_for("an answer", lambda: "+PONG" in agent.run("job", "logs", "cache").stdout, detail=agent.tail)
        agent.run("job", "stop", "-yes", "cache")
        assert agent.stop() == 0
