"""The end of an alert is sent in time, whatever else happens meanwhile."""

import asyncio

import pytest

from daemon.health.job_health import Assessment
from daemon.model.enums import JobHealth, JobPhase
from tests.support.aclkit import WITH_ACLS
from tests.support.serverkit import Kit, make_job
from tests.unit.server.controllers.alerts.test_alerts import Receiver, notifier

HEALTHY = Assessment(JobHealth.HEALTHY, wanted=2, available=2)
DEPLOYING = Assessment(JobHealth.DEPLOYING, JobPhase.DEPLOYING, wanted=2, available=1, expected=1)
SHORT = Assessment(JobHealth.DEGRADED, wanted=2, available=1, problem="1 of 2 instances available")
FAILING_REQUESTS = Assessment(JobHealth.DEGRADED, wanted=2, available=2, problem="its requests fail")
RESOLVED = [{"job/default/web": "resolved"}]


class Story:
    """A job whose health the test chooses."""

    def __init__(self):
        self.receiver = Receiver()
        self.kit = Kit(WITH_ACLS, notify=self.receiver)
        self._health = HEALTHY

    async def healths(self):
        return {("default", "web"): self._health}

    async def stays(self, health, seconds):
        """The messages that are sent meanwhile."""
        self._health = health
        return await self.receiver.within(seconds)

    async def relapse_twice(self):
        for _ in range(2):
            await self.stays(SHORT, 100)
            assert await self.stays(HEALTHY, 100) == RESOLVED
        assert await self.stays(SHORT, 100)


@pytest.fixture
async def story(monkeypatch):
    story = Story()
    kit = await story.kit.start()
    monkeypatch.setattr(type(kit.server.context), "health_of_jobs", lambda context: story.healths())
    await kit.run(make_job())
    await notifier(kit)
    yield story
    await kit.close()


async def test_the_longest_wait_is_two_minutes(story):
    await story.relapse_twice()
    assert await story.stays(HEALTHY, 110) == []
    assert await story.stays(HEALTHY, 20) == RESOLVED


async def test_planned_work_after_a_recovery_does_not_restart_the_wait(story):
    await story.relapse_twice()
    await story.stays(HEALTHY, 50)
    await story.stays(DEPLOYING, 10)
    await story.stays(HEALTHY, 50)
    assert await story.stays(DEPLOYING, 20) == RESOLVED


async def test_a_new_leader_does_not_restart_the_wait(story):
    await story.relapse_twice()
    await story.stays(HEALTHY, 90)
    await story.kit.server.without_services(lambda: asyncio.sleep(0))
    assert await story.stays(HEALTHY, 40) == RESOLVED


@pytest.mark.parametrize(("failure", "sent"), [(SHORT, []), (FAILING_REQUESTS, RESOLVED)])
async def test_a_deployment_holds_back_only_the_end_of_a_shortage(story, failure, sent):
    assert await story.stays(failure, 100)
    assert await story.stays(DEPLOYING, 200) == sent
