"""What a server does with the outcome of an attempt, in virtual time."""

import asyncio

import pytest

from daemon.api import catalog as api
from daemon.notify import outcome
from daemon.notify.outcome import Fate, Outcome
from daemon.state.apply import alerts as apply
from tests.support.aclkit import WITH_ACLS
from tests.support.rehearsal import rehearse
from tests.support.serverkit import Kit, make_job
from tests.unit.server.controllers.alerts.test_alerts import do, notifier


class Helper:
    """Stands for the helper process, with a paging service that takes ten pages within the deadline."""

    def __init__(self):
        self.failure = None
        self.orders = []
        self.pages = []

    async def __call__(self, order):
        self.orders.append(order)
        if self.failure:
            return self.failure
        alerts = order["payload"]["alerts"] + order["unlisted"]
        due = [(each["id"], each["status"]) for each in alerts if each["id"] not in order["paged"]]
        self.pages += due[:10]
        if len(due) <= 10:
            return Outcome()
        paged = order["paged"] | {id_: Outcome() for id_, _ in due[:10]}
        return Outcome(Fate.RETRIED, "no response", paged=paged, is_out_of_time=True)

    @property
    def open(self):
        return {id_ for id_, status in dict(self.pages).items() if status == "firing"}


@pytest.fixture
def helper():
    return Helper()


@pytest.fixture
async def kit(helper):
    kit = await Kit(WITH_ACLS, notify=helper).start()
    await notifier(kit, after_ns=0, events=("job",))
    yield kit
    await kit.close()


async def status(kit):
    return (await do(kit, api.NOTIFIER_GET, name="ops")).notifier


async def block(kit, *names):
    for name in names:
        await kit.run(make_job(name))
    await asyncio.sleep(90)


async def test_a_partial_delivery_is_not_repeated_and_shows_as_a_failure(kit, helper):
    helper.failure = Outcome(Fate.PARTIAL, "status 403")
    await block(kit, "web")
    await block(kit, "db")
    assert [each["payload"]["alerts"][0]["job"] for each in helper.orders] == ["web", "db"]
    row = await status(kit)
    assert (row.problem, row.queued, row.dropped) == (
        "a message was delivered only in part: status 403",
        0,
        0,
    )
    helper.failure = None
    await block(kit, "cache")
    assert not (await status(kit)).problem


async def test_a_rejected_message_leaves_the_queue(helper):
    kit = await Kit(WITH_ACLS, notify=helper).start()
    try:
        await notifier(kit, after_ns=0, events=("job",))
        helper.failure = Outcome(Fate.REJECTED, "status 400", "too long")
        await block(kit, "web")
        row = await status(kit)
    finally:
        await kit.close()
    assert row.problem == "a message was rejected: status 400, saying: too long"
    assert (row.queued, row.dropped) == (0, 1)


async def test_a_rejection_does_not_depend_on_its_words(kit, helper, monkeypatch):
    monkeypatch.setitem(outcome._INTRODUCTIONS, Fate.REJECTED, "refused: ")
    helper.failure = Outcome(Fate.REJECTED, "status 400")
    await block(kit, "web")
    row = await status(kit)
    assert (row.problem, row.queued, row.dropped) == ("refused: status 400", 0, 1)


async def test_a_heartbeat_keeps_the_first_words_of_its_failure_until_it_recovers(kit, helper):
    helper.failure = Outcome(Fate.RETRIED, "status 503", "request 1")
    await notifier(kit, heartbeat_url="http://127.0.0.1/beat")
    await asyncio.sleep(90)
    helper.failure = Outcome(Fate.RETRIED, "status 503", "request 2")
    await asyncio.sleep(90)
    assert (await status(kit)).problem == "heartbeat_url: status 503, saying: request 1"
    # applying it again starts new tasks, as a new leader does
    helper.failure = Outcome()
    await notifier(kit, heartbeat_url="http://127.0.0.1/other")
    await asyncio.sleep(90)
    assert not (await status(kit)).problem


async def test_a_retry_waits_as_asked_and_new_words_of_the_receiver_are_not_written(kit, helper):
    helper.failure = Outcome(Fate.RETRIED, "status 429", "request 1", retry_after_s=600)
    await block(kit, "web")
    helper.failure = Outcome(Fate.RETRIED, "status 429", "request 2", retry_after_s=600)
    await asyncio.sleep(500)
    assert len(helper.orders) == 1
    await asyncio.sleep(100)
    assert len(helper.orders) == 2
    assert (await status(kit)).problem == "status 429, saying: request 1"


@pytest.mark.thorough
async def test_alerts_without_room_are_paged_and_closed_after_a_long_outage(kit, helper):
    names = [f"web{number}" for number in range(25)]
    await block(kit, "db")
    await block(kit, *names)
    assert len(helper.open) == 26 and len(helper.orders[-1]["payload"]["alerts"]) == 20
    helper.failure = Outcome(Fate.RETRIED, "status 503")
    for name in names:
        await kit.purge(name)
    await asyncio.sleep(4000)
    helper.failure = None
    await asyncio.sleep(130)
    assert helper.open == {"job/default/db"}
    assert len(helper.pages) == len(set(helper.pages))


async def test_the_pages_of_dropped_messages_are_made_up_for(kit, helper, monkeypatch):
    monkeypatch.setattr(apply, "QUEUE_MAX", 1)
    await block(kit, "web")
    helper.failure = Outcome(Fate.RETRIED, "status 503")
    await kit.purge("web")
    await block(kit, "db")
    await block(kit, "cache")
    assert (await status(kit)).dropped
    helper.failure = None
    await asyncio.sleep(130)
    assert helper.open == {"job/default/db", "job/default/cache"}


async def test_the_response_of_a_url_from_a_variable_is_not_listed(kit, helper):
    await do(kit, api.VARIABLE_PUT, path="hook", items={"url": "http://127.0.0.1/internal"})
    await notifier(kit, url="", url_from="hook", after_ns=0)
    helper.failure = Outcome(Fate.RETRIED, "status 403", "private")
    await block(kit, "web")
    assert (await status(kit)).problem == "status 403"


async def test_heartbeats_stop_while_messages_do_not_arrive(kit, helper):
    await notifier(kit, after_ns=0, heartbeat_url="http://127.0.0.1/beat")
    helper.failure = Outcome(Fate.RETRIED, "status 403")
    await block(kit, "web")
    assert any("payload" not in each for each in helper.orders)
    await asyncio.sleep(600)
    helper.orders.clear()
    await asyncio.sleep(200)
    assert {"payload" in each for each in helper.orders} == {True}


async def test_a_rehearsal_notifies_nobody(kit, helper):
    rehearse(kit.server)
    await block(kit, "web")
    assert (await do(kit, api.ALERT_LIST)).alerts
    assert not helper.orders
