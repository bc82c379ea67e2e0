"""A node that merges partial lists of its allocations knows what a complete list would tell it."""

import random

import pytest

from daemon.api import catalog as api
from tests.support.banks import sample
from tests.support.movekit import sized


@pytest.mark.parametrize("seed", sample([0], range(1, 3)))
async def test_partial_lists_add_up_even_if_responses_are_lost(kit, monkeypatch, seed):
    monkeypatch.setattr("daemon.server.endpoints.machines.nodes.JOURNAL_FROM", 2)
    monkeypatch.setattr("daemon.server.nodes.watch.JOURNAL_MAX", 12)
    dice, node, state = random.Random(seed), await kit.node(), kit.server.context.state
    known, index, kinds = {}, 0, set()
    for _ in range(60):
        name = dice.choice("abc")
        if state.job("default", name) and dice.random() < 0.2:
            await kit.purge(name)
        else:
            await kit.run_and_settle(sized(name, dice.randint(1, 9), 20))
        await kit.beat(node)
        await kit.end_stopped()
        request = api.NodeAllocsRequest(node_id=node.id, secret_id=node.secret_id, changed_after=index)
        response = await kit.call(api.NODE_ALLOCS, request)
        if dice.random() < 0.7:
            known, index = (known if response.is_partial else {}) | response.allocs, response.state_index
            kinds.add(response.is_partial)
            assert known == state.node_alloc_versions(node.id)
    assert kinds == {True, False}
