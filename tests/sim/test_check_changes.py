"""A changed check is rolled out like any other change that can take an instance out of service."""

import asyncio
from dataclasses import replace

import pytest

from daemon.model.policies import START_FIRST
from tests.sim.mixed.applications import Application, as_system_job, service_job
from tests.sim.mixed.story import story
from tests.sim.nodes import ONLY_WARNS

SHOP = Application("shop", count=3, start_s=6)


async def submit_wrong_check(user, **changes):
    user.world.broken_paths.add("/typo")
    await user.run_job(service_job(replace(user.app, check_path="/typo", **changes)))


@story(SHOP)
async def test_a_wrong_check_costs_one_instance_and_its_correction_restarts_none(user):
    before = user.tasks
    await submit_wrong_check(user)
    await asyncio.sleep(15)
    await user.run_job(service_job(replace(SHOP, check_path="/right")))
    await user.until_deployed()
    assert user.tasks == before
    assert len(user.reached()) == 3
    assert user.fewest == 2


@pytest.mark.thorough
@pytest.mark.parametrize("changes", [{}, {"canaries": 1}, {"order": START_FIRST}])
@story(SHOP)
async def test_a_wrong_check_is_reverted(user, changes):
    await submit_wrong_check(user, auto_revert=True, **changes)
    await asyncio.sleep(100)
    assert len(user.reached()) == 3
    assert user.fewest == 2


@pytest.mark.thorough
@pytest.mark.parametrize("changes", [{"canaries": 1}, {"order": START_FIRST}])
@story(replace(SHOP, count=1))
async def test_an_additional_instance_tries_the_check_for_a_single_one(user, changes):
    await submit_wrong_check(user, **changes)
    await user.until_deployed("failed")
    assert user.fewest == 1


@pytest.mark.thorough
@story(SHOP)
async def test_a_replacement_does_not_get_the_check_whose_deployment_has_failed(user):
    await submit_wrong_check(user)
    await user.until_deployed("failed")
    moved = user.reached()[0]
    await user.drain_now(moved)
    await user.until(lambda: len(user.reached()) == 2, limit_s=30)


@pytest.mark.thorough
@story(SHOP)
async def test_a_system_job_gets_a_wrong_check_on_one_node_only(user):
    agent = replace(SHOP, name="agent", count=1)
    await user.run_job(as_system_job(service_job(agent)))
    await user.until_deployed(app=agent)
    user.world.broken_paths.add("/typo")
    await user.run_job(as_system_job(service_job(replace(agent, check_path="/typo"))))
    await asyncio.sleep(20)
    assert len(user.reached(agent.host)) == 2
    await user.run_job(as_system_job(service_job(replace(agent, check_path="/right"))))
    await user.until_deployed(app=agent)
    assert len(user.reached(agent.host)) == 3


@pytest.mark.thorough
@pytest.mark.parametrize("changes", [{}, {"group": "renamed"}, {"paths": ("/", "/admin")}])
@pytest.mark.parametrize("is_broken", [False, True])
@story(replace(SHOP, check_path=ONLY_WARNS))
async def test_an_instance_that_warns_gets_no_requests_beside_one_that_passes(user, changes, is_broken):
    await user.deploy(user.app, is_broken=is_broken, **changes)
    for _ in range(60):
        await asyncio.sleep(1)
        targets = user.cluster.nodes[0].proxy.targets(SHOP.host, "/admin")
        assert targets
        assert all(task.responds for task in targets)


@pytest.mark.thorough
@story(SHOP)
async def test_instances_that_all_warn_still_get_requests(user):
    other = replace(SHOP, name="other", check_path=ONLY_WARNS, is_broken=True)
    await user.deploy(other)
    await asyncio.sleep(10)
    assert len(user.cluster.nodes[0].proxy.targets(other.host, "/")) == 3
