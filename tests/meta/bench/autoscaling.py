"""autoscaling: what 1,000 groups with targets cost the leader."""

import asyncio

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.job import Job
from daemon.model.scheduling.scaling import ScalingPolicy, ScalingTarget
from daemon.model.scheduling.scheduler_config import SPREAD, SchedulerConfig
from tests.meta.bench.fleet_site import site
from tests.meta.bench.list import make_job
from tests.meta.bench.placing import register_jobs
from tests.meta.bench.report import Figure

GROUPS, NODES, COUNT = 1_000, 250, 4


def run(scale: float) -> list[Figure]:
    """Measure."""
    return [asyncio.run(_measure(max(1, round(GROUPS * scale)), max(10.0, 30 * scale)))]


def _job(number: int) -> Job:
    job, scaling = (
        make_job(number),
        ScalingPolicy(min=2, max=8, encamp_target=ScalingTarget(cpu=50, memory=80)),
    )
    return replace(job, task_groups=(replace(job.task_groups[0], count=COUNT, scaling=scaling),))


async def _measure(groups: int, span_s: float) -> Figure:
    jobs = [_job(number) for number in range(groups)]
    async with site(NODES, 1) as here, asyncio.timeout(600):
        await here.let_in()
        config = api.SchedulerConfigRequest(scheduler_config=SchedulerConfig(scheduler_algorithm=SPREAD))
        await here.client.call(api.SCHEDULER_SET_CONFIG, config)
        await asyncio.sleep(span_s / 2)
        before = (await here.shares(span_s))["leader"]
        await register_jobs(here.client, jobs)
        for job in jobs:
            while (
                not (await here.client.call(api.JOB_WHY, api.IdQuery(id=job.id)))
                .groups[0]
                .autoscaling.endswith("80%)")
            ):  # noqa: ASYNC110
                await asyncio.sleep(1)
        await asyncio.sleep(span_s / 2)
        after = (await here.shares(span_s))["leader"]
    return Figure(
        name="autoscaling",
        value=after - before,
        unit="% of a core",
        better="lower",
        includes=f"what {groups:,} groups with targets and {COUNT} instances each, on {NODES} nodes, add to the leader "
        "of three servers: reports and decisions (aim: under 3%)",
        leaves_out="changes of counts: the load is steady",
        phases={"without jobs (% of a core)": before, "with them (% of a core)": after},
    )
