"""Under which alert a receiver and a client of the API find each alert."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.text import render
from daemon.cli.views import alerts as views
from daemon.config.settings import ServerSettings
from daemon.health.job_health import Assessment
from daemon.model.alert import Alert
from daemon.model.enums import ClientStatus, JobHealth, NodeStatus
from daemon.model.levels import LEVEL, newest_level
from daemon.model.node import BRIDGE_BLOCKED, DriverInfo
from daemon.model.policies import ReschedulePolicy
from daemon.model.resources import Network, Port
from daemon.model.route import NO_TLS, Route
from daemon.model.service import Service
from daemon.notify.incidents import incidents
from daemon.server.controllers.alerts.causes import with_causes
from daemon.server.nodes import evals
from daemon.state.commands import NodeStatusUpdate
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
async def kit(request, got, monkeypatch):
    """Its parameter is the feature level."""
    level = getattr(request, "param", LEVEL)
    monkeypatch.setattr("daemon.consensus.membership.SCHEMA", level)
    kit = await Kit(replace(CONFIG, feature_level=level), notify=got).start()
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


@pytest.mark.parametrize("kit", [5], indirect=True)
async def test_no_cause_is_stored_or_sent_while_a_server_could_not_read_it(kit, got):
    await notifier(kit)
    node = await kit.node()
    await serve(kit, make_job())
    await lose(kit, node)
    assert await got.within(200) == [{DOWN: "firing", JOB: "firing"}]
    assert [page["id"] for page in incidents({"payload": got.messages[0]})] == [DOWN, JOB]
    state = kit.server.context.state
    assert state.feature_level == 5
    assert max(map(newest_level, state.table("reported").values())) <= 5
    assert await listed(kit) == {DOWN: "", JOB: DOWN}
    await kit.node()
    await report(kit, "web", healthy=True)
    assert await got.within(100) == [{DOWN: "resolved", JOB: "resolved"}]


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
    attributes = node.attributes | {"encamp.feature_level": "6", "plugins.cni.version.bridge": "1.0.0"}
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
