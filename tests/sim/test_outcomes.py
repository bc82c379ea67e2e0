"""The verdict about a release is true of the simulated world at the moment at which a follower gets it."""

import pytest

from daemon.api import catalog as api
from daemon.model.policies import SECOND
from tests.sim.mixed.story import story
from tests.sim.test_releases import ONE, TWO, release


async def follow(user, job):
    """Submit it, and wait as an HTTP client would."""
    version = (await user.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job))).version
    index = 0
    for _ in range(200):
        query = api.JobOutcomeQuery(
            id=job.id, version=version, min_query_index=index, max_query_time_ns=5 * SECOND
        )
        answer = await user.call(api.JOB_OUTCOME, query)
        if answer.is_final:
            return answer
        index = answer.index
    raise AssertionError(f"there is no final verdict: {answer}")


def served(user):
    return [task.config.env.get("IMAGE") for task in user.reached()]


@pytest.mark.parametrize("app", [ONE, pytest.param(TWO, marks=pytest.mark.thorough)])
def test_clients_reach_only_the_release_that_the_verdict_names(app):
    @story(app)
    async def tell(user):
        for image in ("first", "good"):
            assert (await follow(user, release(app, image))).has_succeeded
            assert served(user) == [image] * app.count
        answer = await follow(user, release(app, "bad", run_for="1s"))
        assert (answer.outcome.verdict, answer.revert.verdict) == ("failed", "healthy")
        assert served(user) == ["good"] * app.count

    tell()
