"""Which messages a receiver gets from whole servers, in virtual time."""

import asyncio
import dataclasses

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.config.settings import ServerSettings
from daemon.model.alert import REJECTED, Notifier
from daemon.model.base import encode
from daemon.model.enums import ClientStatus, JobType
from daemon.model.errors import Conflict, InvalidInput, NotFound, Unavailable
from daemon.model.policies import PeriodicConfig, ReschedulePolicy, UpdateStrategy
from daemon.model.scopes import Namespace
from daemon.model.tasks import STDERR, EventType, TaskEvent
from daemon.model.write import WriteId
from daemon.rpc.dispatch import handles
from daemon.server.config import ServerConfig
from tests.support.aclkit import WITH_ACLS, ask, token_for
from tests.support.clusterkit import Network
from tests.support.serverkit import Kit, make_job
from tests.support.virtual_time import time_ns

S = 10**9
URL = "http://127.0.0.1/hush"


class Receiver:
    """Stands for the helper process."""

    def __init__(self):
        self.messages, self.beats, self.problem = [], 0, ""

    async def __call__(self, order):
        if order["url"].endswith("hangs"):
            await asyncio.Event().wait()
        if "payload" not in order:
            self.beats += 1
        elif not self.problem:
            self.messages.append(order["payload"])
        return self.problem

    async def within(self, seconds):
        """The new messages, each as id -> status."""
        before = len(self.messages)
        await asyncio.sleep(seconds)
        return [{each["id"]: each["status"] for each in one["alerts"]} for one in self.messages[before:]]


async def do(server, operation, **fields):
    return await ask(server, operation, caller=Caller(Role.LOCAL), **fields)


async def notifier(server, **fields):
    await do(server, api.NOTIFIER_PUT, notifier=Notifier(**{"name": "ops", "url": URL} | fields))


@pytest.fixture
def got():
    return Receiver()


@pytest.fixture
async def kit(request, got):
    config = getattr(request, "param", replace(WITH_ACLS, server=ServerSettings(heartbeat_grace_s=1e6)))
    kit = await Kit(config, notify=got).start()
    yield kit
    await kit.close()


async def report(kit, job_id, status=ClientStatus.RUNNING, **more):
    await kit.end_stopped()
    for alloc in await kit.until("allocations", lambda: kit.live(job_id)):
        await kit.report(kit.nodes[alloc.node_id], alloc, status, **more)


async def test_one_message_when_a_job_is_blocked_and_one_when_it_has_recovered(kit, got):
    await notifier(kit, ui_url="https://ui.example/", heartbeat_url=URL)
    await notifier(kit, name="a-slow-one", url=f"{URL}/hangs")
    await kit.run(make_job())
    assert await got.within(59) == []
    assert await got.within(90) == [{"job/default/web": "firing"}] and got.beats == 3
    text = got.messages[0]["text"]
    assert (await kit.why("web")).groups[0].lines[
        0
    ] in text and "https://ui.example/ui/jobs/web@default" in text
    await kit.node()
    assert await got.within(60) == [], "it is placed, but does not run yet"
    await report(kit, "web", healthy=True)
    assert await got.within(90) == [{"job/default/web": "resolved"}]


async def test_a_slow_healthy_deployment_gives_no_message_and_a_revert_one_at_once(kit, got):
    await notifier(kit, after_ns=0)
    await kit.node()

    def version(number):
        update = UpdateStrategy(max_parallel=1, auto_revert=True)
        return make_job(count=3, group={"update": update}, task={"env": {"V": str(number)}})

    for number in (0, 1):
        await kit.run_and_settle(version(number))
        while kit.server.context.state.latest_deployment("default", "web").active:
            assert await got.within(20) == []
            await report(kit, "web", healthy=True)
    await notifier(kit, after_ns=3600 * S)
    await kit.run_and_settle(version(2))
    await do(
        kit,
        api.DEPLOYMENT_FAIL,
        deployment_id=kit.server.context.state.latest_deployment("default", "web").id,
    )
    assert await got.within(10) == [{"deployment/default/web": "firing"}]
    assert "reverted to version 1" in got.messages[0]["title"]


async def test_oom_kills_and_failed_launches_do_not_wait_and_quote_no_output(kit, got):
    await notifier(kit, after_ns=3600 * S)
    await kit.node()
    never = {"reschedule_policy": ReschedulePolicy(attempts=0, unlimited=False)}
    await kit.run(
        make_job("nightly", type=JobType.BATCH, periodic=PeriodicConfig(specs=("@yearly",)), group=never)
    )

    async def launch(status, **more):
        await do(kit, api.PERIODIC_FORCE, job_id="nightly")
        await report(
            kit, kit.server.context.state.launches("default", "nightly").runs[0].job_id, status, **more
        )
        return await got.within(40)

    assert await got.within(1) == []
    details = {"oom_killed": "true", STDERR: "private"}
    killed = TaskEvent(type=EventType.TERMINATED, time_ns=time_ns(), exit_code=137, details=details)
    failed = "launch/default/nightly/failed"
    assert await launch(ClientStatus.FAILED, event=killed) == [
        {"job/default/nightly/oom": "event", failed: "firing"}
    ]
    assert "private" in str(kit.server.context.state.table("failures").get(("default", "nightly")))
    assert "private" not in str(got.messages)
    assert await launch(ClientStatus.FAILED, exit_code=1) == []
    assert await launch(ClientStatus.COMPLETE) == [{failed: "resolved"}]


async def test_launches_that_do_not_start(kit, got):
    await notifier(kit)
    cron = PeriodicConfig(specs=("* * * * *",), prohibit_overlap=True)
    await kit.run(make_job(type=JobType.BATCH, periodic=cron))
    assert await got.within(200) == [{"launch/default/web/not-started": "firing"}]
    await kit.node()
    assert await got.within(40) == [] and "skipped" in (await do(kit, api.ALERT_LIST)).alerts[0].summary
    await do(kit, api.JOB_DEREGISTER, id="web")
    assert await got.within(40) and "The job was stopped" in got.messages[1]["text"]


@pytest.mark.long
@pytest.mark.parametrize("kit", [ServerConfig(data_dir=None)], indirect=True)
async def test_500_lost_nodes_give_one_message(kit, got):
    await notifier(kit)
    for number in range(500):
        await kit.node(f"n{number}")
        await asyncio.sleep(0.03)
    assert len(await got.within(240)) == 1
    assert got.messages[0]["counts"] == {"firing": 500} and "and 480 more" in got.messages[0]["text"]


async def test_an_outage_loses_nothing_and_its_retries_write_nothing(kit, got):
    await notifier(kit, after_ns=0)
    got.problem = "refused"
    await kit.run(make_job())
    await got.within(20)
    await kit.purge("web")
    await got.within(60)
    index = kit.server.context.state.table_index("alerts")
    await got.within(200)
    assert kit.server.context.state.table_index("alerts") == index
    status = (await do(kit, api.NOTIFIER_GET, name="ops")).notifier
    assert (status.queued, status.problem) == (2, "refused")
    assert [each.id for each in (await do(kit, api.ALERT_LIST)).alerts] == ["cluster/notifier/ops"]
    got.problem = ""
    await notifier(kit)
    assert await got.within(1) == [{"job/default/web": "firing"}, {"job/default/web": "resolved"}]


async def test_a_new_leader_delivers_the_queue_and_reports_the_old_one(got):
    network = Network()
    try:
        for host in await network.three():
            host.server.ports = dataclasses.replace(host.server.ports, notify=got)
        old = await network.leader()
        await got.within(15)
        await notifier(old, after_ns=0)
        got.problem = "refused"
        await do(old, api.JOB_REGISTER, job=make_job())
        await got.within(10)
        old.is_cut = True
        await old.server.close()
        got.problem = ""
        assert await got.within(30) == [
            {"job/default/web": "firing"},
            {f"cluster/server/{old.name}": "firing"},
        ]
    finally:
        await network.close()


async def test_disks_and_certificates_do_not_recover_because_an_agent_is_silent(kit, got):
    said = [
        api.Diagnosis(wall_ns=2, certificate_expires_ns=1, disk_free_bytes=1 << 30, disk_total_bytes=1 << 40)
    ]

    class Agent:
        @handles(api.NODE_DIAGNOSE)
        async def diagnose(self, request, call):
            if not said:
                raise Unavailable("busy")
            return said[0]

    kit.server.to_node.use_local((await kit.node()).id, Agent())
    await notifier(kit)
    ids = ("cluster/certificate/n1", "node/n1/disk")
    assert await got.within(80) == [dict.fromkeys(ids, "firing")]
    said.clear()
    await kit.server.without_services(lambda: asyncio.sleep(0))
    assert await got.within(100) == []
    said.append(api.Diagnosis(disk_free_bytes=1 << 40))
    assert await got.within(100) == [dict.fromkeys(ids, "resolved")]


async def test_teams_see_their_own_alerts_and_silences_end(kit, got):
    for name in ("shop", "shopping"):
        await do(kit, api.NAMESPACE_PUT, spec=Namespace(name=name))
    for name in ("shop", "shopping", "default"):
        await do(kit, api.JOB_REGISTER, namespace=name, job=make_job(namespace=name))
    await do(kit, api.ALERT_SILENCE, pattern="*/shop", duration_ns=100 * S)
    await notifier(kit, namespaces=("shop", "shopping"))
    assert await got.within(99) == [{"job/shopping/web": "firing"}]
    got.problem = "refused"
    await notifier(kit, name="failing", heartbeat_url=URL, events=("node",))
    await got.within(0.1)
    team = await token_for(kit, "team", 'namespace "shop" { policy = "write" }')
    seen = await ask(kit, api.ALERT_LIST, team, namespace="*")
    assert [each.id for each in seen.alerts] == ["job/shop/web"]
    assert seen.alerts[0].silenced_until_ns and not seen.silences
    assert len((await do(kit, api.ALERT_LIST, namespace="*")).alerts) == 4
    got.problem = ""
    assert await got.within(10) == [{"job/shop/web": "firing"}]
    with pytest.raises(NotFound):
        await do(kit, api.ALERT_SILENCE, pattern="*/shop")


async def test_secrets_are_encrypted_and_survive_a_rotation(kit, got):
    await notifier(kit, secret="hush", heartbeat_url=URL)
    assert b"hush" not in b"".join(kit.server.context.state.snapshot().pieces())
    assert b"hush" not in encode(await do(kit, api.NOTIFIER_LIST))
    await do(kit, api.OPERATIONS["Keyring.Rotate"])
    await got.within(5)
    compared = await do(kit, api.NOTIFIER_COMPARE, notifier=Notifier(name="ops", url=URL, secret="new"))
    assert compared.changed == ("secret", "heartbeat_url")


async def test_a_variable_is_checked_at_each_use(kit, got):
    await do(kit, api.VARIABLE_PUT, path="hook", items={"url": URL})
    await notifier(kit, url="", url_from="hook")
    await do(kit, api.NOTIFIER_TEST, name="ops")
    await do(kit, api.VARIABLE_PUT, path="hook", items={"url": "json://127.0.0.1?Template=a-file"})
    with pytest.raises(Conflict, match="must not name a file"):
        await do(kit, api.NOTIFIER_TEST, name="ops")
    await do(kit, api.VARIABLE_DELETE, path="hook")
    await got.within(61)
    assert "does not exist" in (await do(kit, api.NOTIFIER_GET, name="ops")).notifier.problem


async def test_mistakes_are_refused_without_quoting_secrets(kit):
    for fields in (
        *({"url": each} for each in ("", "hush", "http://[hush", "http://127.0.0.1:hush")),
        *({"events": ("jobs",)}, {"events": ()}, {"namespaces": ("typo",)}, {"after_ns": -1}),
        *({"url_from": "both"}, {"url": "", "url_from": URL}, {"heartbeat_url": "hush"}),
        *({"secret": "<redacted>"}, {"url": "mailto://127.0.0.1", "secret": "hush"}),
    ):
        with pytest.raises(InvalidInput) as raised:
            await notifier(kit, **fields)
        assert "hush" not in str(raised.value)


async def test_a_write_that_arrives_twice_takes_effect_once(kit):
    for number, (operation, fields) in enumerate([
        (api.NOTIFIER_PUT, {"notifier": Notifier(name="ops", url=URL)}),
        (api.NOTIFIER_DELETE, {"name": "ops"}),
        (api.ALERT_SILENCE, {"pattern": "job", "duration_ns": S}),
    ]):  # fmt: skip
        fields["write_id"] = WriteId(writer="w", number=number + 1)
        assert (await do(kit, operation, **fields)).index == (await do(kit, operation, **fields)).index


async def test_a_rejected_message_does_not_block_the_next_and_a_purge_is_no_recovery(kit, got):
    await notifier(kit, after_ns=0)
    got.problem = f"{REJECTED}too large"
    await kit.run(make_job())
    await got.within(10)
    assert "too large" in (await do(kit, api.NOTIFIER_GET, name="ops")).notifier.problem
    got.problem = ""
    await kit.purge("web")
    assert await got.within(90) == [{"job/default/web": "resolved"}]
    assert got.messages[0]["dropped"] == 1 and "without a recovery" in got.messages[0]["title"]


async def test_job_why_explains_a_launch_that_fits_nowhere(kit):
    await kit.run(make_job("nightly", type=JobType.BATCH, periodic=PeriodicConfig(specs=("@yearly",))))
    await kit.settled((await do(kit, api.PERIODIC_FORCE, job_id="nightly")).eval_id)
    found = await kit.why("nightly")
    assert not found.ok and "cannot be placed" in found.headline and found.groups[0].lines
