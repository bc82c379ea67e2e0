"""A project leaves edition 3 only when somebody asks for that."""

import pytest

from daemon.api import catalog as api
from daemon.model.enclosure import Enclosure
from daemon.model.errors import InvalidInput
from daemon.model.job import COMPOSE_META
from tests.support.serverkit import make_job


def project(edition, **changes):
    return make_job(meta={COMPOSE_META: str(edition)} if edition > 1 else {}, **changes)


async def stored(kit):
    return (await kit.call(api.JOB_GET, api.IdQuery(id="web"))).job


@pytest.mark.parametrize("lower", [1, 2])
async def test_a_lower_edition_is_refused_already_in_the_plan(kit, lower):
    await kit.run(project(3))
    with pytest.raises(InvalidInput, match="upgrade the command"):
        await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=project(lower), only_diff=True))
    with pytest.raises(InvalidInput, match="edition 3"):
        await kit.run(project(lower))
    assert (await stored(kit)).version == 0


async def test_a_file_may_ask_for_it_and_the_request_is_not_stored(kit):
    await kit.run(project(3))
    await kit.run(project(2, enclosure=Enclosure(lowers_edition=True)))
    job = await stored(kit)
    assert (job.meta, job.enclosure) == ({COMPOSE_META: "2"}, None)


async def test_a_revert_asks_for_it_and_older_commands_still_leave_edition_2(kit):
    await kit.run(project(2))
    await kit.run(project(3))
    await kit.call(api.JOB_REVERT, api.JobRevertRequest(job_id="web", job_version=0))
    assert (await stored(kit)).meta == {COMPOSE_META: "2"}
    await kit.run(project(1))
    assert (await stored(kit)).meta == {}
