"""The round `behind-nat`: a machine at home serves a route, across a path that drops large packets silently."""

import hashlib
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.chaos import alerts, network
from tests.chaos.cluster import COUNTS, TASKS, Cluster
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure, expect, retry, run

_JOB = "home"
_HOST_NAME = "home.example.com"
_MEGABYTES = 100
_PATH_MTU = 1380
#: of WireGuard, UDP and IPv4.
_HEADERS = 60
_ROUTER = "nat"
_HOME_SUBNET = "192.168.7"
#: the router's address among the cluster's machines, before and after its change.
_FIRST_ADDRESS, _SECOND_ADDRESS = (f"{network.SUBNETS['lan']}.{number}" for number in (61, 62))
#: like most home routers, it clamps the MSS of the TCP that it sees, which does not help a tunnel.
_RULES = f"""
table ip router {{
  chain leaving {{ type nat hook postrouting priority srcnat; oifname lan masquerade random; }}
  chain arriving {{ type filter hook input priority 0; iifname lan drop; }}
  chain own {{ type filter hook output priority 0; ip protocol icmp drop; }}
  chain passing {{
    type filter hook forward priority 0
    ip protocol icmp drop
    iifname lan ct state != established drop
    tcp flags syn tcp option maxseg size set {_PATH_MTU - 40}
  }}
}}
"""
_FRAGMENTS = "ip frag-off & 0x3fff != 0"


class _AtHome(Machine):
    """Its only link leads to the router."""

    def plug_in(self) -> None:
        run("ip", "netns", "add", self.name)
        _ip(_ROUTER, f"link add home up type veth peer home netns {self.name}")
        _ip(_ROUTER, f"address add {_HOME_SUBNET}.1/24 dev home")
        _ip(self.name, "link set lo up")
        _ip(self.name, "link set home up")
        _ip(self.name, f"address add {_HOME_SUBNET}.2/24 dev home")
        _ip(self.name, f"route add default via {_HOME_SUBNET}.1")

    def unplug(self) -> None:
        _ip(_ROUTER, "link delete home")
        run("ip", "netns", "delete", self.name)


def _ip(namespace: str, line: str) -> None:
    run("ip", "-n", namespace, *line.split())


@contextmanager
def _router() -> Iterator[None]:
    network.plug_in(_ROUTER, 6, ["lan"], gateway=network.RESOLVER)
    try:
        inside = ("nsenter", f"--net=/run/netns/{_ROUTER}")
        run(*inside, "sysctl", "net.ipv4.ip_forward=1")
        run(*inside, "nft", "-f", "-", stdin=_RULES)
        _ip(_ROUTER, f"link set lan mtu {_PATH_MTU}")
        _set_outer_address(_FIRST_ADDRESS)
        # the router's own rules see only packets that it has reassembled
        with network.dropping(*(f'{side} "{_ROUTER}-lan" {_FRAGMENTS}' for side in ("iifname", "oifname"))):
            yield
    finally:
        network.unplug(_ROUTER, ["lan"])


def _set_outer_address(address: str) -> None:
    """The router forgets all connections with its old one."""
    _ip(_ROUTER, "-4 address flush dev lan")
    _ip(_ROUTER, f"address add {address}/24 dev lan")
    _ip(_ROUTER, f"route add default via {network.RESOLVER}")


def behind_nat(cluster: Cluster) -> None:
    with _router(), cluster.spare_machine(_AtHome) as machine:
        try:
            with cluster.operation("behind-nat"):
                cluster.enrol(machine, f"cluster join {cluster.encamp('cluster token').split()[-1]}")
                cluster.encamp("job run home/compose.yaml")
                _wait_for_route(cluster)
                _transfer(cluster)
                _require_lower_mtu(cluster, machine)
                _require_no_replica(cluster, machine)
            explains = alerts.of_silent(machine.name) + alerts.of_jobs(_JOB, "report")
            with cluster.fault("new-nat-address", explains=explains):
                _set_outer_address(_SECOND_ADDRESS)
                _wait_for_route(cluster)
                _transfer(cluster)
        finally:
            _leave(cluster, machine)


def _leave(cluster: Cluster, machine: Machine) -> None:
    with cluster.operation("remove"):
        if any(job["ID"] == _JOB for job in cluster.read("job status")):
            cluster.insist(f"job stop -purge -yes {_JOB}")
        if any(node["Name"] == machine.name for node in cluster.read("node status")):
            cluster.insist(f"cluster remove -yes {machine.name}")


def _wait_for_route(cluster: Cluster) -> None:
    began_s = time.monotonic()
    for ingress in cluster.machines:
        retry(lambda ingress=ingress: _curl(cluster, ingress, "/etc/passwd", "--max-time", "3"), 90)
    print(f"  all ingress nodes serve the route after {time.monotonic() - began_s:.0f} s")


def _curl(cluster: Cluster, ingress: Machine, path: str, *options: str | Path) -> str:
    trust = ("--cacert", network.ACME_ROOT, "--resolve", f"{_HOST_NAME}:443:{ingress.public_address}")
    return run("curl", "-q", "-fsS", *trust, *options, f"https://{_HOST_NAME}{path}", timeout_s=300)


def _transfer(cluster: Cluster) -> None:
    """Each ingress node passes an upload of new random bytes, and their download."""
    file = cluster.share / "transfer"
    for ingress in cluster.machines:
        content = os.urandom(_MEGABYTES * 10**6)
        checksum = hashlib.sha256(content).hexdigest()
        file.write_bytes(content)
        began_s = time.monotonic()
        stored = _curl(cluster, ingress, "/cgi-bin/upload", "--request", "POST", "--upload-file", file)
        if not stored.startswith(checksum):
            raise Failure(f"the upload through {ingress.name} has the checksum {stored}, and not {checksum}")
        uploaded_s = time.monotonic()
        file.unlink()
        _curl(cluster, ingress, "/tmp/upload", "--output", file)
        if hashlib.sha256(file.read_bytes()).hexdigest() != checksum:
            raise Failure(f"the download through {ingress.name} differs from the upload")
        file.unlink()
        times = f"{uploaded_s - began_s:.0f} s up, {time.monotonic() - uploaded_s:.0f} s down"
        print(f"  {_MEGABYTES} MB through {ingress.name}: {times}")


def _require_lower_mtu(cluster: Cluster, machine: Machine) -> None:
    cluster.timeline.remark(cluster.encamp("cluster network status"))
    nodes = cluster.read("cluster network status")["Nodes"]
    if [node["Name"] for node in nodes if node["IsBehindNAT"]] != [machine.name]:
        raise Failure(f"the status does not call only {machine.name} a node behind NAT: {nodes}")
    for node in nodes:
        for pair in node["Pairs"]:
            crosses_path = machine.name in (node["Name"], pair["PeerName"])
            is_lowered = 0 < pair["MTU"] <= _PATH_MTU - _HEADERS
            if is_lowered != crosses_path:
                raise Failure(
                    f"the status has the MTU {pair['MTU']} from {node['Name']} to {pair['PeerName']}"
                )


def _require_no_replica(cluster: Cluster, machine: Machine) -> None:
    """The ledger gets a fourth replica, which would prefer the machine that has none."""
    replicas = COUNTS["ledger"] - 1
    cluster.insist(f"job scale ledger front {replicas + 1}")
    try:
        expect("a further replica", lambda: bool(machine.processes(TASKS["ledger"])) or _has_grown(cluster))
        if machine.processes(TASKS["ledger"]):
            raise Failure(f"a replica of the ledger runs on {machine.name}, which its file does not name")
    finally:
        cluster.insist(f"job scale ledger front {replicas}")


def _has_grown(cluster: Cluster) -> bool:
    return cluster.instances()["ledger"] > COUNTS["ledger"]
