"""For how long visitors wait while a route's only instance is replaced, on a whole cluster."""

import asyncio
import dataclasses

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.ingress.gate import HOLD_S
from daemon.model.policies import SECOND
from tests.sim.guarantees.observer import SAMPLE_S
from tests.sim.mixed.story import story
from tests.sim.test_releases import WITH_DATA, begin, images, release


class Visitors:
    """They come to each ingress node at each sample, and none may get the page of an outage."""

    def __init__(self, user):
        self._user = user
        self._served_s = dict.fromkeys((node.proxy for node in user.cluster.nodes), user.observer.now_s)
        self.longest_wait_s = 0.0
        user.observer.on_sample.append(self._visit)

    def _visit(self):
        host = self._user.app.host
        now_s = self._user.observer.now_s
        for proxy, served_s in self._served_s.items():
            if proxy.targets(host, "/"):
                self._served_s[proxy] = now_s
                continue
            self.longest_wait_s = max(self.longest_wait_s, now_s - served_s)
            if not proxy.holds(host, "/") or now_s - served_s > HOLD_S:
                self._user.world.violated(f"{proxy.name} turns a visitor away after {now_s - served_s:.0f} s")


def with_healthcheck(job, start_period_s):
    """With Docker's default interval."""
    [group] = job.task_groups
    [service] = group.services
    times = {"start_period_ns": start_period_s * SECOND, "interval_ns": 30 * SECOND}
    checks = tuple(replace(check, **times) for check in service.checks)
    return replace(job, task_groups=(replace(group, services=(replace(service, checks=checks),)),))


@pytest.mark.thorough
@pytest.mark.parametrize("start_period_s", [60, pytest.param(180, marks=pytest.mark.long)])
@story(WITH_DATA)
async def test_requests_wait_until_a_release_that_hangs_is_rolled_back(user, start_period_s):
    await begin(user, base="python")
    visitors = Visitors(user)
    await user.run_job(
        with_healthcheck(release(WITH_DATA, "bad", base="python", is_broken=True), start_period_s)
    )
    await user.until(lambda: images(user) == ["bad"])
    await user.until(lambda: images(user) == ["good"] and user.reached())
    await asyncio.sleep(SAMPLE_S)
    assert visitors.longest_wait_s > 120


async def deploy(user):
    await user.run_job(release(user.app, "next"))


async def restart(user):
    [task] = user.tasks
    await user.call(api.ALLOC_RESTART, api.AllocRestartRequest(id=task.config.alloc_id))


@pytest.mark.parametrize("change", [deploy, pytest.param(restart, marks=pytest.mark.thorough)])
@story(WITH_DATA)
async def test_a_slow_request_through_one_ingress_node_keeps_no_visitor_of_any_waiting(user, change):
    visitors = Visitors(user)
    [old] = user.tasks
    ends_s = old.slow_until_s[user.cluster.nodes[-1].proxy] = user.observer.now_s + 25
    await change(user)
    await user.until(lambda: not old.is_running and user.reached())
    assert ends_s < old.signalled_s < ends_s + 2
    assert visitors.longest_wait_s < 8


@pytest.mark.thorough
@story(dataclasses.replace(WITH_DATA, request_s=15))
async def test_a_request_that_begins_in_overtime_gets_its_own_time(user):
    [old] = user.tasks
    ends_s = old.slow_until_s[user.cluster.nodes[0].proxy] = user.observer.now_s + 25
    await deploy(user)
    await user.until_gone([old])
    assert old.signalled_s > old.busy_until_s > ends_s + 10
