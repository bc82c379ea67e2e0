"""Each fault of an otherwise healthy cluster gives one finding, with advice."""

import pytest

from daemon.api.diagnosis import Diagnosis
from daemon.api.node_list import NodeStub
from daemon.api.private_network import NetworkNodeStatus, NetworkStatusResponse
from daemon.health.facts import Examined, Facts
from daemon.health.findings import findings
from daemon.model.networking.private_network import PairState, PairStatus
from daemon.model.node import DriverInfo
from daemon.model.server import ServerHealth
from daemon.model.storage.backup import BackupRepository, BackupTarget
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.volume import DynamicVolume

DAY = 86400 * 10**9
NOW = 20_000 * DAY
SERVER = {"id": "s", "version": "1", "status": "alive", "voter": True, "healthy": True}
NODE = {"status": "ready", "version": "1", "drivers": {"docker": DriverInfo(detected=True, healthy=True)}}
AGENT = {
    "wall_ns": NOW,
    "disk_free_bytes": 50 << 30,
    "disk_total_bytes": 100 << 30,
    "certificate_expires_ns": NOW + 20 * DAY,
    "settings": {"acl.enabled": True},
}
BACKUP = {"target": "t", "folder": "f", "snapshots": {"a": NOW}}


def problems(server=(), node=(), agent=(), state=(), volume=(), ahead_s=100, **more):
    facts = Facts(
        NOW,
        [ServerHealth(**SERVER), ServerHealth(**SERVER), ServerHealth(**SERVER | dict(server))],
        nodes=[NodeStub(id="n", name="n", datacenter="", node_class="", node_pool="", **NODE | dict(node))],
        agents=[
            Examined("a", True, Diagnosis(**AGENT), 100),
            Examined("b", True, Diagnosis(**AGENT | dict(agent)), ahead_s),
        ],
        targets=[BackupTarget(name="t", snapshot_interval_ns=DAY)],
        repositories=[
            BackupRepository(**BACKUP | dict(state)),
            BackupRepository(volume_name="v", volume_id="v", **BACKUP | dict(volume)),
        ],
        volumes=[
            DynamicVolume(id="v", name="v", node_id="n", backup=BackupPolicy(target="t", cron="@daily"))
        ],
        **more,
    )
    return [each for each in findings(facts) if each.level in ("warning", "critical")]


@pytest.mark.parametrize(
    ("fault", "check", "words"),
    [
        ({"has_leader": False, "server": {"version": ""}}, "Quorum", "no leader"),
        ({"server": {"healthy": False}}, "Quorum", "lags"),
        ({"server": {"gossip": "failed"}}, "Ports", "gossip"),
        ({"node": {"status": "down"}}, "Nodes", "down: n"),
        ({"node": {"version": "2"}}, "Versions", "2 on n"),
        ({"node": {"version": "0.5.0"}}, "Versions", "too old, and refused until upgraded: n"),
        ({"server": {"version": "0.4.0"}}, "Versions", "too old"),
        ({"node": {"disk_problem": "full"}}, "Disks", "full"),
        ({"node": {"network_problem": "it is down"}}, "Networks", "on n does not work: it is down"),
        ({"node": {"drivers": {}}}, "Drivers", "no driver"),
        ({"node": {"drivers": {"docker": DriverInfo(detected=True)}}}, "Drivers", "unhealthy"),
        ({"silent": {"n": "timed out"}}, "Nodes", "timed out"),
        ({"notifiers": {"ops": "refused", "mail": ""}}, "Notifiers", "ops is failing"),
        ({"ahead_s": 90}, "Clocks", "behind a"),
        ({"agent": {"unreachable": {"a:4650": "refused"}}}, "Ports", "a:4650"),
        ({"agent": {"disk_free_bytes": 1 << 30}}, "Disks", "free"),
        ({"agent": {"certificate_expires_ns": NOW + DAY}}, "Certificates", "expires in"),
        (
            {"agent": {"certificate_expires_ns": 1, "certificate_is_automatic": True}},
            "Certificates",
            "expired",
        ),
        ({"agent": {"http_problem": "no renewal"}}, "Certificates", "no renewal"),
        ({"ca_expires_ns": NOW + DAY}, "Certificates", "CA"),
        ({"agent": {"exempt_jobs": ("web@red",)}}, "Namespaces", "exempt from them: web@red"),
        ({"agent": {"settings": {}}}, "Settings", "acl.enabled"),
        ({"agent": {"snapshot_problem": "cannot write"}}, "Backups", "cannot write"),
        ({"state": {"snapshots": {"a": NOW - 3 * DAY}}}, "Backups", "overdue"),
        ({"volume": {"snapshots": {"a": NOW - 2 * DAY}}}, "Backups", "overdue"),
        ({"volume": {"error": "no space"}}, "Backups", "no space"),
    ],
)
def test_a_fault_is_found(fault, check, words):
    [found] = problems(**fault)
    assert found.check == check and words in found.text and found.advice and not problems()


def test_idle_broken_pairs_and_nodes_outside_the_private_network_are_notes():
    broken = PairStatus(peer_id="b", state=PairState.BROKEN)
    nodes = (
        NetworkNodeStatus(node_id="a", name="a", subnet="10.83.1.0/24", pairs=(broken,)),
        NetworkNodeStatus(node_id="b", name="b", subnet="10.83.2.0/24"),
        NetworkNodeStatus(node_id="c", name="c", problem="wg is missing"),
    )
    facts = Facts(NOW, private_network=NetworkStatusResponse(is_enabled=True, nodes=nodes))
    assert [(finding.level, finding.text) for finding in findings(facts) if finding.check == "Tunnels"] == [
        ("note", "0 of 1 pair connected in the private network"),
        ("note", "not in the private network: c: wg is missing"),
    ]


@pytest.mark.parametrize(
    ("nodes", "ingress", "is_said"), [("ab", "a", True), ("ab", "ab", False), ("a", "a", False)]
)
def test_a_single_ingress_node_among_several_nodes_is_named(nodes, ingress, is_said):
    stubs = [
        NodeStub(id=name, name=name, datacenter="", node_class="", node_pool="", **NODE) for name in nodes
    ]
    facts = Facts(NOW, [ServerHealth(**SERVER)], nodes=stubs, ingress_nodes=list(ingress))
    assert ("only a serves routes" in str(list(findings(facts)))) == is_said
