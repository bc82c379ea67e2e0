"""The planned operations of the mixed plan. Each gets the operator, and the `Draw` with its random parameters."""

import asyncio

from daemon.api import catalog as api
from daemon.model.policies import SECOND, START_FIRST
from tests.sim.guarantees.timeline import CLUSTER
from tests.sim.mixed import applications
from tests.sim.mixed.applications import ADMIN_PATH, HEALTHY_DEADLINE_S
from tests.support import quotakit

#: a limit in MHz that all jobs together do not reach.
AMPLE_QUOTA = 100_000
_CANARY_TRIAL_S = 25
_DRAIN_DEADLINE_S = 15
_RESTART_TIMEOUT_S = 60

# ---- versions ----


async def deploy(operator, draw):
    await operator.deploy(draw.app)


async def deploy_start_first(operator, draw):
    await operator.deploy(draw.app, order=START_FIRST)


async def failing_version(operator, draw):
    await operator.deploy(draw.app, is_broken=True, auto_revert=draw.option)


async def canary(operator, draw):
    """The canary is left waiting."""
    await operator.deploy(draw.app, canaries=1)


async def promote_canary(operator, draw):
    deployment = await _try_canary(operator, draw)
    request = api.DeploymentPromoteRequest(deployment_id=deployment.id, all=True)
    await operator.call(api.DEPLOYMENT_PROMOTE, request)


async def fail_canary(operator, draw):
    deployment = await _try_canary(operator, draw)
    await operator.call(api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=deployment.id))


async def _try_canary(operator, draw):
    await operator.deploy(draw.app, canaries=1, auto_revert=draw.option)
    await asyncio.sleep(_CANARY_TRIAL_S)
    return await operator.latest_deployment(draw.app)


async def revert(operator, draw):
    await operator.deploy(draw.app)
    await asyncio.sleep(draw.duration_s / 4)
    await operator.call(api.JOB_REVERT, api.JobRevertRequest(job_id=draw.app.name, job_version=0))


async def edit_route(operator, draw):
    await operator.deploy(draw.app, paths=("/", ADMIN_PATH), canaries=int(draw.option))


# ---- instances ----


async def scale(operator, draw):
    count = 1 + draw.number % 4
    await operator.call(api.JOB_SCALE, api.JobScaleRequest(job_id=draw.app.name, count=count))
    # the autoscaler may change it again before the next sample
    operator.observer.counts[draw.app.name][count] = operator.observer.now_s


async def autoscale(operator, draw):
    """The instances are busy for as long as this operation is in the timeline."""
    await asyncio.sleep(draw.duration_s)


async def restart(operator, draw):
    await operator.restart(draw.app, _RESTART_TIMEOUT_S, reschedule=draw.number % 4 == 0)


async def change_variable(operator, draw):
    """The template restarts the instances in turn."""
    await operator.put_variable(draw.app, password=f"changed at {draw.time_s:.0f}")


async def alloc_stop(operator, draw):
    alloc_id = operator.instance(draw.app, draw.number).config.alloc_id
    with operator.timeline.during("alloc-stop", alloc_id):
        await operator.call(api.ALLOC_STOP, api.AllocStopRequest(id=alloc_id))
        await asyncio.sleep(HEALTHY_DEADLINE_S)


# ---- nodes ----


async def drain(operator, draw):
    spec = api.DrainSpec(move_volumes=draw.option)
    await _drain(operator, draw, spec, HEALTHY_DEADLINE_S, "overdue-drain")


async def drain_with_deadline(operator, draw):
    spec = api.DrainSpec(deadline_ns=_DRAIN_DEADLINE_S * SECOND)
    await _drain(operator, draw, spec, _DRAIN_DEADLINE_S, "drain-deadline")


async def _drain(operator, draw, spec, limit_s, late_phase):
    """`late_phase`: the name that the drain has in the timeline after `limit_s`."""
    node = operator.node_of(draw.app, draw.number)
    node_id = node.identity.node_id
    with operator.timeline.during("drain", node.name), operator.timeline.during("drain", CLUSTER):
        await operator.call(api.NODE_DRAIN, api.NodeDrainRequest(node_id=node_id, drain_spec=spec))
        await asyncio.sleep(limit_s)
        with operator.timeline.during(late_phase, node.name):
            await asyncio.sleep(draw.duration_s / 4)
            await operator.call(api.NODE_DRAIN, api.NodeDrainRequest(node_id=node_id, mark_eligible=True))


async def rebalance(operator, draw):
    goal = "pack" if draw.option else "even"
    response = await operator.call(api.REBALANCE_PLAN, api.RebalancePlanRequest(goals=("repair", goal)))
    await operator.call(api.REBALANCE_START, api.RebalanceStartRequest(moves=response.plan.moves))


# ---- volumes ----


async def move(operator, draw):
    volume = draw.app.volumes(draw.number)[0]
    await operator.operate(api.VOLUME_MOVE, api.VolumeMoveRequest(id=volume))


async def backup(operator, draw):
    for index in range(draw.app.count):
        await operator.back_up(draw.app, index)


async def restore(operator, draw):
    await operator.back_up(draw.app, draw.number)
    await asyncio.sleep(draw.duration_s / 4)
    await operator.restore(draw.app, draw.number)


# ---- other work ----


async def quota(operator, draw):
    """The quota leaves room for only one more small task than the services need at first."""
    needed = sum(app.count * app.size for app in applications.APPLICATIONS)
    await set_quota(operator, needed + applications.SMALL)
    await asyncio.sleep(draw.duration_s)
    await set_quota(operator, AMPLE_QUOTA)


async def set_quota(operator, limit):
    spec = quotakit.quota(cpu=limit, memory_mb=limit)
    await operator.call(api.QUOTA_PUT, api.QuotaPutRequest(quota=spec))


async def competing_job(operator, draw):
    await _run_for(operator, applications.competing_job(len(operator.cluster.nodes)), draw.duration_s)


async def periodic(operator, draw):
    await _run_for(operator, applications.periodic_job(), draw.duration_s)


async def _run_for(operator, job, duration_s):
    await operator.run_job(job)
    await asyncio.sleep(duration_s)
    await operator.purge_job(job.id)
