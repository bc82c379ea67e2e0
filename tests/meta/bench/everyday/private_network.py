"""The workloads of `network`. The measuring programs run in the networks of the containers."""

import json
import os
import re
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path

import dns.exception
import dns.resolver

from tests.chaos.probes import addresses_of, in_network_of
from tests.chaos.programs import Failure, pause, retry, run
from tests.meta.bench.everyday.products import SHARE, fill_in
from tests.meta.bench.everyday.work import Row
from tests.support import images

_TURNS = 5
_SECONDS = 3
_BY_HAND = "by hand"
_IN_TURN = f"the median of {_TURNS} turns"
_THROUGHPUT = Row("between two machines", "Mbit/s", f"one stream of iperf3, {_IN_TURN}", "higher")
_ROUND_TRIP = Row("their round trip", "µs", f"100 bytes over TCP, {_IN_TURN}")
_RESOLVED = Row(
    "a replacement is resolved",
    "ms",
    f"from the start of its process, on the last node; the slowest of {_TURNS}",
)
_RESOLVED_AFTER_COMMAND = Row(
    "the same, from the command",
    "ms",
    f"from `job run` that moves it to another machine; the median of {_TURNS}",
)
_ROUTE = Row("a route on the ingress node", "requests/s", f"wrk with 32 connections, {_IN_TURN}", "higher")
_PRIVATE_RANGE = "10.83."
#: $own and $peer are the numbers of the machines. The MTU is that of encamp's tunnel.
_TUNNEL = """
ip link add wg0 type wireguard || systemd-run --quiet --unit=wg0 wireguard-go --foreground wg0
until wg show wg0 >/dev/null 2>&1; do sleep 0.1; done
wg set wg0 listen-port 51820 private-key $own.key \\
    peer "$(wg pubkey <$peer.key)" endpoint $endpoint:51820 allowed-ips 10.99.$peer.0/24
ip link set wg0 mtu 1420 up
ip route add 10.99.$peer.0/24 dev wg0
docker network create --subnet 10.99.$own.0/24 --opt com.docker.network.driver.mtu=1420 \\
    --opt com.docker.network.bridge.enable_ip_masquerade=false by-hand
iptables -I FORWARD -i wg0 -j ACCEPT
docker run --detach --name by-hand --network by-hand web:1 nc -ll -p 9001 -e sh -c 'exec cat' mark-by-hand
"""


def _submit(product, name, machine, *options):
    fill_in("private.nomad.hcl", name=name, machine=machine.name)
    product.command(" ".join(["job run", *options, "private.nomad.hcl"]))


def _container(machine, name):
    """The pid of its process. Raises: Failure."""
    processes = machine.processes(f"mark-{name}")
    if not processes:
        raise Failure(f"{name} does not run on {machine.name}")
    return processes[0].pid


def _address(pid, prefix):
    [address] = (address for address in addresses_of(pid) if address.startswith(prefix))
    return address


def _in(pid):
    return "nsenter", "--net", f"--target={pid}"


def connect_by_hand(first, second):
    for number in (1, 2):
        (SHARE / f"{number}.key").write_text(run("wg", "genkey"))
    for machine, peer, numbers in ((first, second, "own=1 peer=2"), (second, first, "own=2 peer=1")):
        machine.shell(f"set -e; {numbers} endpoint={peer.private_address}\n{_TUNNEL}")


def _megabits(client, server, address):
    listen = [*_in(server), "iperf3", "--server", "--one-off", "--forceflush"]
    with subprocess.Popen(listen, stdout=subprocess.PIPE) as listener:
        try:
            listener.stdout.readline()
            report = run(*_in(client), "iperf3", "--json", "--client", address, "--time", str(_SECONDS))
        finally:
            listener.kill()
    return json.loads(report)["end"]["sum_received"]["bits_per_second"] / 1e6


def _round_trip_us(client, _server, address):
    return 1000 * float(run(*_in(client), sys.executable, SHARE / "port_client.py", "query", address, "0"))


def in_turn(row, measures):
    """Yield the median of each. The one that begins a turn alternates."""
    samples = {name: [] for name in measures}
    for turn in range(_TURNS):
        for name in sorted(measures, reverse=turn % 2 == 1):
            samples[name].append(measures[name]())
    for name, values in samples.items():
        yield row, statistics.median(values), name


def _tunnels(product):
    _, first, second = product.machines
    connect_by_hand(first, second)
    ours = _container(first, first.name), _container(second, second.name)
    theirs = _container(first, "by-hand"), _container(second, "by-hand")
    paths = {
        "encamp": (*ours, _address(ours[1], _PRIVATE_RANGE)),
        _BY_HAND: (*theirs, _address(theirs[1], "10.99.")),
    }
    for path in paths.values():
        retry(partial(_round_trip_us, *path), 30)
    for row, measure in ((_THROUGHPUT, _megabits), (_ROUND_TRIP, _round_trip_us)):
        yield from in_turn(row, {name: partial(measure, *path) for name, path in paths.items()})


def _now_s():
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def _started_s(pid):
    ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19]
    return int(ticks) / os.sysconf("SC_CLK_TCK")


def _await_other_address(pid, old):
    """When the container's name server has first given only other addresses for `moving`, and those."""
    resolver = dns.resolver.Resolver(f"/proc/{pid}/root/etc/resolv.conf")
    deadline_s = _now_s() + 60
    while _now_s() < deadline_s:
        with suppress(dns.exception.DNSException):
            addresses = {record.address for record in resolver.resolve("moving.", lifetime=0.5)}
            if old not in addresses:
                return _now_s(), addresses
        pause(0.02)
    raise Failure("the name has not led to the replacement within a minute")


def _replacements(product):
    askers = [_container(machine, machine.name) for machine in product.machines]
    _submit(product, "moving", product.machines[0])
    address = _address(_container(product.machines[0], "moving"), _PRIVATE_RANGE)
    after_start_s, after_command_s = [], []
    for turn in range(1, _TURNS + 1):
        machine = product.machines[turn % len(product.machines)]
        with ThreadPoolExecutor(len(askers)) as pool:
            began_s = _now_s()
            waits = [
                pool.submit(in_network_of, pid, partial(_await_other_address, pid, address)) for pid in askers
            ]
            _submit(product, "moving", machine)
            times_s, answers = zip(*(wait.result() for wait in waits), strict=True)
        replacement = _container(machine, "moving")
        address = _address(replacement, _PRIVATE_RANGE)
        assert all(answer == {address} for answer in answers), answers
        # the name may be there before the process
        after_start_s.append(max(0, max(times_s) - _started_s(replacement)))
        after_command_s.append(max(times_s) - began_s)
    yield _RESOLVED, 1000 * max(after_start_s)
    yield _RESOLVED_AFTER_COMMAND, 1000 * statistics.median(after_command_s)


def _requests_a_second(ingress, mode):
    said = ingress.run("wrk", "-t1", "-c32", f"-d{_SECONDS}s", f"https://localhost/{mode}")
    assert "Non-2xx" not in said, said
    return float(re.search(r"Requests/sec: +(\S+)", said)[1])


def _routes(product):
    ingress = product.machines[0]
    tree = images.with_programs("nginx")
    tree.directory("var/lib/nginx")
    (SHARE / "nginx.tar").write_bytes(tree.bytes())
    ingress.run("docker", "import", "nginx.tar", "nginx:1")
    modes = {"encamp": "private", "bridge mode": "bridge"}
    for mode in modes.values():
        fill_in("routed.nomad.hcl", mode=mode)
        product.command("job run routed.nomad.hcl")
        retry(partial(ingress.run, "curl", "-q", "-fsSk", f"https://localhost/{mode}"), 60)
    yield from in_turn(
        _ROUTE, {name: partial(_requests_a_second, ingress, mode) for name, mode in modes.items()}
    )


def private_network(product):
    product.command("cluster network enable")
    for machine in product.machines:
        _submit(product, machine.name, machine)
    yield from _tunnels(product)
    yield from _replacements(product)
    yield from _routes(product)


PRIVATE_NETWORK = {work.__name__: work for work in (private_network,)}
