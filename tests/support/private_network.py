"""Machines in a private network, with jobs that say who they are, and questions asked from inside their allocations."""

import json
import os
import shutil
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

import dns.message
import pytest

from tests.support.harness import wait_for
from tests.support.members import members

needs_wireguard = pytest.mark.skipif(
    os.geteuid() != 0 or not all(map(shutil.which, ("nft", "wg", "wireguard-go"))),
    reason="needs root, nft, wg (Debian: wireguard-tools) and wireguard-go",
)
PORT = 7000
_NAME_SERVER = "172.26.64.1"
#: a packet that is dropped leaves nothing to wait for.
_DROPPED_S = 0.3
#: responds with its allocation's id over TCP and UDP; over TCP, after it has read everything, and as HTTP.
_RESPONDER = f"""
import os, socket, threading
own = os.environ["NOMAD_ALLOC_ID"].encode()
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("", {PORT}))
def datagrams():
    while True:
        udp.sendto(own, udp.recvfrom(65536)[1])
def serve(connection):
    with connection:
        while (data := connection.recv(65536)) and not data.endswith(b"\\r\\n\\r\\n"):
            pass
        connection.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + own if data else own)
threading.Thread(target=datagrams).start()
tcp = socket.create_server(("", {PORT}))
while True:
    threading.Thread(target=serve, args=(tcp.accept()[0],)).start()
"""


def bridge_name(machine):
    """The machines of all tests share /run."""
    return f"e{os.getpid()}{machine.name}"


def router(machine):
    return f"{bridge_name(machine)}-private"


@contextmanager
def prepared_machines(folder, count):
    with members(folder, count) as machines:
        (folder / "responder.py").write_text(_RESPONDER)
        for machine in machines:
            machine.add_settings(f'client {{\n bridge_network_name = "{bridge_name(machine)}"\n}}\n')
        try:
            yield machines
        finally:
            for machine in machines:
                subprocess.run(["ip", "netns", "delete", router(machine)], capture_output=True, check=False)


def found_cluster(first, *others):
    first.set_up("init", "-advertise", first.ip)
    tokens = [first.token() for _ in others]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda machine, token: machine.set_up("join", token), others, tokens))


def group(name, machine, network="", *, mode="private", more=""):
    return f"""
group "{name}" {{
  constraint {{
    attribute = "${{node.unique.name}}"
    value     = "{machine.name}"
  }}
  network {{
    mode = "{mode}"
    {network}
  }}
  {more}
  task "t" {{
    driver = "raw_exec"
    config {{
      command = "{sys.executable}"
      args    = ["-S", "{machine.home.parent / "responder.py"}"]
    }}
    resources {{
      cpu    = 20
      memory = 32
    }}
  }}
}}"""


class Instance(NamedTuple):
    id: str
    #: as `alloc status` shows it.
    address: str
    namespace: Path

    def resolve(self, name):
        return sorted(record.address for record in self._records(name, "A"))

    def names_of(self, address):
        return [str(record.target) for record in self._records(ip_address(address).reverse_pointer, "PTR")]

    def _records(self, name, kind):
        with socket_in(self.namespace, socket.SOCK_DGRAM) as client:
            client.settimeout(10)
            client.sendto(dns.message.make_query(name, kind).to_wire(), (_NAME_SERVER, 53))
            response = dns.message.from_wire(client.recv(4096))
        return [record for records in response.answer for record in records]

    def reaches(self, other, size=1):
        """Over TCP and UDP."""
        return all(
            ask(self.namespace, other.address, kind, size=size, wait_s=1.5) == other.id for kind in _KINDS
        )

    @property
    def bridge_address(self):
        listed = subprocess.check_output(
            ["nsenter", f"--net={self.namespace}", "ip", "-json", "-4", "address", "show", "eth0"]
        )
        return json.loads(listed)[0]["addr_info"][0]["local"]


_KINDS = (socket.SOCK_STREAM, socket.SOCK_DGRAM)


def run_job(machine, name, *groups, namespace="default"):
    """Returns the running instance of each group."""
    text = f'job "{name}" {{\nnamespace = "{namespace}"\nupdate {{\nmin_healthy_time = "0s"\n}}\n{"".join(groups)}\n}}'
    machine.as_root("job", "run", "-", stdin=text)
    return instances(machine, name, namespace)


def instances(machine, name, namespace="default"):
    allocs = json.loads(machine.as_root("job", "allocs", "-json", "-namespace", namespace, name))
    running = {}
    for alloc in allocs:
        if (alloc["ClientStatus"], alloc["DesiredStatus"]) == ("running", "run"):
            whole = json.loads(
                machine.as_root("alloc", "status", "-json", "-namespace", namespace, alloc["ID"])
            )
            (path,) = Path("/run/netns").glob(f"*-{alloc['ID']}")
            instance = Instance(alloc["ID"], whole["NetworkStatus"]["Address"], path)
            wait_for("its program", lambda: ask(path, "127.0.0.1", socket.SOCK_STREAM))  # noqa: B023
            running[alloc["TaskGroup"]] = instance
    return running


def namespace_of(machine):
    return Path(machine.net.at(machine.ip)[1].removeprefix("--net="))


def socket_in(namespace, kind):
    def enter_and_open():
        with open(namespace) as file:
            os.setns(file.fileno(), os.CLONE_NEWNET)
        return socket.socket(type=kind)

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(enter_and_open).result()


def ask(namespace, address, kind, *, port=PORT, size=1, wait_s=_DROPPED_S):
    """Who responds; "": nobody."""
    with socket_in(namespace, kind) as client:
        client.settimeout(wait_s)
        try:
            client.connect((address, port))
            client.sendall(b"?" * (size if kind == socket.SOCK_STREAM else min(size, 5000)))
            if kind == socket.SOCK_STREAM:
                client.shutdown(socket.SHUT_WR)
            return client.recv(100).decode()
        except OSError:
            return ""


def _udp_count(namespace):
    lines = subprocess.check_output(
        ["nsenter", f"--net={namespace}", "cat", "/proc/net/snmp"], text=True
    ).splitlines()
    _, received, without_port, *_ = [line for line in lines if line.startswith("Udp:")][1].split()
    return int(received) + int(without_port)


def gets_through(source, target, *addresses):
    """Whether a datagram from a namespace arrives in the instance, even if no reply could return."""
    before = _udp_count(target.namespace)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda address: ask(source, address, socket.SOCK_DGRAM), addresses or [target.address]))
    return _udp_count(target.namespace) > before


def pairs(machine):
    """(node, peer) -> what the node says about it."""
    status = json.loads(
        machine.run(
            "-address",
            f"ipc://{machine.dir}/data/agent.sock",
            "cluster",
            "network",
            "status",
            "-json",
            code=None,
        )
    )
    return {
        (node["Name"], pair["PeerName"]): pair for node in status["Nodes"] for pair in node["Pairs"] or ()
    }
