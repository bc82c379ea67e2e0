"""One cause opens one incident at a paging service, and grouping hides no failure."""

import asyncio
import dataclasses

import pytest

from daemon.api import catalog as api
from daemon.model.monitoring.alert import Notifier
from daemon.notify.incidents import incidents
from tests.sim.mixed.applications import Application, service_job
from tests.sim.mixed.story import story
from tests.sim.receiver import URL

DATABASE = Application("shop", count=1, start_s=4, deadline_s=300, volume_names=("data",))
SHARDS = dataclasses.replace(DATABASE, count=2)
STATELESS = dataclasses.replace(DATABASE, volume_names=())
JOB = "job/default/shop"
ROUTE = "route/shop.example.com/unavailable"
TEAM = ("job", "launch", "deployment", "route", "volume")
thorough = pytest.mark.thorough


class Pager:
    """A paging service, and a webhook that gets the same messages."""

    def __init__(self):
        #: by the id of its alert: the latest page of each open incident.
        self.open = {}
        #: the id of each incident that has woken somebody.
        self.opened = []
        self.messages = []
        #: by id: the latest JSON of each alert.
        self.alerts = {}

    @classmethod
    async def begin(cls, user, **settings):
        pager = cls()
        user.world.notify = pager._receive
        spec = Notifier(name="ops", url=URL, **settings)
        await user.call(api.NOTIFIER_PUT, api.NotifierPutRequest(notifier=spec))
        return pager

    async def _receive(self, order):
        self.messages.append(order["payload"])
        self.alerts |= {alert["id"]: alert for alert in order["payload"]["alerts"]}
        for page in incidents(order):
            if page["status"] == "resolved":
                del self.open[page["id"]]
                continue
            if page["id"] not in self.open:
                self.opened.append(page["id"])
            self.open[page["id"]] = page
        return ""

    def text(self, id_):
        return "\n".join([self.open[id_]["summary"], *self.open[id_]["details"]])


def node_of(user, task):
    return next(node for node in user.cluster.nodes if node.machine is task.machine)


def cut_power(user, task):
    """Returns the node, and the id of its alert."""
    node = node_of(user, task)
    node.reboot()
    return node, f"node/{node.name}/down/{node.identity.node_id[:8]}"


async def listed(user):
    response = await user.call(api.ALERT_LIST, api.ALERT_LIST.request())
    return [(alert.id, alert.cause) for alert in response.alerts]


@story(DATABASE)
async def test_a_power_loss_is_one_incident_from_its_beginning_to_its_end(user):
    pager = await Pager.begin(user)
    node, down = cut_power(user, user.tasks[0])
    await user.until(lambda: pager.open, 120)
    [message] = pager.messages
    causes = [(alert["id"], alert["cause"]) for alert in message["alerts"]]
    assert causes == await listed(user) == [(down, ""), (JOB, down), (ROUTE, down)]
    assert message["text"].startswith(f"node {node.name} is down\n")
    assert "\n  - job shop is " in message["text"]
    assert "job shop is " in pager.text(down)
    assert "route shop.example.com has no healthy instance" in pager.text(down)

    await asyncio.sleep(200)
    user.cluster.faults.boot(node)
    await user.until(lambda: not pager.open, 120)
    await asyncio.sleep(100)
    assert pager.opened == [down]
    assert {alert["status"] for alert in pager.alerts.values()} == {"resolved"}


@thorough
@story(DATABASE)
async def test_a_lost_node_explains_a_job_whose_allocations_were_garbage_collected(user):
    pager = await Pager.begin(user)
    _, down = cut_power(user, user.tasks[0])
    await user.until(lambda: pager.open, 120)
    operation = api.OPERATIONS["System.GarbageCollect"]
    await user.call(operation, operation.request())
    await asyncio.sleep(200)
    assert pager.opened == [down]


@thorough
@story(dataclasses.replace(STATELESS, start_s=100))
async def test_a_lost_node_explains_a_slow_replacement_but_not_its_later_failure(user):
    pager = await Pager.begin(user)
    _, down = cut_power(user, user.tasks[0])
    await user.until(lambda: JOB in pager.alerts, 120)
    await user.until(lambda: pager.alerts[JOB]["status"] == "resolved", 120)
    assert pager.opened == [down]
    await user.hang(*user.tasks)
    await user.until(lambda: JOB in pager.open, 120)
    assert pager.opened == [down, JOB]


@thorough
@story(STATELESS)
async def test_a_dead_driver_is_one_incident_as_severe_as_its_worst_effect(user):
    pager = await Pager.begin(user)
    machine = user.tasks[0].machine
    machine.supervisor_is_away = True
    driver = f"node/{machine.name}/driver"
    await user.until(lambda: pager.open, 120)
    assert pager.alerts[driver]["severity"] == "warning"
    assert pager.open[driver]["severity"] == "critical"
    machine.supervisor_is_away = False
    await user.until(lambda: not pager.open, 120)
    assert pager.opened == [driver]


@thorough
@story(SHARDS)
async def test_a_job_that_also_fails_elsewhere_has_its_own_incident(user):
    pager = await Pager.begin(user)
    first, second = user.tasks
    assert first.machine is not second.machine
    _, down = cut_power(user, first)
    await user.until(lambda: pager.open, 120)
    assert pager.alerts[JOB]["cause"] == down
    await user.hang(second)
    await user.until(lambda: JOB in pager.open, 120)
    await asyncio.sleep(60)
    assert pager.opened == [down, JOB]
    assert pager.alerts[ROUTE]["cause"] == JOB


@thorough
@story(DATABASE)
async def test_a_later_effect_joins_the_open_incident(user):
    pager = await Pager.begin(user)
    await user.scale(0)
    task = user.tasks[0]
    await user.until_gone([task])
    _, down = cut_power(user, task)
    await user.until(lambda: pager.open, 120)
    await user.run_job(service_job(user.app))
    await user.until(lambda: JOB in pager.alerts, 120)
    assert pager.messages[1]["text"].startswith(f"Under the alert {down}:\n  - job shop is ")
    assert "job shop is " in pager.text(down)
    assert pager.opened == [down]


@thorough
@pytest.mark.parametrize("end", ["dismissed", "silenced", "back"])
@story(DATABASE)
async def test_an_effect_that_outlasts_its_cause_gets_its_own_incident_without_a_gap(user, end):
    pager = await Pager.begin(user)
    node, down = cut_power(user, user.tasks[0])
    await user.until(lambda: pager.open, 120)
    open_counts = set()
    user.observer.on_sample.append(lambda: open_counts.add(len(pager.open)))
    if end == "dismissed":
        await user.call(api.ALERT_DISMISS, api.DismissRequest(node=node.name))
    elif end == "silenced":
        await user.call(
            api.ALERT_SILENCE, api.SilenceRequest(pattern="*", node=node.name, duration_ns=10**13)
        )
    else:
        user.observer.on_sample.append(lambda: [task.hang() for task in user.tasks if not task.hangs])
        user.cluster.faults.boot(node)
    await user.until(lambda: JOB in pager.open, 120)
    await asyncio.sleep(60)
    assert pager.opened == [down, JOB]
    assert 0 not in open_counts
    assert (down in pager.open) is (end == "silenced")
    assert pager.alerts[ROUTE]["cause"] == JOB
    assert (JOB, "") in await listed(user)


@thorough
@story(DATABASE)
async def test_a_team_gets_the_route_under_the_job_and_no_id_of_a_node(user):
    pager = await Pager.begin(user, events=TEAM)
    cut_power(user, user.tasks[0])
    await user.until(lambda: pager.open, 120)
    assert pager.opened == [JOB]
    assert pager.alerts[ROUTE]["cause"] == JOB
    assert "/down/" not in str(pager.messages)


@thorough
@pytest.mark.parametrize("settings", [{}, {"events": ("job",)}], ids=["operator", "team"])
@story(DATABASE)
async def test_an_open_alert_is_sent_again_when_its_cause_changes(user, settings):
    pager = await Pager.begin(user, **settings)
    [task] = user.tasks
    task.machine.volumes_are_full = True
    await user.until(lambda: pager.open, 120)
    await asyncio.sleep(100)
    assert len(pager.opened) == 1
    assert "its disk is full" in str(pager.alerts[JOB])
    node, down = cut_power(user, task)
    task.machine.volumes_are_full = False
    await user.until(lambda: "its disk is full" not in str(pager.alerts[JOB]), 120)
    assert pager.alerts[JOB]["status"] == "firing"
    assert pager.alerts[JOB]["cause"] == ("" if settings else down)
    assert f"{node.name}" in str(pager.alerts[JOB]["details"])
    user.cluster.faults.boot(node)
    await user.until(lambda: not pager.open, 200)


@thorough
@story(DATABASE)
async def test_an_incident_that_was_open_before_its_node_died_stays_until_its_own_end(user):
    pager = await Pager.begin(user)
    await user.hang(*user.tasks)
    await user.until(lambda: pager.open, 120)
    node, down = cut_power(user, user.tasks[0])
    await user.until(lambda: down in pager.open, 120)
    assert pager.alerts[JOB]["cause"] == ""
    user.cluster.faults.boot(node)
    await user.until(lambda: not pager.open, 120)
    assert pager.opened == [JOB, down]


@thorough
@story(DATABASE, plan="mixed")
async def test_a_new_leader_continues_the_incident(user):
    pager = await Pager.begin(user, events=("node", "job", "route"))
    node, down = cut_power(user, user.tasks[0])
    await user.until(lambda: pager.open, 120)
    for server in user.cluster.servers:
        server.machine.kill()
        await asyncio.sleep(10)
        user.cluster.faults.boot(server)
        await asyncio.sleep(30)
    assert len(pager.messages) == 1
    user.cluster.faults.boot(node)
    await user.until(lambda: not pager.open, 120)
    assert pager.opened == [down]
