"""Under which alert a receiver and a client of the API find each alert."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.terminal.text import render
from daemon.cli.views import alerts as views
from daemon.config.settings import ServerSettings
from daemon.health.job_health import Assessment
from daemon.model.enums import ClientStatus, JobHealth, NodeStatus
from daemon.model.errors import Conflict
from daemon.model.monitoring.alert import Alert
from daemon.model.networking.private_network import Peer, Sighting
from daemon.model.networking.route import NO_TLS, Route
from daemon.model.networking.service import Service
from daemon.model.node import BRIDGE_BLOCKED, PRIVATE_NETWORK_BLOCKED, UNREACHABLE_PEERS, DriverInfo
from daemon.model.policies import Constraint, ReschedulePolicy
from daemon.model.resources import Network, Port
from daemon.server.controllers.alerts.causes import with_causes
from daemon.server.nodes import evals
from daemon.state.commands import NetworkReport, NodeStatusUpdate
from tests.support.aclkit import WITH_ACLS, ask, token_for
from tests.support.serverkit import Kit, make_job
from tests.support.virtual_time import time_ns
from tests.unit.server.controllers.alerts.test_alerts import Receiver, do, notifier, report

CONFIG = replace(WITH_ACLS, server=ServerSettings(heartbeat_grace_s=1e6))
JOB, DOWN, DRIVER = "job/default/web", "node/n1/down/00000001", "node/n1/driver"
DEAD = DriverInfo(detected=True, healthy=False, health_description="it is dead")
WORKING = DriverInfo(detected=True, healthy=True)
NO_REPLACEMENT = {"reschedule_policy": ReschedulePolicy(attempts=0, unlimited=False)}
ROUTED = {
    "networks": (Network(dynamic_ports=(Port(label="http"),)),),
    "services": (Service(name="web", port_label="http", routes=(Route(host="web.test", tls=NO_TLS),)),),
}


@pytest.fixture
def got():
    return Receiver()


@pytest.fixture
async def kit(got):
    kit = await Kit(CONFIG, notify=got).start()
    yield kit
    await kit.close()


async def serve(kit, job):
    await kit.run_and_settle(job)
    await report(kit, job.id, healthy=True)
    await asyncio.sleep(20)


async def lose(kit, node):
    context = kit.server.context
    command = NodeStatusUpdate(
        time_ns=context.clock.now_ns(),
        node_ids=(node.id,),
        status=NodeStatus.DOWN,
        evaluations=evals.for_nodes(context, [context.state.node(node.id)], set()),
    )
    await context.propose(command)
    await asyncio.sleep(1)


def causes(message):
    return {alert["id"]: alert["cause"] for alert in message["alerts"]}


async def listed(kit, token=None):
    response = await (ask(kit, api.ALERT_LIST, token) if token else do(kit, api.ALERT_LIST))
    return {alert.id: alert.cause for alert in response.alerts}


def direct_causes(kit, *alerts, health=None):
    """For the given alerts, in the kit's state."""
    healths = {("default", "web"): health} if health else {}
    linked = with_causes(kit.server.context.state, {alert.id: alert for alert in alerts}, healths, time_ns())
    return {id_: alert.cause for id_, alert in linked.items() if alert.cause}


def of_web(id_):
    return Alert(id=id_, summary="", namespace="default", job_id="web")


async def test_the_table_has_an_effect_under_its_cause(kit):
    node = await kit.node()
    await serve(kit, make_job())
    await kit.run(make_job("api", datacenters=("nowhere",)))
    await lose(kit, node)
    alerts = (await do(kit, api.ALERT_LIST)).alerts
    _, of_node, of_effect, of_other, *_ = render(views.alerts(alerts, (), time_ns()))
    assert of_node.startswith(DOWN)
    assert of_effect.startswith(JOB)
    assert "└ job web is " in of_effect
    assert "  job api is " in of_other


async def test_the_alert_of_a_lost_ingress_node_advises_to_take_it_out_of_dns(kit):
    ingress, other = await kit.node(), await kit.node("n2")
    await do(kit, api.INGRESS_APPROVE, id=ingress.id)
    await lose(kit, ingress)
    await lose(kit, other)
    alerts = (await do(kit, api.ALERT_LIST)).alerts
    assert [alert.id for alert in alerts if "out of DNS" in str(alert.details)] == [DOWN]


async def test_a_caller_who_may_not_see_a_cause_does_not_learn_its_id(kit):
    node = await kit.node()
    await serve(kit, make_job())
    await lose(kit, node)
    team = await token_for(kit, "team", 'namespace "default" { policy = "read" }')
    assert await listed(kit) == {DOWN: "", JOB: DOWN}
    assert await listed(kit, team) == {JOB: ""}


async def test_a_cause_that_is_not_due_yet_is_sent_with_its_effect(kit, got):
    await notifier(kit)
    await kit.node()
    await serve(kit, make_job(group=NO_REPLACEMENT))
    await report(kit, "web", ClientStatus.FAILED)
    await asyncio.sleep(50)
    await kit.node(drivers={"mock_driver": DEAD})
    assert await got.within(20) == [{DRIVER: "firing", JOB: "firing"}]
    assert causes(got.messages[0]) == {DRIVER: "", JOB: DRIVER}
    assert await got.within(200) == []


async def test_a_driver_explains_no_job_that_uses_another(kit):
    await kit.node(drivers={"mock_driver": WORKING, "docker": DEAD})
    await serve(kit, make_job(group=NO_REPLACEMENT))
    await report(kit, "web", ClientStatus.FAILED)
    assert await listed(kit) == {DRIVER: "", JOB: ""}


async def test_a_lost_node_does_not_explain_a_replacement_that_has_failed(kit):
    node = await kit.node()
    await serve(kit, make_job(group=NO_REPLACEMENT))
    await kit.node("n2")
    await lose(kit, node)
    assert await listed(kit) == {DOWN: "", JOB: DOWN}
    await report(kit, "web", ClientStatus.FAILED)
    assert await listed(kit) == {DOWN: "", JOB: ""}


async def test_a_lost_node_does_not_explain_a_job_that_was_run_anew(kit):
    node = await kit.node()
    await serve(kit, make_job(group=NO_REPLACEMENT))
    await lose(kit, node)
    await kit.settled((await do(kit, api.JOB_DEREGISTER, id="web")).eval_id)
    await kit.node("n2")
    await serve(kit, make_job(group=NO_REPLACEMENT))
    await report(kit, "web", ClientStatus.FAILED)
    assert await listed(kit) == {DOWN: "", JOB: ""}


async def test_the_alerts_of_a_machine_follow_from_its_loss_unless_it_has_a_successor(kit):
    node = await kit.node()
    await lose(kit, node)
    effects = "cluster/server/n1", "cluster/ports/n1", "node/n1/ingress", "node/n1/agent"
    others = "cluster/server/n2", "cluster/certificate/n1"
    alerts = [Alert(id=id_, summary="") for id_ in (*effects, *others)]
    alerts.append(Alert(id=DOWN, summary="", node_id=node.id))
    assert direct_causes(kit, *alerts) == dict.fromkeys(effects, DOWN)
    await kit.node(id="00000002-0000-4000-8000-00000000000a")
    assert direct_causes(kit, *alerts) == {}


async def test_a_blocked_bridge_explains_the_jobs_in_it(kit):
    node = await kit.node()
    attributes = node.attributes | {"plugins.cni.version.bridge": "1.0.0"}
    networks = (*node.node_resources.networks, replace(node.node_resources.networks[0], mode="bridge"))
    resources = replace(node.node_resources, networks=networks)
    await kit.node(attributes=attributes, node_resources=resources)
    bridged = Network(mode="bridge", dynamic_ports=(Port(label="http"),))
    await serve(kit, make_job(group={"networks": (bridged,)}))
    await kit.node(attributes=attributes | {BRIDGE_BLOCKED: "forwarding is off"}, node_resources=resources)
    assert await listed(kit) == {"node/n1/network": "", JOB: "node/n1/network"}


async def test_a_lost_ingress_node_explains_routed_jobs_only_if_no_other_serves(kit):
    first, second = await kit.node(), await kit.node("n2")
    await kit.run(make_job(group=ROUTED))
    await do(kit, api.INGRESS_APPROVE, id=first.id)
    await lose(kit, first)
    route = "route/web.test/unavailable"
    alerts = Alert(id=DOWN, summary="", node_id=first.id), of_web(JOB), of_web(route)
    health = Assessment(JobHealth.UNHEALTHY, wanted=1, available=1, is_down=True)
    assert direct_causes(kit, *alerts, health=health) == {JOB: DOWN, route: JOB}
    await do(kit, api.INGRESS_APPROVE, id=second.id)
    assert direct_causes(kit, *alerts, health=health) == {route: JOB}


async def test_missing_instances_do_not_explain_a_certificate_or_a_password(kit):
    await kit.run(make_job(group=ROUTED))
    routes = [of_web(f"route/web.test/{name}") for name in ("unavailable", "certificate", "basic-auth")]
    health = Assessment(JobHealth.BLOCKED, wanted=1, is_down=True, down_groups=frozenset({"g"}))
    assert direct_causes(kit, of_web(JOB), *routes, health=health) == {"route/web.test/unavailable": JOB}


async def test_a_fault_in_the_rules_for_causes_silences_no_alert(kit, got, monkeypatch):
    monkeypatch.setattr("daemon.server.controllers.alerts.controller.with_causes", None)
    await notifier(kit)
    await kit.run(make_job())
    assert await got.within(100) == [{"cluster/alerts": "firing", JOB: "firing"}]


async def private_nodes(kit, count):
    """The nodes n1 and so on. They are ready for the mode `private`."""
    nodes = []
    for number in range(1, count + 1):
        node = await kit.node(f"n{number}")
        host = node.node_resources.networks[0]
        resources = replace(node.node_resources, networks=(host, replace(host, mode="private")))
        attributes = node.attributes | {"encamp.feature_level": "6"}
        nodes.append(await kit.node(node.name, attributes=attributes, node_resources=resources))
    return nodes


async def lack(kit, node, *peers, **more):
    attributes = node.attributes | {PRIVATE_NETWORK_BLOCKED: "it does not reach a peer"} | more
    if peers:
        attributes[UNREACHABLE_PEERS] = ",".join(peer.id for peer in peers)
    await kit.node(node.name, attributes=attributes, node_resources=node.node_resources)


async def test_a_node_with_a_closed_firewall_is_one_incident(kit):
    closed, *others = await private_nodes(kit, 3)
    await lack(kit, closed, *others)
    for node in others:
        await lack(kit, node, closed)
    cause = "node/n1/network"
    assert await listed(kit) == {cause: "", "node/n2/network": cause, "node/n3/network": cause}


async def test_separate_broken_pairs_are_one_incident_each(kit):
    first, second, third, fourth = await private_nodes(kit, 4)
    for node, peer in (first, second), (second, first), (third, fourth), (fourth, third):
        await lack(kit, node, peer)
    assert await listed(kit) == {
        "node/n1/network": "node/n2/network",
        "node/n2/network": "",
        "node/n3/network": "node/n4/network",
        "node/n4/network": "",
    }


async def test_a_broken_router_explains_its_pairs_but_no_other_problem_of_a_peer(kit):
    broken, second, third = await private_nodes(kit, 3)
    await lack(kit, broken)
    await lack(kit, second, broken)
    await lack(kit, third, broken, **{BRIDGE_BLOCKED: "forwarding is off"})
    assert await listed(kit) == {
        "node/n1/network": "",
        "node/n2/network": "node/n1/network",
        "node/n3/network": "",
    }


async def test_a_lost_peer_is_no_second_incident(kit):
    first, second = await private_nodes(kit, 2)
    await lack(kit, second, first)
    await lose(kit, first)
    assert await listed(kit) == {DOWN: "", "node/n2/network": DOWN}


async def test_a_job_is_degraded_only_on_both_ends_of_a_broken_pair(kit):
    await do(kit, api.NETWORK_ENABLE)
    first, second = await private_nodes(kit, 2)
    group = {
        "networks": (Network(mode="private"),),
        "count": 2,
        "constraints": (Constraint(operand="distinct_hosts"),),
    }
    await serve(kit, make_job(group=group))
    third = await kit.node("n3")
    await lack(kit, first, third)
    assert await listed(kit) == {"node/n1/network": ""}
    await lack(kit, first, second)
    await lack(kit, second, first)
    cause = "node/n2/network"
    assert await listed(kit) == {cause: "", "node/n1/network": cause, JOB: cause}
    alerts = {alert.id: alert for alert in (await do(kit, api.ALERT_LIST)).alerts}
    assert "is degraded: its allocations on n1 and n2 do not reach each other" in alerts[JOB].summary
    assert alerts[cause].details == ("`encamp cluster network status n2` shows its pairs, and the remedy.",)


async def test_the_network_stays_on_for_a_route_behind_nat(kit):
    await do(kit, api.NETWORK_ENABLE)
    (home,) = await private_nodes(kit, 1)
    await serve(kit, make_job(group=ROUTED))
    edge = await kit.node("n2")
    for node, letter, sightings in (home, "A", {}), (edge, "B", {home.id: "203.0.113.7:4651"}):
        peer = Peer(node_id=node.id, public_key=f"{letter * 42}A=", endpoints=("192.168.1.2:4651",))
        seen = {
            id_: Sighting(observer_id=node.id, endpoint=at, is_translated=True)
            for id_, at in sightings.items()
        }
        await kit.server.context.propose(NetworkReport(time_ns=time_ns(), peer=peer, sightings=seen))
    with pytest.raises(
        Conflict, match="behind NAT through it: web@default; move or stop them, or add -force"
    ):
        await do(kit, api.NETWORK_DISABLE)
    await do(kit, api.NETWORK_DISABLE, force=True)
    assert not (await do(kit, api.NETWORK_STATUS)).is_enabled
