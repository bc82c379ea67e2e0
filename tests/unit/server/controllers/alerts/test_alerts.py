"""Which messages a receiver gets from whole servers, in virtual time."""

import asyncio
import dataclasses

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.config.settings import ServerSettings
from daemon.model.base import encode
from daemon.model.enums import ClientStatus, JobType
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.model.monitoring.alert import LostNode, Notifier
from daemon.model.monitoring.crashes import Crashes
from daemon.model.node import DISK_PROBLEM
from daemon.model.policies import PeriodicConfig, ReschedulePolicy, UpdateStrategy
from daemon.model.scopes import Namespace
from daemon.model.security.acl import Token
from daemon.model.storage.backup import BackupRepository
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.volume import DynamicVolume
from daemon.model.tasks import STDERR, EventType, TaskEvent
from daemon.model.write import WriteId
from daemon.notify.outcome import Fate, Outcome
from daemon.rpc.dispatch import handles
from daemon.rpc.write_ids import WriteIds
from daemon.server.config import ServerConfig
from daemon.server.controllers.alerts import cluster_conditions
from plugins.loops import failing_loops, keep_running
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
        #: of a message, while there is a problem.
        self.fate = Fate.RETRIED

    async def __call__(self, order):
        if order["url"].endswith("hangs"):
            await asyncio.Event().wait()
        if "payload" not in order:
            self.beats += 1
        elif not self.problem:
            self.messages.append(order["payload"])
        return Outcome(self.fate, self.problem) if self.problem else Outcome()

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
    said = [api.Diagnosis(certificate_expires_ns=1, disk_free_bytes=1 << 30, disk_total_bytes=1 << 40)]

    class Agent:
        @handles(api.NODE_DIAGNOSE)
        async def diagnose(self, request, call):
            if not said:
                raise Unavailable("busy")
            return replace(said[0], wall_ns=time_ns())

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
    kit.server.context.state.table("lost_nodes").put("n", LostNode(id="n", name="n", since_ns=1))
    for number, (operation, fields) in enumerate([
        (api.NOTIFIER_PUT, {"notifier": Notifier(name="ops", url=URL)}),
        (api.NOTIFIER_DELETE, {"name": "ops"}),
        (api.ALERT_SILENCE, {"pattern": "job", "duration_ns": S}),
        (api.ALERT_SILENCE_OWN, {"pattern": "job", "duration_ns": S}),
        (api.ALERT_DISMISS, {"node": "n"}),
    ]):  # fmt: skip
        fields["write_id"] = WriteId(writer="w", number=number + 1)
        assert (await do(kit, operation, **fields)).index == (await do(kit, operation, **fields)).index


async def test_a_rejected_message_does_not_block_the_next_and_a_purge_is_no_recovery(kit, got):
    await notifier(kit, after_ns=0)
    got.fate = Fate.REJECTED
    got.problem = "too large"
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


async def test_a_rejected_condition_is_sent_again_while_it_holds(kit, got):
    await notifier(kit, after_ns=0)
    got.fate = Fate.REJECTED
    got.problem = "status 400"
    await kit.run(make_job())
    await got.within(10)
    got.problem = ""
    assert await got.within(600) == [{"job/default/web": "firing"}]


async def test_a_critical_condition_is_repeated_on_request(kit, got):
    await notifier(kit, repeat_ns=600 * S)
    await kit.run(make_job())
    assert await got.within(1500) == [{"job/default/web": "firing"}] * 3


async def test_a_failing_notifier_is_reported_by_the_others(kit, got):
    await notifier(kit)
    await do(kit, api.VARIABLE_PUT, path="hook", items={"url": URL})
    await notifier(kit, name="other", url="", url_from="hook")
    await do(kit, api.VARIABLE_DELETE, path="hook")
    assert await got.within(140) == [{"cluster/notifier/other": "firing"}]
    assert "does not exist" in got.messages[0]["text"]
    await do(kit, api.NOTIFIER_DELETE, name="other")
    assert await got.within(100) == [{"cluster/notifier/other": "resolved"}]
    assert "It was removed from the cluster." in got.messages[1]["text"]


DATA_DISK = api.Disk(path="/data", free_bytes=1 << 40, total_bytes=1 << 41)


@pytest.mark.parametrize(
    ("said", "id_", "cause"),
    [
        (
            {"disks": (DATA_DISK, api.Disk(path="/volumes", total_bytes=1 << 28))},
            "disk",
            "on the disk of /volumes",
        ),
        ({"disks": (replace(DATA_DISK, total_inodes=100),)}, "disk", "0 of 100 inodes"),
        ({"disks": (DATA_DISK, api.Disk(path="/volumes/pg", problem="I/O error"))}, "disk", "pg: I/O error"),
        ({"failing_loops": {"ingress": "KeyError: 1"}}, "agent", "ingress keeps failing: KeyError"),
        ({"wall_ns": 1}, "clock", "behind the leader"),
    ],
)
async def test_what_an_agent_finds_is_reported(kit, got, said, id_, cause):
    class Agent:
        @handles(api.NODE_DIAGNOSE)
        async def diagnose(self, request, call):
            return replace(api.Diagnosis(wall_ns=time_ns(), disk_free_bytes=1 << 40), **said)

    kit.server.to_node.use_local((await kit.node()).id, Agent())
    await notifier(kit)
    assert await got.within(80) == [{f"node/n1/{id_}": "firing"}]
    assert cause in got.messages[0]["title"]
    assert "`" in got.messages[0]["text"]


class CrashingAgent:
    """Responds only while `is_up`."""

    def __init__(self):
        self.is_up = True
        self.crashes = Crashes()
        for ago_s in (90, 60, 30):
            self.crashes = self.crashes.with_crash(time_ns() - ago_s * S, "KeyError in a.b, line 1")

    @handles(api.NODE_DIAGNOSE)
    async def diagnose(self, request, call):
        if not self.is_up:
            raise Unavailable("not connected")
        return api.Diagnosis(wall_ns=time_ns(), disk_free_bytes=1 << 40, crashes=self.crashes)


async def test_an_agent_that_is_rarely_up_is_reported_until_its_crashes_are_old(kit, got):
    agent = CrashingAgent()
    agent.is_up = False
    kit.server.to_node.use_local((await kit.node()).id, agent)
    await notifier(kit)
    await asyncio.sleep(10)
    agent.is_up = True
    await asyncio.sleep(2.5)
    agent.is_up = False
    # its crashes have lasted for longer than `after` already
    assert await got.within(15) == [{"node/n1/restarting": "firing"}]
    assert "keeps restarting: KeyError in a.b, line 1" in got.messages[0]["title"]
    assert await got.within(500) == []
    assert await got.within(100) == [{"node/n1/restarting": "resolved"}]


async def test_without_a_notifier_a_node_is_examined_when_its_agent_has_started_again(kit):
    agent, node = CrashingAgent(), await kit.node()
    kit.server.to_node.use_local(node.id, agent)
    await kit.call(api.NODE_REGISTER, WriteIds("the next run").sign(api.NodeRegisterRequest(node=node)))
    await asyncio.sleep(0.5)
    agent.is_up = False
    assert [alert.id for alert in (await do(kit, api.ALERT_LIST)).alerts] == ["node/n1/restarting"]


async def test_a_loop_counts_as_failing_from_its_fifth_failure_until_it_runs_again():
    failures = iter(range(8))

    async def loop():
        for number in failures:
            raise KeyError(number)
        await asyncio.Event().wait()

    task = asyncio.ensure_future(keep_running("example", loop))
    for seconds, error in (5, None), (60, "KeyError: 7"), (100, None):
        await asyncio.sleep(seconds)
        assert failing_loops().get("example") == error
    task.cancel()


async def test_a_token_in_use_is_reported_until_it_expires_unless_its_life_is_short(kit, got, monkeypatch):
    monkeypatch.setattr(cluster_conditions, "_SHORT_TOKEN_NS", 1000 * S)

    class Agent:
        @handles(api.AGENT_DIAGNOSE)
        async def diagnose(self, request, call):
            return api.Diagnosis(
                wall_ns=time_ns(), disk_free_bytes=1 << 40, token_use=kit.server.acl.token_use
            )

    async def create(name, life_s=1200):
        wanted = Token(name=name, type="management")
        return (await do(kit, api.TOKEN_PUT, acl_token=wanted, expiration_ttl_ns=life_s * S)).token

    kit.dispatcher.add(Agent())
    await notifier(kit)
    await create("unused")
    token = await create("ci")
    daily = await create("alice", life_s=1000)
    await got.within(1)
    await ask(kit, api.JOB_LIST, token)
    await ask(kit, api.JOB_LIST, daily)
    id_ = f"cluster/token/{token.accessor_id[:8]}"
    assert await got.within(890) == []
    assert await got.within(100) == [{id_: "firing"}]
    assert "'ci' is in use, and expires" in got.messages[0]["title"]
    assert token.secret_id not in str(got.messages)
    kit.server.acl.token_use.clear()
    await kit.server.without_services(lambda: asyncio.sleep(0))
    assert await got.within(200) == [], "a new leader is no recovery"
    assert [each.id for each in (await do(kit, api.ALERT_LIST)).alerts] == [id_]
    assert await got.within(40) == [{id_: "resolved"}]
    assert "without a recovery" in got.messages[-1]["title"]
    assert "has expired" in got.messages[-1]["text"]


async def test_a_refused_commit_is_reported_and_quoted_only_to_readers_of_its_record(kit, got):
    await notifier(kit)
    error = "commit abc was not applied: cannot read https://me:hush@git.test\n  password = hush"
    await do(kit, api.VARIABLE_PUT, path="encamp/apply/site", items={"error": error})
    id_ = "deployment/default/encamp/apply/site"
    assert await got.within(80) == [{id_: "firing"}]
    assert "commit abc was not applied" in got.messages[0]["text"]
    assert "hush" not in str(got.messages)
    reader = await token_for(kit, "reader", 'namespace "default" { capabilities = ["read-job"] }')
    [alert] = (await ask(kit, api.ALERT_LIST, reader)).alerts
    assert "abc" not in str(alert)
    await do(kit, api.VARIABLE_PUT, path="encamp/apply/site", items={"commit": "def"})
    assert await got.within(40) == [{id_: "resolved"}]


async def test_a_team_hears_of_its_volumes_but_not_of_the_cluster_and_a_deletion_is_no_recovery(kit, got):
    state = kit.server.context.state
    policy = BackupPolicy(target="t", cron="@yearly")
    volume = DynamicVolume(
        id="v", name="pg", node_id="n", backup=policy, state="unavailable", state_description="EIO"
    )
    for table, row in (
        (
            "backup_repositories",
            BackupRepository(
                target="t", folder="pg", namespace="default", volume_name="pg", volume_id="v", error="denied"
            ),
        ),
        ("volumes", volume),
        ("lost_nodes", LostNode(id="n", name="n", since_ns=1)),
    ):
        state.table(table).put(state.table(table).key_of(row), row)
    await notifier(kit, events=("job", "volume"), namespaces=("default",))
    assert await got.within(80) == [
        {"cluster/backup/default/pg": "firing", "cluster/volume/default/pg/v": "firing"}
    ]
    assert "denied" in got.messages[0]["text"]
    assert "EIO" in got.messages[0]["text"]
    state.table("volumes").pop(volume.key)
    await got.within(120)
    assert "".join(each["text"] for each in got.messages).count("Closed without a recovery") == 2


async def test_a_team_silences_exactly_its_own_namespace_and_only_with_the_capability(kit, got):
    for namespace, job_id in ("shop", "web"), ("data", "shop"):
        await do(kit, api.NAMESPACE_PUT, spec=Namespace(name=namespace))
        await do(kit, api.JOB_REGISTER, namespace=namespace, job=make_job(job_id, namespace=namespace))
    writer = await token_for(kit, "writer", 'namespace "shop" { policy = "write" }')
    team = await token_for(kit, "team", 'namespace "shop" { capabilities = ["read-job", "silence-alerts"] }')
    silence = {"pattern": "*", "duration_ns": 600 * S}
    for token, namespace in (writer, "shop"), (team, "data"):
        with pytest.raises(PermissionDenied):
            await ask(kit, api.ALERT_SILENCE_OWN, token, namespace=namespace, **silence)
    await ask(kit, api.ALERT_SILENCE_OWN, team, namespace="shop", **silence)
    await do(kit, api.ALERT_SILENCE, namespace="data", job_id="web", **silence)
    await do(kit, api.ALERT_SILENCE, node="shop", **silence)
    await notifier(kit)
    assert await got.within(80) == [{"job/data/shop": "firing"}]
    assert [each.namespace for each in (await ask(kit, api.ALERT_LIST, team, namespace="*")).silences] == [
        "shop"
    ]


async def test_a_broken_rule_is_reported_and_neither_silences_nor_resolves_other_alerts(
    kit, got, monkeypatch
):
    await notifier(kit, after_ns=0)
    await kit.run(make_job())
    await got.within(10)
    monkeypatch.setattr("daemon.server.controllers.alerts.conditions.of_jobs", None)
    await do(kit, api.VARIABLE_PUT, path="encamp/apply/site", items={"error": "refused"})
    assert await got.within(120) == [
        {"cluster/alerts": "firing", "deployment/default/encamp/apply/site": "firing"}
    ]


async def test_frequent_elections_do_not_put_a_message_off(kit, got):
    await notifier(kit)
    await kit.run(make_job())
    for _ in range(3):
        await got.within(30)
        await kit.server.without_services(lambda: asyncio.sleep(0))
    assert [each["counts"] for each in got.messages] == [{"firing": 1}]


@pytest.mark.thorough
async def test_a_drain_that_does_not_end_is_reported_with_a_link_to_its_node(kit, got):
    await notifier(kit, ui_url="https://ui.example")
    node = await kit.node()
    await kit.run_and_settle(make_job(type=JobType.BATCH))
    await report(kit, "web")
    await do(kit, api.NODE_DRAIN, node_id=node.id, drain_spec=api.DrainSpec())
    assert await got.within(3500) == []
    assert await got.within(200) == [{"node/n1/drain": "firing"}]
    assert f"https://ui.example/ui/clients/{node.id}" in got.messages[0]["text"]
    await report(kit, "web", ClientStatus.COMPLETE)
    assert await got.within(100) == [{"node/n1/drain": "resolved"}]


async def test_scaling_a_job_to_zero_is_no_recovery(kit, got):
    await notifier(kit)
    await kit.run(make_job())
    assert await got.within(100) == [{"job/default/web": "firing"}]
    await do(kit, api.JOB_SCALE, job_id="web", count=0)
    assert await got.within(100) == [{"job/default/web": "resolved"}]
    assert "The job was scaled to 0." in got.messages[1]["text"]


async def test_a_node_with_a_full_disk_is_reported(kit, got):
    await notifier(kit)
    await kit.node(attributes={DISK_PROBLEM: "the disk of /data is full"})
    assert await got.within(100) == [{"node/n1/disk": "firing"}]
    assert "/data is full" in got.messages[0]["text"]
