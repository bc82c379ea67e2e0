"""The failure history, from the events of a node to what callers read after garbage collection."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.config.settings import ServerSettings
from daemon.health.deadlines import Deadlines
from daemon.health.index import HealthIndex
from daemon.health.job_health import assess, failures_of
from daemon.model.enums import ClientStatus
from daemon.model.errors import PermissionDenied
from daemon.model.job import ReschedulePolicy
from daemon.model.monitoring.failure import FAILURES_KEPT, FAILURES_KEPT_NS
from daemon.model.tasks import TaskState
from daemon.node.runner import task_events as e
from daemon.server.controllers.gc.rules import Ages, collectable
from daemon.state import commands as c
from daemon.state.allocs.task_packing import pack_states
from daemon.state.state import State
from plugins.driver import ExitResult
from tests.support.aclkit import WITH_ACLS, ask, token_for
from tests.support.banks import bank, sample
from tests.support.serverkit import Kit, make_job
from tests.support.state.random_commands import Commands
from tests.support.state_factory import World, block, plan, uid

AGAIN = e.restarting(9, 0, "within the policy")
OOM_KILL = e.oom_kill(2, kills=1, peak_bytes=0)
#: version 0.5 sends no count.
OLD_OOM_KILL = e.driver_note(2, "one of its processes was killed because the task ran out of memory (OOM)")


def ended(at=5, **result):
    return e.terminated(at, ExitResult(**result), "secret words")


def report(node_id, alloc_id, events, status=ClientStatus.RUNNING, time_ns=1000):
    states = pack_states({"web": TaskState(events=tuple(events))})
    update = c.ClientUpdate(alloc_id=alloc_id, client_status=status, task_states=states)
    return c.AllocClientUpdate(time_ns=time_ns, node_id=node_id, updates=(update,))


class Placed(World):
    def __init__(self, count=1, level=4):
        super().__init__()
        self.apply(c.FeatureLevelSet(time_ns=1, level=level))
        self.on, self.web = self.node(1), self.job("web")
        self.apply(plan(self.web, blocks=(block(list(range(count)), [self.on], self.web),)))

    def report(self, *events, number=0, **more):
        self.apply(report(self.on.id, uid(number, 3), events, **more))

    def history(self):
        return failures_of(self.state, self.web.key, 1000, quotes=True)


@pytest.mark.parametrize(
    ("events", "causes"),
    [
        ([ended(exit_code=3), AGAIN], ["exit"]),
        ([ended(), AGAIN], ["exit"]),
        ([OOM_KILL], ["oom"]),
        ([OOM_KILL, ended(signal=9, oom_killed=True), AGAIN], ["oom"]),
        ([OOM_KILL, ended(10**10, exit_code=3, oom_killed=True), AGAIN], ["exit", "oom"]),
        ([replace(OOM_KILL, message="other words", display_message="")], ["oom"]),
        ([replace(OOM_KILL, details={})], ["oom"]),
        ([OLD_OOM_KILL], ["oom"]),
        ([OLD_OOM_KILL, ended(signal=9, oom_killed=True), AGAIN], ["oom"]),
        ([OLD_OOM_KILL, ended(10**10, exit_code=3, oom_killed=True), AGAIN], ["exit", "oom"]),
        ([ended(signal=9, oom_killed=True), AGAIN], ["oom"]),
        ([e.driver_failure(5, "no image"), AGAIN], ["start"]),
        ([e.restart_signaled(2, "a check fails"), e.killing(3, "", 1), ended(signal=2), AGAIN], ["check"]),
        ([e.max_run(2, 1), e.killing(3, "", 1), ended(signal=2)], ["killed"]),
        ([e.restart_requested(2, "by a user"), ended(signal=2), AGAIN], []),
        (
            [
                e.restart_requested(2, "by a user"),
                ended(signal=2),
                AGAIN,
                e.started(10),
                ended(11, exit_code=1),
                AGAIN,
            ],
            ["exit"],
        ),
        ([AGAIN, e.killing(3, "", 1), ended(exit_code=143)], []),
        ([ended(), e.not_restarting(6, "done", fails=False)], []),
    ],
)
def test_only_an_end_that_nobody_has_asked_for_is_a_failure_and_counts_once(events, causes):
    w = Placed()
    for _ in range(2):
        w.report(e.started(1), *events)
        w.state = State.restore(w.state.snapshot().pieces())
    assert [(each.cause, each.count) for each in w.history()] == [(each, 1) for each in causes]


def test_repeats_are_counted_and_the_history_is_bounded():
    w, old = Placed(3), Placed(level=3)
    for at in range(10, 40):
        w.report(ended(at, exit_code=1), AGAIN, number=at % 3)
    assert [(each.count, each.first_ns, each.last_ns) for each in w.history()] == [(30, 10, 39)]
    for at in range(50, 90):
        w.report(ended(at, exit_code=at), AGAIN)
    assert [each.exit_code for each in w.history()] == list(range(89, 89 - FAILURES_KEPT, -1))
    old.report(ended(exit_code=1), AGAIN)
    assert not old.history()


async def test_who_reads_what_and_for_how_long():
    kit = await Kit(WITH_ACLS).start()
    try:
        node, context = await kit.node(), kit.server.context
        await kit.run_and_settle(
            make_job(
                "web", count=3, group={"reschedule_policy": ReschedulePolicy(attempts=0, unlimited=False)}
            )
        )
        now, ids = context.clock.now_ns(), [each.id for each in kit.allocs("web")]
        for each in ids:
            await context.propose(report(node.id, each, [ended(now, exit_code=1)], ClientStatus.FAILED, now))
        for words, output in (('"read-job"', ""), ('"read-job", "read-logs"', "secret words")):
            token = await token_for(kit, "p", f'namespace "default" {{ capabilities = [{words}] }}')
            assert (await ask(kit, api.JOB_FAILURES, token, id="web")).failures[0].output == output
            for other in (api.JOB_GET, api.JOB_WHY):
                assert [each.output for each in (await ask(kit, other, token, id="web")).failures] == [""]
        stranger = await token_for(kit, "q", 'namespace "other" { policy = "write" }')
        with pytest.raises(PermissionDenied):
            await ask(kit, api.JOB_FAILURES, stranger, id="web")

        state = State.restore(context.state.snapshot().pieces())
        for after_ns, allocs, rows in ((FAILURES_KEPT_NS // 2, ids[1:], 1), (2 * FAILURES_KEPT_NS, [], 0)):
            for command in filter(None, collectable(state, now + after_ns, Ages.of(ServerSettings()))):
                state.apply(state.index + 1, command)
            assert {each.id for each in state.allocs_by_job("default", "web")} == set(allocs)
            assert len(state.table("failures")) == rows
        await kit.purge("web")
        assert not len(context.state.table("failures"))
    finally:
        await kit.close()


@pytest.mark.parametrize("seed", bank(sample([0], range(1, 3)), range(3, 200)))
def test_the_stored_health_is_always_the_computed_one(seed):
    state = State()
    commands, index = Commands(seed, state), HealthIndex(state, lambda: state.time_ns)
    for _ in range(400):
        index.observe(state.apply(state.index + 1, commands.draw()))
        for job in state.jobs():
            assert index.of(job) == assess(state, job, Deadlines(state.time_ns))


@pytest.mark.parametrize("shifts", [(0, 0, 0), (3, 1, 7), (0, 500, -20)])
def test_a_failure_counts_once_however_the_times_of_each_report_are_converted(shifts):
    world = Placed()
    events = [
        e.started(100),
        ended(150, exit_code=1),
        e.restarting(151, 0, ""),
        e.started(170),
        ended(230, exit_code=1),
    ]
    for shift, part, count in zip(shifts, (events[:3], events[:4], events[1:]), (1, 1, 2), strict=True):
        world.report(*(replace(each, time_ns=each.time_ns + shift) for each in part))
        assert [each.count for each in world.history()] == [count]


@pytest.mark.parametrize(("number", "words"), [(7, "signal 7 (SIGBUS)"), (40, "signal 40")])
def test_a_signal_is_named(number, words):
    w = Placed()
    w.report(e.started(1), ended(signal=number), AGAIN)
    [failure] = w.history()
    assert (failure.signal, failure.message) == (number, f"ended by {words}")
