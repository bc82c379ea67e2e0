"""`start_ahead` on a whole cluster: what begins early, and what still waits for `min_healthy_time`."""

import asyncio
import dataclasses

import pytest

from daemon.model.policies import SECOND
from tests.sim.mixed.applications import LARGE, Application
from tests.sim.mixed.story import story
from tests.sim.test_releases import crash, failures, images, release

SHOP = Application("shop", count=4, start_s=2, deadline_s=300, starts_ahead=True)
HEALTHY_S = 20
both_orders = pytest.mark.parametrize("starts_first", [False, pytest.param(True, marks=pytest.mark.thorough)])


async def update(user, *, starts_first=False, **changes):
    """Deploy one image, and submit the next. Returns the old processes."""
    rules = {"prefer_start_first": starts_first, "min_healthy_time_ns": HEALTHY_S * SECOND}
    await user.run_job(release(user.app, "old", update=rules))
    await user.until_deployed()
    old = user.tasks
    await user.run_job(release(user.app, "new", update=rules, **changes))
    return old


@both_orders
@story(SHOP)
async def test_one_more_starts_once_the_first_responds_and_its_predecessor_waits(user, starts_first):
    old = await update(user, starts_first=starts_first)
    await asyncio.sleep(HEALTHY_S - 1)
    first, second = sorted({*user.tasks} - {*old}, key=lambda task: task.started_s)
    assert SHOP.start_s <= second.started_s - first.started_s < HEALTHY_S / 2
    assert images(user).count("old") == (4 if starts_first else 3)
    await user.until_deployed()
    await user.until_gone(old)
    assert images(user) == ["new"] * 4


@story(SHOP)
async def test_nothing_starts_ahead_of_an_instance_that_does_not_respond(user):
    await update(user, start_s=8)
    await asyncio.sleep(8)
    assert images(user).count("new") == 1


@both_orders
@story(SHOP)
async def test_a_release_that_crashes_costs_no_further_old_instance(user, starts_first):
    old = await update(user, starts_first=starts_first)
    await user.until(lambda: images(user).count("new") == 2)
    await crash(user, 3)
    assert await failures(user)
    await user.until_deployed()
    assert sum(task.is_running for task in old) == (4 if starts_first else 3)
    await user.until(lambda: images(user) == ["old"] * 4)


@pytest.mark.thorough
@story(dataclasses.replace(SHOP, count=2, volume_names=("media",)))
async def test_instances_with_data_never_run_beside_their_predecessors(user):
    await update(user)
    await asyncio.sleep(HEALTHY_S - 1)
    assert sorted(images(user)) == ["new", "old"]


@story(dataclasses.replace(SHOP, count=2, size=LARGE * 3 // 2))
async def test_without_room_the_next_one_only_waits(user):
    await update(user)
    await asyncio.sleep(HEALTHY_S - 1)
    assert sorted(images(user)) == ["new", "old"]
    await user.until_deployed()
    assert (images(user), await failures(user)) == (["new", "new"], [])
