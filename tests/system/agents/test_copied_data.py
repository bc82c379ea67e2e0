"""A machine is cloned with its node's data_dir: the first goes on as the node, the other ends and says what to do."""

import shutil

from tests.support.agent_fixtures import AgentFactory
from tests.support.harness import Agent, wait_for, with_word
from tests.support.jobs import service
from tests.system.agents.test_drain_nodes import joined, own_id


def state_of(agent: Agent) -> tuple[str, int]:
    [alloc] = agent.running("single")
    return str(alloc["ID"]), int(alloc["TaskStates"]["t"]["Restarts"])


def test_a_copied_node_is_refused_and_runs_nothing(make_agent: AgentFactory) -> None:
    server = make_agent(name="server").start()
    first = joined(make_agent, server, "first")
    here = f'constraint {{\n  attribute = "${{node.unique.id}}"\n  value = "{own_id(first)}"\n}}'
    first.run("job", "run", first.job(service("single", args='["-c", "exec sleep 600"]', group=here)))
    before = state_of(first)
    second = make_agent(first.config.read_text().split("\n}\n", 1)[1], dev=False, name="second")
    # without the supervisor's records: on one machine the copy would find the processes of the first
    shutil.copytree(first.data_dir / "client", second.data_dir / "client")
    if (key := first.data_dir / "agent.key").exists():
        shutil.copy(key, second.data_dir)
    second.start(wait=False)
    assert second.process is not None
    assert second.process.wait(90) == 1, second.tail()
    assert "is a copy of its data_dir" in second.tail()
    assert not with_word("sleep", second.relatives())
    wait_for("the first one's word", lambda: state_of(first) == before, detail=first.tail)
    second.start(wait=False)
    assert second.process.wait(60) == 1, "it stays away until its data is moved"
    assert first.node_ready()
