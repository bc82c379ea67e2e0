"""The private network with the kernel's WireGuard: `make test-guest STORY=private_network`.

The node `guest` is the service. The node `other` is a second agent, in a network namespace.
The tests build on each other.
"""

import json
import os
from pathlib import Path

import pytest

from tests.system.guest import image
from tests.system.guest.machine import running

PREPARE = r"""
systemctl mask docker.service docker.socket containerd.service podman.service podman.socket
cat > /etc/systemd/system/cable.service <<END
[Unit]
Before=encamp.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip netns add other
ExecStart=ip link add lan up type veth peer lan netns other
ExecStart=ip address add 10.0.0.1/24 dev lan
ExecStart=ip route add default via 10.0.0.254
ExecStart=ip -n other link set lo up
ExecStart=ip -n other link set lan up
ExecStart=ip -n other address add 10.0.0.2/24 dev lan
ExecStart=ip -n other route add default via 10.0.0.254

[Install]
WantedBy=multi-user.target
END
systemctl enable cable
mkdir -p /srv/other/config
echo 'client { bridge_network_name = "other" }' > /srv/other/config/local.hcl
"""
ON_OTHER = "nsenter --net=/run/netns/other env XDG_CONFIG_HOME=/srv/other"
JOB = """
job "echo" {
  update { min_healthy_time = "1s" }

  group "server" {
    constraint {
      attribute = "${node.unique.name}"
      value     = "other"
    }
    network {
      mode    = "private"
      aliases = ["server"]
    }
    task "server" {
      driver      = "exec"
      kill_signal = "SIGKILL"
      config {
        command = "/usr/bin/python3"
        args = ["-c", <<-END
          import socket, threading
          def echo_datagrams():
              udp = socket.socket(type=socket.SOCK_DGRAM)
              udp.bind(("", 7007))
              while True:
                  udp.sendto(*udp.recvfrom(9000))
          threading.Thread(target=echo_datagrams).start()
          listener = socket.create_server(("", 7007))
          while True:
              with listener.accept()[0] as tcp:
                  tcp.sendall(tcp.recv(100000, socket.MSG_WAITALL))
          END
        ]
      }
    }
  }

  group "client" {
    constraint {
      attribute = "${node.unique.name}"
      value     = "guest"
    }
    network { mode = "private" }
    task "client" {
      driver      = "exec"
      kill_signal = "SIGKILL"
      config {
        command = "/bin/sleep"
        args    = ["infinity"]
      }
    }
  }
}
"""
#: both messages are larger than the tunnel's MTU.
CLIENT = """
import os, socket
sent = os.urandom(100000)
tcp = socket.create_connection(("server", 7007), 5)
tcp.sendall(sent)
assert tcp.makefile("rb").read() == sent
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.settimeout(5)
udp.sendto(sent[:3000], ("server", 7007))
assert udp.recv(9000) == sent[:3000]
"""


@pytest.fixture(scope="module")
def guest(tmp_path_factory):
    cache = Path(os.environ["ENCAMP_TEST_CACHE"], "guest")
    with running(cache, image.with_checkout(cache, tmp_path_factory.mktemp("network"), PREPARE)) as machine:
        yield machine


def assert_connected_by_the_kernel(guest):
    guest.wait("encamp cluster network status")
    nodes = json.loads(guest.run("encamp cluster network status -json 2>/dev/null"))["Nodes"]
    assert [(node["Name"], node["Implementation"]) for node in nodes] == [
        ("guest", "kernel"),
        ("other", "kernel"),
    ]
    assert [(pair["State"], pair["MTU"]) for node in nodes for pair in node["Pairs"]] == [
        ("connected", 1420)
    ] * 2
    assert "wg-encamp" in guest.run("ip -n encamp-private link show type wireguard")


def assert_echoes(guest):
    guest.wait(f"encamp exec -no-i echo/client /usr/bin/python3 -c '{CLIENT}'")


def test_two_nodes_connect_without_wireguard_go(guest):
    guest.run("if command -v wireguard-go; then false; fi")
    guest.run("encamp cluster init -advertise 10.0.0.1 -no-ingress")
    token = guest.run("encamp cluster token 2>/dev/null").split()[-1]
    guest.run(f"{ON_OTHER} encamp cluster join -dir /srv/other -name other {token}")
    guest.run("encamp cluster network enable")
    assert_connected_by_the_kernel(guest)


def test_tcp_and_udp_reach_a_name_on_the_other_node(guest):
    guest.write("/srv/echo.nomad.hcl", JOB)
    guest.run("encamp job run /srv/echo.nomad.hcl")
    assert_echoes(guest)


def test_the_agent_restores_a_deleted_tunnel(guest):
    guest.run("ip -n encamp-private link delete wg-encamp")
    assert_echoes(guest)


def test_the_network_returns_after_a_reboot(guest):
    guest.run("echo ENCAMP_LEAVE_DEADLINE=5s >> /etc/default/encamp")
    guest.reboot()
    guest.run(f"setsid -f {ON_OTHER} encamp agent -config /srv/other/config >>/srv/other/agent.log 2>&1")
    assert_echoes(guest)
    assert_connected_by_the_kernel(guest)
