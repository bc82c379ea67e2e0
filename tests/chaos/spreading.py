"""The round `spread`: the Django project of docs/manual/deploy.md goes from one machine to several."""

import os
import re
import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from itertools import count, product

from tests.chaos import alerts, audits, faults, network, probes, shipping
from tests.chaos.checks import RESTART_S
from tests.chaos.clients import Repeated
from tests.chaos.cluster import Cluster
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure, at_once, expect, pause, run
from tests.chaos.reader import read_page, section
from tests.chaos.shipping import JOB, SITE, Alice
from tests.chaos.timeline import Request

_WEB = f"{JOB}.wsgi"
_DATABASE = "postgres -h 0.0.0.0"
#: in each query, and in each page.
_PLAIN_TEXTS = (b"guestbook_visit", b"Hello, visitor")
#: PostgreSQL responds to this request for TLS with one of two letters.
_SSL_REQUEST = struct.pack("!II", 8, 80877103)
_SSL_REPLIES = (b"S", b"N")
_FAILED_SHARE_MAX = 0.01
_SHARED_MEDIA = "services: {web: {volumes: ['media:/app/media']}}\nvolumes: {media: {}}\n"
_TOGETHER = 'All 2 replicas of "web" are on one node, because they share the volume guestbook-media'


def spread(cluster: Cluster) -> None:
    with shipping.with_alice(cluster, installs=False) as alice:
        with cluster.operation("first-deploy"):
            alice.deploy_first()
            alice.add_replica()
        with cluster.operation("spread"):
            with _no_plain_text(cluster), _visiting(cluster, cluster.machines) as visits:
                _spread_out(cluster, alice)
                pause(10)
            _judge_release(cluster, visits)
            _audit_database(cluster)
            # a one-off run finds the database by its name too
            alice.shell(f"encamp once {JOB}/web python manage.py migrate --check")
        _lose_a_replica(cluster)


@contextmanager
def _visiting(cluster: Cluster, ingresses: list[Machine]) -> Iterator[list[Request]]:
    """Ten requests a second, at each ingress node in turn, also while earlier ones hang."""
    timeline = cluster.timeline
    turns = count()
    visits = []

    def visit() -> None:
        start_s = timeline.now_s()
        error = ""
        try:
            cluster.clients.fetch(SITE, ingresses[next(turns) % len(ingresses)])
        except Failure as failure:
            error = str(failure)
            timeline.remark(f"{JOB}: {error}")
        visits.append(Request(start_s, timeline.now_s(), JOB, error))

    with Repeated(visit, 0.1):
        yield visits


# ---- the release ----


def _spread_out(cluster: Cluster, alice: Alice) -> None:
    if cluster.running(_WEB) != cluster.running(_DATABASE):
        raise Failure("the project is on several machines without `spread`")
    page = section(read_page("deploy.md", {}), "On several machines")
    addition = re.search(r"(?s)```yaml\n(.*?)```", page)[1]
    shown = re.search(r"(?s)```text\n(.*?)```", page)[1]
    file = alice.shell("cat compose.yaml")
    alice.laptop.write(f"{JOB}/compose.yaml", addition + file)
    alice.laptop.write(f"{JOB}/media.yaml", _SHARED_MEDIA)
    _require_in_plan(alice, "-f media.yaml compose.yaml", _TOGETHER)
    _require_in_plan(alice, ".", shown)
    alice.shell("encamp deploy")
    expect("a replica on each of two machines", lambda: len(cluster.running(_WEB)) == 2)


def _require_in_plan(alice: Alice, arguments: str, shown: str) -> None:
    """The plan has these lines, with any machines."""

    def comparable(text: str) -> str:
        return " ".join(re.sub(r"\bm\d\b", "*", text).split())

    # it exits with 1 if it would change something
    plan = alice.shell(f"encamp job plan {arguments} 2>&1 || test $? = 1")
    for line in shown.splitlines():
        if comparable(line) not in comparable(plan):
            raise Failure(f"`job plan {arguments}` did not print {line!r}, but:\n{plan}")


def _judge_release(cluster: Cluster, visits: list[Request]) -> None:
    """The database restarts once. Meanwhile Django responds with 500, and no other request may fail."""
    failed = sorted(visit for visit in visits if visit.error)
    seconds = failed[-1].start_s - failed[0].start_s if failed else 0
    summary = f"{len(failed)} of {len(visits)} requests failed within {seconds:.0f} s of the release"
    print(f"  {summary}")
    if seconds > RESTART_S or not all(visit.error.startswith("status 500") for visit in failed):
        cluster.timeline.report(1, "planned-outage", JOB, summary)


# ---- what others see ----


def _plain_texts(packets: bytearray) -> list[bytes]:
    return [text for text in _PLAIN_TEXTS if text in packets]


@contextmanager
def _no_plain_text(cluster: Cluster) -> Iterator[None]:
    sender, receiver, _ = cluster.machines
    with probes.capturing() as control:
        with probes.in_network_of(sender.pid, partial(socket.socket, type=socket.SOCK_DGRAM)) as plain:
            plain.sendto(b" ".join(_PLAIN_TEXTS), (receiver.private_address, 9))
    if _plain_texts(control) != list(_PLAIN_TEXTS):
        raise Failure("the capture misses plain text that one machine sends to another")
    with probes.capturing() as packets:
        yield
    print(f"  the switches have seen {len(packets) / 1e6:.0f} MB")
    for text in _plain_texts(packets):
        cluster.timeline.report(5, "plain-text", JOB, f"{text.decode()!r} has passed between the machines")


def _postgres_at(pid: int, addresses: set[str], ports: set[int]) -> list[probes.Target]:
    responding = []
    for address in addresses:
        replies = probes.replies(pid, list(product([address], ports)), _SSL_REQUEST)
        responding += [target for target, reply in replies.items() if reply in _SSL_REPLIES]
    return responding


def _audit_database(cluster: Cluster) -> None:
    """PostgreSQL responds to the replicas, but to no machine, container of Docker, or computer outside."""
    [host] = cluster.running(_DATABASE)
    own_addresses = probes.addresses_of(host.processes(_DATABASE)[0].pid)
    for machine in cluster.running(_WEB):
        if not _postgres_at(machine.processes(_WEB)[0].pid, own_addresses, {5432}):
            raise Failure(f"the probe does not find PostgreSQL from the replica on {machine.name}")
    addresses = set(own_addresses)
    ports = {5432}
    origins = {"outside": os.getpid(), **cluster.strangers()}
    for machine in cluster.machines:
        addresses |= probes.addresses_of(machine.pid)
        ports.update(audits.possible_ports(machine))
        origins[machine.name] = machine.pid

    def probe(origin: str) -> None:
        for address, port in _postgres_at(origins[origin], addresses, ports):
            message = f"PostgreSQL responds to {origin} at {address}:{port}"
            cluster.timeline.report(5, "open-port", JOB, message)

    with _routed_through(host, addresses):
        at_once(probe, origins)
    print(f"  {len(origins)} origins have tried {len(ports)} ports at {len(addresses)} addresses")


@contextmanager
def _routed_through(machine: Machine, addresses: set[str]) -> Iterator[None]:
    """A neighbour in the private network can send packets for any address to a machine."""
    switched = tuple(f"{subnet}." for subnet in network.SUBNETS.values())
    inner = [address for address in addresses if not address.startswith(switched)]
    for address in inner:
        run("ip", "route", "add", address, "via", machine.private_address)
    try:
        yield
    finally:
        for address in inner:
            run("ip", "route", "delete", address)


# ---- a machine fails ----


def _lose_a_replica(cluster: Cluster) -> None:
    victim = next(machine for machine in cluster.running(_WEB) if not machine.processes(_DATABASE))
    others = [machine for machine in cluster.machines if machine is not victim]
    with faults.losing(cluster, "power-loss", victim, alerts.of_jobs(JOB)):
        try:
            with _visiting(cluster, others) as visits:
                # the ingress nodes have open connections to both replicas
                pause(3)
                lost_s = cluster.timeline.now_s()
                victim.lose_power()
                pause(60)
        finally:
            victim.boot()
    afterwards = [visit for visit in visits if visit.end_s >= lost_s]
    errors = [visit.error for visit in afterwards if visit.error]
    slowest_s = max(visit.end_s - visit.start_s for visit in afterwards)
    summary = f"{len(errors)} of {len(afterwards)} requests failed in the minute after the power loss"
    print(f"  {summary}; the slowest took {slowest_s:.1f} s")
    if len(errors) >= _FAILED_SHARE_MAX * len(afterwards):
        cluster.timeline.report(3, "outage-in-fault", JOB, f"{summary}, the first with: {errors[0]}")
    expect("all jobs to serve", cluster.is_whole)
