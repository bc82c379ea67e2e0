"""Launches use the encrypted values of their parent."""

import pytest

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus, JobType
from daemon.model.policies import ParameterizedConfig, PeriodicConfig, ReschedulePolicy
from daemon.state.job_versions import VERSIONS_KEPT
from tests.support.httpkit import HttpKit
from tests.support.serverkit import make_job
from tests.unit.server.admission.test_env_steps import cluster

__all__ = ["cluster"]

PERIODIC = {"periodic": PeriodicConfig(specs=("@yearly",))}
PARAMETERIZED = {"parameterized_job": ParameterizedConfig()}


async def set_key(kit, value):
    await kit.call(api.ENV_CHANGE, api.EnvChangeRequest(job_id="web", values={"KEY": value}))


async def launch(kit, kind):
    """Returns the allocation of a job that was launched with the value "first"."""
    never_again = ReschedulePolicy(attempts=0, unlimited=False)
    await kit.run(make_job(type=JobType.BATCH, group={"reschedule_policy": never_again}, **kind))
    await set_key(kit, "first")
    job_id = "web"
    if "parameterized_job" in kind:
        job_id = (await kit.call(api.JOB_DISPATCH, api.JobDispatchRequest(job_id="web"))).dispatched_job_id
    if "periodic" in kind:
        await kit.call(api.PERIODIC_FORCE, api.PERIODIC_FORCE.request(job_id=job_id))
    [alloc] = await kit.until("the launch", lambda: list(kit.server.context.state.allocs()))
    return alloc


@pytest.mark.parametrize("kind", [PERIODIC, PARAMETERIZED, PERIODIC | PARAMETERIZED], ids=" ".join)
async def test_a_launch_keeps_its_values_until_it_is_removed(cluster, kit, kind):
    alloc = await launch(kit, kind)
    for number in range(VERSIONS_KEPT + 1):
        await set_key(kit, str(number))
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web", purge=True))
    assert await cluster.values(alloc) == {"KEY": "first"}
    await kit.purge(alloc.job_id)
    for job in list(cluster.state.jobs()):
        await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id=job.id, purge=True))
    assert cluster.stored_count() == 1


async def test_a_retried_launch_gets_the_value_that_was_set_since(cluster, kit):
    failed = await launch(kit, PARAMETERIZED)
    await kit.report(cluster.node, failed, ClientStatus.FAILED, exit_code=1)
    await set_key(kit, "second")
    await kit.call(api.JOB_RETRY, api.JOB_RETRY.request(id="web"))
    [alloc] = await kit.until("the retry", lambda: kit.live(failed.job_id))
    assert await cluster.values(alloc) == {"KEY": "second"}
    listed = await kit.call(api.ENV_REVEAL, api.EnvRevealRequest(job_id=failed.job_id))
    assert [entry.value for entry in listed.entries] == ["second"]


async def test_a_change_has_succeeded_at_once_because_nothing_restarts(cluster, kit):
    await launch(kit, PERIODIC)
    assert (await HttpKit(kit).get("/v1/encamp/job/web/outcome?version=1"))["HasSucceeded"]
