"""A mass loss of nodes on a whole server: what waits, what is replaced, and what people are told."""

import logging
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from daemon.api import catalog as api
from daemon.config.settings import ServerSettings
from daemon.model.enums import ClientStatus, JobType, NodeStatus
from daemon.model.errors import InvalidInput
from daemon.model.node import Node
from daemon.model.policies import Constraint
from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.server.config import ServerConfig
from tests.support.launchkit import Time
from tests.support.serverkit import Kit, make_job

NODES = 10


class Rack:
    """A server, and a job with one allocation on each of its nodes."""

    def __init__(self, data_dir: Path) -> None:
        self.time = Time()
        self._data_dir = data_dir
        self.kit: Kit
        self.nodes: list[Node] = []

    async def start(self) -> Kit:
        # heartbeats are not sent here: the tests say who is silent
        config = ServerConfig(data_dir=self._data_dir, server=ServerSettings(heartbeat_grace_s=1e9))
        self.kit = Kit(config, clock=self.time.clock())
        return await self.kit.start()

    async def fill(self) -> None:
        self.nodes = [await self.kit.node(f"n{number}") for number in range(1, NODES + 1)]
        apart = Constraint(operand="distinct_hosts", r_target="true")
        await self.kit.run_and_settle(make_job(count=NODES, constraints=(apart,)))
        for alloc in self.kit.live("web"):
            await self.kit.report(self.kit.nodes[alloc.node_id], alloc, ClientStatus.RUNNING)
        await self.kit.run_and_settle(make_job(count=NODES))

    async def lose(self, count: int) -> list[Node]:
        gone = self.nodes[:count]
        leader = self.kit.server.leader
        for node in gone:
            leader.nodes.heartbeats.forget(node.id)
        await leader.nodes._mark_silent([node.id for node in gone], "no heartbeat for 10 s")
        return gone

    def held(self) -> set[str]:
        return {node.name for node in self.kit.server.context.state.nodes() if node.held}

    def replaced(self) -> int:
        return sum(alloc.client_status == ClientStatus.LOST for alloc in self.kit.allocs("web"))

    async def share(self, percent: int) -> None:
        config = SchedulerConfig(mass_loss_share_percent=percent)
        await self.kit.call(api.SCHEDULER_SET_CONFIG, api.SchedulerConfigRequest(scheduler_config=config))


@pytest.fixture
async def rack(tmp_path: Path) -> AsyncIterator[Rack]:
    rack = Rack(tmp_path)
    await rack.start()
    await rack.fill()
    yield rack
    await rack.kit.close()


async def test_the_first_are_replaced_at_once_and_the_others_keep_their_work(rack: Rack) -> None:
    gone = await rack.lose(7)
    state = rack.kit.server.context.state
    assert {state.node(node.id).status for node in gone} == {NodeStatus.DOWN}  # type: ignore[union-attr]
    await rack.kit.until("three replacements", lambda: rack.replaced() == 3)
    assert rack.held() == {"n4", "n5", "n6", "n7"}
    # whatever else is decided about the job replaces no more, and nothing is placed on a lost node
    stop = await rack.kit.call(api.ALLOC_STOP, api.AllocStopRequest(id=on(rack, "n10").id))
    await rack.kit.settled(stop.eval_id)
    assert rack.replaced() == 3 and len(rack.kit.live("web")) == NODES


def on(rack: Rack, name: str):  # type: ignore[no-untyped-def]
    return next(a for a in rack.kit.live("web") if a.node_name == name)


async def test_a_node_that_is_back_before_its_turn_goes_on(rack: Rack) -> None:
    gone = await rack.lose(7)
    await rack.kit.until("three replacements", lambda: rack.replaced() == 3)
    kept = on(rack, "n7")
    await rack.kit.beat(gone[6])
    assert rack.held() == {"n4", "n5", "n6"}
    for count in (4, 5, 6):
        rack.time.passed_s += 61
        await rack.kit.until("the next one", lambda count=count: rack.replaced() == count)
    assert rack.kit.server.context.state.alloc(kept.id) in rack.kit.live("web")
    assert len(rack.kit.live("web")) == NODES


async def test_the_first_nodes_that_are_back_do_not_cost_the_next_ones_their_work(rack: Rack) -> None:
    """The nodes behind a switch return within seconds, in any order."""
    gone = await rack.lose(7)
    await rack.kit.until("three replacements", lambda: rack.replaced() == 3)
    for node in gone[:3]:
        await rack.kit.beat(node)
    await rack.kit.server.leader.mass_loss._release()
    assert rack.held() == {"n4", "n5", "n6", "n7"}
    rack.time.passed_s += 61
    await rack.kit.until("the next one", lambda: rack.replaced() == 4)


async def test_turns_come_after_a_minute_one_by_one(rack: Rack) -> None:
    await rack.lose(7)
    await rack.kit.until("three replacements", lambda: rack.replaced() == 3)
    rack.time.passed_s += 61
    await rack.kit.until("the next one", lambda: rack.replaced() == 4)
    assert rack.held() == {"n5", "n6", "n7"}


async def test_a_few_lost_nodes_never_wait(rack: Rack) -> None:
    await rack.lose(3)
    assert not rack.held()
    await rack.kit.until("all replacements", lambda: rack.replaced() == 3)


async def test_the_next_leader_goes_on_with_it(rack: Rack) -> None:
    await rack.lose(7)
    await rack.kit.until("three replacements", lambda: rack.replaced() == 3)
    await rack.kit.close()
    nodes = rack.kit.nodes
    await rack.start()
    rack.kit.nodes = nodes
    assert rack.held() == {"n4", "n5", "n6", "n7"} and rack.replaced() == 3
    rack.time.passed_s += 61
    await rack.kit.until("the next one", lambda: rack.replaced() == 4)


async def test_an_operator_is_told_and_can_replace_all_at_once(
    rack: Rack, caplog: pytest.LogCaptureFixture
) -> None:
    def told(words: str) -> list[str]:
        return [
            r.getMessage() for r in caplog.records if words in r.getMessage() and r.levelno >= logging.WARNING
        ]

    await rack.lose(7)
    await rack.kit.until("the words", lambda: told("mass loss of nodes: 7 of 10 were lost"))
    await rack.share(0)
    await rack.kit.until("all replacements", lambda: rack.replaced() == 7)
    await rack.kit.until("the end", lambda: told("0 reconnected, and the allocations of 4 were replaced"))
    assert len(told("mass loss")) == 2
    # without a limit nothing waits
    assert not rack.held()


async def test_why_says_what_waits_and_an_evaluation_replaces_it(rack: Rack) -> None:
    await rack.lose(7)
    await rack.kit.until("three replacements", lambda: rack.replaced() == 3)
    for alloc in rack.kit.live("web"):
        if alloc.client_status == ClientStatus.PENDING:
            await rack.kit.report(rack.kit.nodes[alloc.node_id], alloc, ClientStatus.RUNNING)
    answer = await rack.kit.why("web")
    [group] = answer.groups
    assert not answer.ok and (group.running, group.missing) == (6, 4)
    assert group.lines[0].startswith("6 of 10 running. Replacing 4 allocations is delayed until 2")
    assert "7 of 10 nodes were lost" in group.lines[0] and "`encamp job eval web`" in group.lines[0]
    asked = await rack.kit.call(api.JOB_EVALUATE, api.JobEvaluateRequest(id="web"))
    await rack.kit.settled(asked.eval_id)
    assert rack.replaced() == 7 and len(rack.held()) == 4


async def test_system_jobs_wait_with_their_node_and_miss_nothing(rack: Rack) -> None:
    await rack.kit.run_and_settle(make_job("sys", type=JobType.SYSTEM))
    for alloc in rack.kit.live("sys"):
        await rack.kit.report(rack.kit.nodes[alloc.node_id], alloc, ClientStatus.RUNNING)
    await rack.lose(7)
    await rack.kit.until("the end of three", lambda: len(rack.kit.live("sys")) == 7)
    [group] = (await rack.kit.why("sys")).groups
    assert (group.desired, group.running, group.missing) == (3, 3, 0)


async def test_what_was_ending_on_a_held_node_has_ended(rack: Rack) -> None:
    """Its successor waits for it, and its node cannot say so."""
    await rack.kit.run_and_settle(make_job("old", count=1, constraints=(Constraint(
        l_target="${node.unique.name}", r_target="n7"),)))  # fmt: skip
    [alloc] = rack.kit.live("old")
    await rack.kit.report(rack.nodes[6], alloc, ClientStatus.RUNNING)
    stop = await rack.kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="old"))
    await rack.kit.settled(stop.eval_id)
    await rack.lose(7)
    state = rack.kit.server.context.state
    await rack.kit.until("its end", lambda: state.alloc(alloc.id).client_status == ClientStatus.LOST)  # type: ignore[union-attr]
    assert "n7" in rack.held()


async def test_a_share_that_makes_no_sense_is_refused(rack: Rack) -> None:
    with pytest.raises(InvalidInput, match="0 to 100"):
        await rack.share(101)
