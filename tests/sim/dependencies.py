"""`depends_on` in a cluster: a scenario with a pipeline and a stack of services, and the rules that they must keep."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import EvalStatus
from daemon.model.monitoring.condition import Phase
from daemon.model.policies import SECOND, ReschedulePolicy, UpdateStrategy
from daemon.model.releases.dependency import Dependency
from daemon.model.scheduling.stops import StopReason
from tests.sim.jobs import make_job

_RELEASED = "a group with a dependency was placed"
_NEVER = ReschedulePolicy(attempts=0, unlimited=False)


def dependencies(cluster):
    """New versions of three jobs that depend on each other arrive in any order."""
    world, random = cluster.world, cluster.world.stream("dependencies")

    def group(job, name, mark, script=None, **more):
        [model] = job.task_groups
        task = model.tasks[0]
        task = replace(
            task, env={"MARK": mark}, config=script or task.config, resources=replace(task.resources, cpu=100)
        )
        return replace(model, name=name, count=random.randrange(1, 3), tasks=(task,), **more)

    def submit(kind, mark):
        job = make_job(random, f"{'batch' if kind == 'steps' else 'plain'}-{kind}", mark)
        ends = {"run_for": f"{random.randrange(1, 4)}s"}
        if kind == "steps":
            second = {**ends, "exit_code": int(mark == "broken")}
            groups = (
                group(job, "a", mark, ends),
                group(job, "b", mark, second, depends_on=(Dependency(group="a"),), reschedule_policy=_NEVER),
                group(job, "c", mark, ends, depends_on=(Dependency(group="b"),)),
            )
        elif kind == "stack":
            groups = (
                group(job, "db", random.choice(("same", mark))),
                group(job, "migrate", mark, ends, once=True, depends_on=(Dependency(group="db"),)),
                group(job, "web", mark, depends_on=(Dependency(group="migrate"),), update=_on_probation(job)),
            )
        else:
            groups = (group(job, "client", mark, depends_on=(Dependency(job="plain-stack", group="web"),)),)
        cluster.users.submit(api.JobRegisterRequest(job=replace(job, task_groups=groups)))

    for kind in ("steps", "stack", "client"):
        for number in range(3):
            world.at(random.uniform(3.0, cluster.plan.virtual_s - 5), submit, kind, f"{kind}{number}")
    world.at(cluster.plan.virtual_s - 1, submit, "steps", "broken")
    return (_RELEASED,)


def _on_probation(job):
    rules = job.task_groups[0].update or job.update or UpdateStrategy()
    return replace(rules, probation_ns=20 * SECOND, prefer_start_first=True)


class DependencyRules:
    """Looks at each entry once, and judges by what the processes on the machines have done."""

    def __init__(self, world):
        self.world = world

    def check(self, state, changes):
        """No group is placed before the one that it depends on has run, or has completed the same work."""
        self._check_migrations(state, changes)
        placed = [*changes.blocks, *(after for before, after in changes.allocs if before is None and after)]
        for each in placed:
            job = state.job_version(each.namespace, each.job_id, each.job_version)
            if job is None:
                continue
            for dependency in job.group(each.task_group).depends_on:
                self.world.saw(_RELEASED)
                if not self._is_met(job, dependency):
                    self.world.violated(
                        f"entry {changes.index}: {job.id}.{each.task_group} was placed too early"
                    )

    def _check_migrations(self, state, changes):
        """No update stops a migration that runs, and has never crashed."""
        for before, after in changes.allocs:
            if (
                before is None
                or after is None
                or before.terminal
                or after.stop_reason is not StopReason.UPDATE
            ):
                continue
            job = state.job_version(before.namespace, before.job_id, before.job_version)
            is_running = before.condition is not None and before.condition.phase is Phase.READY
            if (
                job is not None
                and job.group(before.task_group).once
                and is_running
                and not before.condition.crash
            ):
                self.world.violated(
                    f"entry {changes.index}: an update has stopped the migration {before.id[:8]}"
                )

    def _is_met(self, job, dependency):
        tasks = self.world.started[dependency.job or job.id]
        if dependency.group:
            tasks = [task for task in tasks if task.config.group == dependency.group]
        target = None if dependency.job else job.group(dependency.group)
        if target is None or not (target.once or job.type == "batch"):
            return bool(tasks)
        completed = set()
        for task in tasks:
            is_same_work = task.config.env["MARK"] == target.tasks[0].env["MARK"]
            if is_same_work and task.result is not None and task.result.successful:
                completed.add(task.config.alloc_name)
        return len(completed) >= target.count


def waiting_for_nothing(state):
    """For a cluster at rest: steps that still wait, and services that wait although their dependency is there."""
    found = []
    for each in state.evals():
        if each.status != EvalStatus.BLOCKED or each.failed_tg_allocs:
            continue
        job = state.job(each.namespace, each.job_id)
        rollout = state.latest_deployment(each.namespace, "plain-stack")
        # a failed deployment places nothing more, so what depends on it waits for a person
        if (
            each.awaited
            and not job.stop
            and (job.type == "batch" or rollout is None or rollout.status != "failed")
        ):
            found.append(f"{job.id} still waits: {each.awaited}")
    return found
