"""What goes wrong. Each fault ends by itself, and no operator repairs its consequences."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import psutil

from tests.chaos import alerts, network, operations
from tests.chaos.checks import ALERT_S, NODE_ALERT_S
from tests.chaos.cluster import COUNTS, FRONT, ROUTED, STORE, TASKS, Cluster
from tests.chaos.machine import FIREWALLS, Machine
from tests.chaos.programs import Failure, Refusal, Skipped, at_once, pause, retry, run, wait_until
from tests.chaos.timeline import FAILOVER_S, JOBS, Explained
from tests.support.disks import Disk

#: long enough to see whether encamp has worked around a fault, and for systemd's watchdog.
BRIEF_S = FAILOVER_S + 25
#: long enough for an outage that must be reported.
LONG_S = ALERT_S + 30
#: after a time without a quorum, the servers are slower to notice a lost node. The next round must not meet that.
_GRACE_S = 50
#: to replace or avoid a process that hangs.
_HUNG_S = 30
#: for an agent to restore what another program has removed from the network of its tasks.
_REPAIR_S = 15
_TUNNEL_PORT = 4651

# ---- processes ----


class Process(NamedTuple):
    #: a part of its command line; empty for the container engine, which has its own.
    pattern: str
    #: the jobs whose requests pass through it. The control plane has none.
    serves: tuple[str, ...] = ()
    #: the kinds of alert about its machine that its failure explains.
    node_alerts: tuple[str, ...] = ("agent",)


PROCESSES = {
    "agent": Process("agent -config"),
    "evaluator": Process("-m daemon.evaluation.worker"),
    "supervisor": Process("-m plugins.supervisor", node_alerts=("agent", "driver")),
    "http": Process("-m daemon.http"),
    "dns": Process("-m daemon.node.dns"),
    "ingress": Process("-m daemon.ingress", ROUTED, ("agent", "ingress")),
    "caddy": Process("caddy run", ROUTED, ("agent", "ingress")),
    "proxy": Process("-m daemon.proxy", ROUTED),
    "docker": Process("", ("notes", "ledger"), ("agent", "driver")),
    "tunnel": Process("wireguard-go", ("ledger",), ("network",)),
    "shop": Process(TASKS["shop"], ("shop",), ()),
    "db": Process(TASKS["db"], ("db",), ()),
}


def _find(cluster: Cluster, name: str) -> tuple[Machine, psutil.Process]:
    """On the victim if it has such a process, or else on another machine."""
    if name == "tunnel":
        if Path("/sys/module/wireguard").exists():
            raise Skipped("this kernel has WireGuard, so the tunnel is no process")
    machines = [cluster.victim(), *cluster.machines]
    pattern = PROCESSES[name].pattern or cluster.engine.process

    def search() -> tuple[Machine, psutil.Process]:
        for machine in machines:
            processes = machine.processes(pattern)
            if processes:
                # the supervisor's parent has the same command line, as do the others' newly forked children
                return machine, processes[1 if name == "supervisor" and len(processes) > 1 else 0]
        raise Failure(f"no machine has a process {name!r}")

    return retry(search, 90)


@contextmanager
def _suspended(processes: list[psutil.Process]) -> Iterator[None]:
    for process in processes:
        with suppress(psutil.NoSuchProcess):
            process.suspend()
    try:
        yield
    finally:
        for process in processes:
            with suppress(psutil.NoSuchProcess):
                process.resume()


def _alerts_of_process(cluster: Cluster, name: str, machine: Machine) -> tuple[Explained, ...]:
    if name == "agent":
        return cluster.alerts_of_losing(machine)
    jobs = PROCESSES[name].serves
    if name == "supervisor":
        jobs = cluster.jobs_on(machine)
    elif name == "evaluator":
        jobs = ("report",)  # only its launches need a placement all the time
    return alerts.of_node(machine.name, *PROCESSES[name].node_alerts) + alerts.of_jobs(*jobs)


def _closed_to_newcomers(cluster: Cluster, name: str, machine: Machine) -> tuple[str, ...]:
    """Without its agent, a node does not learn of new replicas, and so does not let them reach the ledger's store."""
    is_closed = name == "agent" and machine.processes(STORE)
    return ("ledger",) if is_closed else ()


def kill(name: str, cluster: Cluster) -> None:
    machine, process = _find(cluster, name)
    explains = _alerts_of_process(cluster, name, machine)
    disturbs = PROCESSES[name].serves + _closed_to_newcomers(cluster, name, machine)
    with cluster.fault(f"kill-{name}", machine, disturbs=disturbs, explains=explains):
        with suppress(psutil.NoSuchProcess):
            process.kill()
        pause(20)


def suspend(name: str, cluster: Cluster) -> None:
    machine, process = _find(cluster, name)
    # nothing can take the place of the database, so its outage can only be reported
    interrupts = ("db",) if name == "db" else ()
    elsewhere = None
    if name == "agent":
        # earlier drains and failures may have left several instances on this machine
        elsewhere = COUNTS["shop"] - len(cluster.values_in("shop", "NOMAD_ALLOC_ID", machine))
    with cluster.fault(
        f"suspend-{name}",
        machine,
        disturbs=PROCESSES[name].serves,
        failover_s=_HUNG_S,
        interrupts=interrupts + _closed_to_newcomers(cluster, name, machine),
        instances_elsewhere=elsewhere,
        explains=_alerts_of_process(cluster, name, machine),
    ):
        with _suspended([process]):
            pause(LONG_S if interrupts else BRIEF_S)


def drain_beside_hung(cluster: Cluster) -> None:
    """All instances of the shop hang but one, whose node is then drained."""
    machine = cluster.host_of("shop")
    _, *others = [process for host in cluster.machines for process in host.processes(TASKS["shop"])]
    with (
        cluster.fault("hung-instances", disturbs=("shop",), explains=alerts.of_jobs("shop")),
        _suspended(others),
    ):
        pause(FAILOVER_S)
        with operations.draining(cluster, machine):
            pause(30)


# ---- machines ----


@contextmanager
def losing(
    cluster: Cluster, name: str, machine: Machine, further: tuple[Explained, ...] = ()
) -> Iterator[None]:
    """The jobs with data on the machine wait for it, and the others fail over.

    `further`: the alerts that the fault explains beyond those of any lost machine.
    """
    explains = cluster.alerts_of_losing(machine) + further
    with cluster.out_of_dns(machine):
        with cluster.fault(
            name, machine, interrupts=cluster.bound_to(machine), disturbs=JOBS, explains=explains
        ):
            yield


def _power_cycle(cluster: Cluster, machine: Machine, off_s: float) -> None:
    with losing(cluster, "power-loss", machine):
        machine.lose_power()
        pause(off_s)
        machine.boot()


def power_loss(cluster: Cluster) -> None:
    _power_cycle(cluster, cluster.victim(), LONG_S)


def power_loss_after_move(cluster: Cluster) -> None:
    """The power fails before the kernel has written back the files of a new task."""
    operations.move(cluster)
    pause(5)
    _power_cycle(cluster, cluster.host_of("db"), 0)


def blackout(cluster: Cluster) -> None:
    explains = cluster.alerts_of_losing(*cluster.machines)
    with cluster.fault("blackout", *cluster.machines, interrupts=JOBS, explains=explains):
        at_once(Machine.lose_power, cluster.machines)
        pause(5)
        at_once(Machine.boot, cluster.machines)
    pause(_GRACE_S)


# ---- disks ----


def _fill(cluster: Cluster, name: str, machine: Machine, disk: Disk, explains: tuple[Explained, ...]) -> None:
    with cluster.fault(name, machine, interrupts=cluster.bound_to(machine), explains=explains):
        disk.fill()
        pause(BRIEF_S)
        disk.free()


def full_disk(cluster: Cluster) -> None:
    machine = cluster.victim()
    explains = alerts.of_full_disk(machine.name) + alerts.of_jobs(*cluster.jobs_on(machine))
    _fill(cluster, "full-disk", machine, machine.root_disk, explains)


def full_data_disk(cluster: Cluster) -> None:
    machine = cluster.victim()
    explains = (
        alerts.of_node(machine.name, "disk") + alerts.VOLUMES + alerts.of_jobs(*cluster.bound_to(machine))
    )
    _fill(cluster, "full-data-disk", machine, machine.data_disk, explains)


def missing_disk(cluster: Cluster) -> None:
    """A machine boots without the disk of its volumes, and later with it."""
    machine = cluster.victim()
    with losing(cluster, "missing-disk", machine, alerts.of_node(machine.name, "disk")):
        machine.lose_power()
        machine.boot(has_data_disk=False)
        pause(LONG_S)
        with cluster.fault("power-loss", disturbs=JOBS, explains=cluster.alerts_of_losing(machine)):
            machine.lose_power()
            machine.boot()


# ---- the network ----

#: an ingress node that is cut off from the instances sees every route fail.
_FAILING_ROUTES = alerts.of_jobs(*ROUTED)


def partition(cluster: Cluster) -> None:
    """A machine reaches no other."""
    machine = cluster.victim()
    ports = f'"{machine.name}-*"'
    with losing(cluster, "partition", machine, _FAILING_ROUTES):
        with network.dropping(f"iifname {ports}", f"oifname {ports}"):
            pause(BRIEF_S)


def broken_link(cluster: Cluster) -> None:
    """A machine's packets do not reach one of the others."""
    sender = cluster.victim()
    receiver = next(machine for machine in cluster.machines if machine is not sender)
    interrupts = cluster.bound_to(sender) + cluster.bound_to(receiver)
    explains = cluster.alerts_of_losing(sender, receiver) + _FAILING_ROUTES
    explains += alerts.of_node(sender.name, "network") + alerts.of_node(receiver.name, "network")
    with cluster.fault(
        "broken-link", sender, receiver, interrupts=interrupts, disturbs=JOBS, explains=explains
    ):
        with network.dropping(f'iifname "{sender.name}-*" oifname "{receiver.name}-*"'):
            pause(BRIEF_S)


def blocked_tunnel(cluster: Cluster) -> None:
    """The UDP port of the private network is blocked between the ledger's store and one of its replicas."""
    store = cluster.host_of("ledger")
    replica = next((machine for machine in cluster.running(FRONT) if machine is not store), None)
    if replica is None:
        raise Refusal(f"all replicas of the ledger are on {store.name}")
    about_nodes = alerts.of_node(store.name, "network") + alerts.of_node(replica.name, "network")
    matches = [
        f'iifname "{sender.name}-*" oifname "{receiver.name}-*" udp dport {_TUNNEL_PORT}'
        for sender, receiver in ((store, replica), (replica, store))
    ]
    ids = tuple(alert.pattern for alert in about_nodes)
    # there is no relay, so that replica fails for as long as the fault lasts
    with cluster.fault(
        "blocked-tunnel",
        interrupts=("ledger",),
        explains=about_nodes + alerts.of_jobs("ledger"),
        raises=ids,
    ):
        cluster.timeline.remark(f"the port is blocked between {store.name} and {replica.name}")
        with network.dropping(*matches):
            wait_until(lambda: any(message.id in ids for message in cluster.timeline.messages), NODE_ALERT_S)


def lost_quorum(cluster: Cluster) -> None:
    """The agents do not reach each other, but the tasks do. Only a leader launches periodic jobs."""
    control_plane = "meta l4proto { tcp, udp } th dport { 4647, 4648, 4650 }"
    names = [machine.name for machine in cluster.machines]
    explains = alerts.QUORUM + alerts.of_silent(*names) + alerts.of_jobs("report")
    with (
        cluster.fault("lost-quorum", interrupts=("report",), explains=explains),
        network.dropping(control_plane),
    ):
        pause(BRIEF_S)
    pause(_GRACE_S)


def changed_address(cluster: Cluster) -> None:
    """A machine has another private address for a while."""
    machine = cluster.victim()
    other = f"{network.SUBNETS['lan']}.99"

    with losing(
        cluster, "changed-address", machine, _FAILING_ROUTES + alerts.of_node(machine.name, "network")
    ):
        machine.set_private_address(other)
        pause(LONG_S)
        machine.set_private_address(machine.private_address)


# ---- the network of the tasks on one machine ----

#: what another program removes -> the command. `$task` runs one in the task's network, whose link there is `$link`,
#: and `$port` on the bridge.
_DAMAGES = {
    "the port's place in the bridge": "ip link set $port nomaster",
    "the port's carrier": "ip link set $port down",
    "the task's link": "ip link delete $port",
    "the task's address": "$task ip -4 address flush dev $link",
    "the task's default route": "$task ip route delete default",
    "the bridge's address": "ip -4 address flush dev encamp",
    "the bridge's route": "ip -4 route flush dev encamp",
    "the bridge": "ip link delete encamp",
    "IP forwarding": "sysctl net.ipv4.ip_forward=0",
    "the rules for mapped ports": "nft flush chain ip encamp-nat incoming",
    "the table of rules": "nft delete table ip encamp-nat",
    "the bridge's rules in the firewall": (
        "iptables -S FORWARD | sed -n '/ encamp /s/^-A/iptables -D/p' | sh -e"
    ),
}
#: the same for the private network. `$router` runs a command in the router's network.
_PRIVATE_DAMAGES = {
    "the task's private link": "$task ip link delete eth1",
    "the task's private address": "$task ip -4 address flush dev eth1",
    "the task's private routes": "$task ip -4 route flush dev eth1",
    "the task's link to the bridge": "ip link delete $port",
    "the node's link to the router": "ip link delete vethx-encamp",
    "the router's rules": "$router nft flush ruleset",
    "the router's routes": "$router ip -4 route flush table all dev wg-encamp",
    "the router's IP forwarding": "$router sysctl net.ipv4.ip_forward=0",
    "the tunnel's carrier": "$router ip link set wg-encamp down",
    "the tunnel's peers": (
        "$router wg show wg-encamp peers | xargs -I KEY $router wg set wg-encamp peer KEY remove"
    ),
    "the tunnel": "$router ip link delete wg-encamp",
    "the router": "ip netns delete encamp-private",
}
_IN_ROUTER = "router='nsenter --net=/run/netns/encamp-private'"


def flush_ruleset(cluster: Cluster) -> None:
    """A machine loses all its rules. Those of its firewall and its engine return only after the repair is due."""
    machine = cluster.victim()
    explains = alerts.of_node(machine.name, "network") + _FAILING_ROUTES
    with cluster.fault("flush-ruleset", disturbs=ROUTED, failover_s=_REPAIR_S, explains=explains):
        cluster.timeline.remark(f"{machine.name} loses its rules")
        machine.shell("iptables-save >/run/rules && nft flush ruleset")
        pause(_REPAIR_S + 5)
    # these rules are out of date if an allocation has started meanwhile
    with cluster.fault("reload-firewall", disturbs=ROUTED, failover_s=_REPAIR_S, explains=explains):
        machine.shell("iptables-restore </run/rules")
        if machine.firewall:
            machine.shell(FIREWALLS[machine.firewall][2])
        pause(_REPAIR_S + 5)


def restart_networkd(cluster: Cluster) -> None:
    """As an upgrade of systemd or `netplan apply` does."""
    # it explains no alert, because the repair takes less time than a notifier waits
    with cluster.fault("restart-networkd", disturbs=ROUTED, failover_s=_REPAIR_S):
        at_once(lambda machine: machine.run("systemctl", "try-restart", "systemd-networkd"), cluster.machines)
        pause(2 * _REPAIR_S)


def break_network(cluster: Cluster) -> None:
    """One part after the other is removed from the network of a task, each once the jobs serve again."""
    job = cluster.target if cluster.target in ("notes", "ledger") else "db"
    damages = _DAMAGES
    if job == "ledger":
        damages = _PRIVATE_DAMAGES
    for part, command in damages.items():
        machine = cluster.host_of(job)
        variables = _links_of(machine, job)
        explains = alerts.of_node(machine.name, "network") + _FAILING_ROUTES
        with cluster.fault("break-network", disturbs=ROUTED, failover_s=_REPAIR_S, explains=explains):
            cluster.timeline.remark(f"{machine.name} loses {part}")
            machine.shell(f"{variables} {_IN_ROUTER}; {command}")
            pause(_REPAIR_S + 5)
            # the next fault would excuse the requests that still fail
            if not wait_until(cluster.is_whole, FAILOVER_S):
                return


def _links_of(machine: Machine, job: str) -> str:
    """The shell variables of `_DAMAGES`. Raises: Failure."""
    processes = machine.processes(STORE if job == "ledger" else TASKS[job])
    if not processes:
        raise Refusal(f"{job} has left {machine.name}")
    in_task = ("nsenter", "--net", f"--target={processes[0].pid}")
    [route] = json.loads(run(*in_task, "ip", "-json", "route", "show", "default"))
    [link] = json.loads(run(*in_task, "ip", "-json", "link", "show", route["dev"]))
    ports = json.loads(machine.run("ip", "-json", "link", "show", "master", "encamp"))
    [port] = (port for port in ports if port["ifindex"] == link["link_index"])
    # its process ids in the sandbox, on the machine, and in the task
    pids = re.search(r"NSpid:(.*)", Path(f"/proc/{processes[0].pid}/status").read_text())[1].split()
    return f"task='nsenter --net --target={pids[1]}' link={link['ifname']} port={port['ifname']}"


# ---- what a task needs to start ----


def _replace_worker(cluster: Cluster) -> None:
    for alloc in cluster.read("job allocs worker"):
        if alloc["DesiredStatus"] == "run":
            cluster.encamp(f"alloc stop -detach {alloc['ID']}")


def purged_variable(cluster: Cluster) -> None:
    with cluster.fault("purged-variable", interrupts=("worker",), explains=alerts.of_jobs("worker")):
        try:
            cluster.encamp("var purge worker/queue")
            _replace_worker(cluster)
            pause(LONG_S)
        finally:
            cluster.insist("var put -force -job worker worker/queue key=secret")


def hanging_prestart(cluster: Cluster) -> None:
    with cluster.fault("hanging-prestart", interrupts=("worker",), explains=alerts.of_jobs("worker")):
        cluster.clients.outside.is_queue_ready = False
        try:
            _replace_worker(cluster)
            pause(LONG_S)
        finally:
            cluster.clients.outside.is_queue_ready = True
