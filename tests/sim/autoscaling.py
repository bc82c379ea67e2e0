"""Two services with targets and `pre_stop`: one whose load rises and falls, and one that must never be scaled down."""

from daemon.api import catalog as api
from daemon.model.job import PreStop
from daemon.model.policies import SECOND, UpdateStrategy
from daemon.model.scheduling.scaling import ScalingPolicy, ScalingTarget
from tests.sim.jobs import FOR_EVER, _reschedule
from tests.support.serverkit import make_job

_SCALING = ScalingPolicy(min=2, max=8, encamp_target=ScalingTarget(cpu=50, down_after_ns=15 * SECOND))


def autoscaling(cluster):
    """Each instance of `steady` is at its target, so only missing data could lower their sum."""
    world, random, end_s = cluster.world, cluster.world.stream("autoscaling"), cluster.plan.virtual_s

    def cpu_percent(task):
        is_high = 0.1 * end_s < world.loop.time() < 0.6 * end_s
        mhz = 50 if task.config.env["NOMAD_JOB_ID"] == "steady" else 120 if is_high else 5
        return 100 * mhz * random.uniform(0.92, 1.08) / (task.machine.size / 4)

    def submit(id_, count, mark):
        task = {
            "config": {"run_for": FOR_EVER},
            "env": {"MARK": mark},
            "pre_stop": PreStop(command="flush", timeout_ns=2 * SECOND),
        }
        update = UpdateStrategy(max_parallel=4, min_healthy_time_ns=SECOND)
        job = make_job(
            id_,
            count=count,
            task=task,
            group={"scaling": _SCALING, "update": update, "reschedule_policy": _reschedule("service")},
        )
        cluster.users.submit(api.JobRegisterRequest(job=job))

    def unsettled(state):
        row = state.scaling("default", "steady")
        for event in row.groups["g"] if row else ():
            if event.count is not None and event.count < event.previous_count:
                world.violated(f"steady was scaled down to {event.count}: {event.message}")
        job, rollout = state.job("default", "wave"), state.latest_deployment("default", "wave")
        if job is None or rollout is None or rollout.active:
            return ["wave is not deployed"]
        if state.scaling(*job.key):
            world.saw("a group was autoscaled")
        return (
            [] if job.task_groups[0].count == 2 or rollout.status == "failed" else ["wave is not scaled down"]
        )

    world.cpu_percent, cluster.unsettled = cpu_percent, unsettled
    world.at(3.0, submit, "steady", 5, "first")
    world.at(3.0, submit, "wave", 3, "first")
    world.at(random.uniform(20.0, end_s), submit, "wave", 3, "second")
    return ("a group was autoscaled",)
