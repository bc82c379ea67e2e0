"""An engine's default network is reported when its containers reach no other machine, or a port has lost its rule."""

import asyncio
import subprocess
import sys
from contextlib import closing

import pytest

from daemon.aio.scope import Scope
from daemon.node.network import engine_networks
from daemon.node.network.engine_networks import EngineNetworks
from tests.support.engine import api, new_engine
from tests.support.images import BUSYBOX
from tests.support.own_network import HERE, THERE, needs_networks, neighbour, own_network, run

pytestmark = [pytest.mark.root, pytest.mark.docker, needs_networks]

#: a command that changes the machine, and a word of the report after it.
STEPS = [
    ("true", ""),
    ("sysctl net.ipv4.ip_forward=0", "IP forwarding"),
    ("sysctl net.ipv4.ip_forward=1", ""),
    (
        "nft 'table inet own { chain forward { type filter hook forward priority 0; policy drop; }; }'",
        "inet own",
    ),
    ("nft delete table inet own", ""),
    ("iptables -P FORWARD DROP && iptables -F FORWARD", "chain FORWARD"),
    # as ufw, encamp and Docker have them
    ("iptables -A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT", "chain FORWARD"),
    ("iptables -A FORWARD -p icmp -j ACCEPT && iptables -A FORWARD -i encamp -j ACCEPT", "chain FORWARD"),
    ("iptables -A FORWARD -i br-0123456789ab -j ACCEPT", "chain FORWARD"),
    ("iptables -N own && iptables -A FORWARD -j own && iptables -A own -i docker+ -j ACCEPT", ""),
    ("iptables -F own && iptables -A own ! -i encamp -j ACCEPT", ""),
    ("iptables -F own && iptables -A own -m conntrack ! --ctstate INVALID -j ACCEPT", ""),
    ("iptables -P FORWARD ACCEPT && iptables -I FORWARD -j REJECT", "chain FORWARD"),
    ("iptables -D FORWARD 1", ""),
    ("nft flush ruleset; iptables -t nat -F", "systemctl restart docker"),
    # what Podman does when it starts another container
    ("iptables -t nat -A POSTROUTING -s 172.17.0.0/16 -j MASQUERADE", "systemctl restart docker"),
]
LISTEN = "import socket, time; s = socket.create_server(('', 80)); print(flush=True); time.sleep(600)"
CONNECT = "import socket, sys; socket.create_connection((sys.argv[1], 80), 2)"


def connects(place, address):
    """`place`: an option of nsenter."""
    words = ["nsenter", place, sys.executable, "-c", CONNECT, address]
    return subprocess.run(words, capture_output=True, check=False).returncode == 0


def test_the_report_agrees_with_what_a_container_reaches(tmp_path):
    with own_network(), neighbour() as there, new_engine() as engine:
        networks = EngineNetworks("encamp", tmp_path / "record")
        with closing(api(engine.endpoint)) as client:
            published = client.create_host_config(port_bindings={80: (HERE, 80)})
            container = client.create_container(BUSYBOX, ["httpd", "-f"], ports=[80], host_config=published)
            client.start(container)
            pid = client.inspect_container(container)["State"]["Pid"]
        listen = ["nsenter", f"--net={there}", sys.executable, "-c", LISTEN]
        with subprocess.Popen(listen, stdout=subprocess.PIPE) as server:
            try:
                server.stdout.readline()
                for command, word in STEPS:
                    run("sh", "-c", command)
                    report = networks.check([80])
                    assert bool(report) == bool(word) and word in report, (command, report)
                    reaches_out = connects(f"--net=/proc/{pid}/ns/net", THERE)
                    assert reaches_out == (not word or "MASQUERADE" in command), command
            finally:
                server.kill()


async def test_a_restart_of_the_agent_does_not_end_a_report_but_a_boot_does(tmp_path, monkeypatch):
    machine = {"rules": "-s 172.17.0.0/16 -j MASQUERADE", "boot": "first"}
    monkeypatch.setattr(engine_networks, "_CHECK_S", 0.01)
    monkeypatch.setattr(engine_networks, "boot_id", lambda: machine["boot"])
    monkeypatch.setattr(engine_networks, "_bridges_with_containers", lambda: [("docker0", "172.17.0.0/16")])
    monkeypatch.setattr(engine_networks, "_nat_rules", lambda: machine["rules"])
    file = tmp_path / "record"

    def started():
        networks = EngineNetworks("encamp", file)
        networks.load()
        return networks

    async with asyncio.timeout(60), Scope("agent") as scope:
        scope.spawn(started().watch(list, lambda: None), "watch")
        while not file.exists():
            await asyncio.sleep(0.01)
        machine["rules"] = ""
        while "were removed" not in started().blockage:
            await asyncio.sleep(0.01)
    assert "were removed" in started().check([])
    machine["boot"] = "second"
    assert not started().blockage and "were removed" not in started().check([])
