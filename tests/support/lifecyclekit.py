"""A whole cluster's decisions in made-up time: the real state, scheduler, plan check, deployment rules and drains.

Theory: nothing here is a copy of production code; the kit only calls the pure parts in the order in which the
servers would, and plays nodes that start, stop, fail and vanish as told. What takes the servers hours takes a
moment. Networks, disks, threads and their faults belong to tests/sim.
"""

import random
from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from daemon.config.settings import ServerSettings
from daemon.evaluation.plan_check import check_plan
from daemon.fleet.fleet import Fleet
from daemon.fleet.neighbours import seeing
from daemon.fleet.tracker import FleetTracker
from daemon.fleet.view import eval_input
from daemon.model.alloc import Allocation, AllocHealth, DesiredTransition
from daemon.model.enums import (
    ClientStatus,
    DeploymentStatus,
    DesiredStatus,
    EvalStatus,
    JobType,
    NodeStatus,
    TaskStateName,
    Trigger,
)
from daemon.model.job import Job
from daemon.model.node import DrainStrategy
from daemon.model.policies import ReschedulePolicy, UpdateStrategy
from daemon.model.releases.deployment import Deployment, DeploymentChange
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.tasks import EventType, TaskEvent, TaskState
from daemon.scheduler.reconcile.run_limits import limited
from daemon.scheduler.schedule import schedule
from daemon.server.context import Ids, ServerContext
from daemon.server.controllers.deployments import rules
from daemon.server.controllers.drain.rules import step
from daemon.server.controllers.gc.rules import Ages, collectable
from daemon.server.controllers.heartbeats.liveness import status_of_returning, status_of_silent
from daemon.server.nodes import evals
from daemon.state import commands as c
from daemon.state.allocs.task_packing import pack_states
from daemon.state.state import State
from tests.support.fleetkit import NOW, SECOND, make_group, make_job, make_node

AWAY = (NodeStatus.DOWN, NodeStatus.DISCONNECTED)
#: a task is healthy after this time.
HEALTHY_AFTER_NS = 10 * SECOND
BATCH_POLICY = ReschedulePolicy(
    attempts=1, interval_ns=86_400 * SECOND, delay_ns=5 * SECOND, delay_function="constant", unlimited=False
)


class Clock:
    """Time stands still unless it is moved."""

    def __init__(self) -> None:
        self.t = NOW

    def now_ns(self) -> int:
        return self.t

    def mono_s(self) -> float:
        return self.t / SECOND


def service(count: int = 3, *, cpu: int = 500, id_: str = "job", group: Any = None, **update: Any) -> Job:
    """A service of one group "web" that is rolled out one by one; `update` replaces fields of its strategy."""
    facts = {
        "reschedule_policy": ReschedulePolicy(),
        "update": UpdateStrategy(**({"max_parallel": 1} | update)),
    }
    return make_job(make_group(count=count, cpu=cpu, **(facts | (group or {}))), id=id_)


def batch(count: int = 2, *, cpu: int = 500, id_: str = "job", **facts: Any) -> Job:
    """A batch job of one group "web" with one second attempt."""
    group = make_group(count=count, cpu=cpu, reschedule_policy=BATCH_POLICY)
    return make_job(group, id=id_, type=JobType.BATCH, **facts)


class Cluster:
    """One leader and its nodes."""

    def __init__(self, nodes: int = 4, **facts: Any) -> None:
        self.state, self.tracker, self.clock = State(), FleetTracker(), Clock()
        self.random = random.Random(1)
        self.context = ServerContext(self.state, None, self.clock, Ids(random.Random(1)), region="global")
        #: tasks of these allocations fail as soon as they run.
        self.fails: Callable[[Allocation], bool] = lambda _alloc: False
        #: nodes that nobody hears of.
        self.silent: set[str] = set()
        #: deployment -> healthy allocations that an evaluation has been made for.
        self._heard: dict[str, int] = {}
        for number in range(nodes):
            self.apply(c.NodeRegister(time_ns=self.now, node=make_node(str(number), **facts)))

    # what people do --------------------------------------------------------------------------------------

    def submit(self, job: Job) -> None:
        job = replace(job, submit_time_ns=self.now)
        evaluation = self.context.evaluation(job, Trigger.JOB_REGISTER)
        self.apply(c.JobRegister(time_ns=self.now, job=job, evaluation=evaluation))

    def stop(self, id_: str = "job", *, purge: bool = False) -> None:
        evaluation = self.context.evaluation(self.job(id_), Trigger.JOB_DEREGISTER)
        self.apply(
            c.JobDeregister(
                time_ns=self.now, namespace="default", job_id=id_, purge=purge, evaluation=evaluation
            )
        )

    def move(self, alloc: Allocation) -> None:
        """What `alloc stop` does."""
        evaluation = self.context.evaluation(self.job(alloc.job_id), Trigger.ALLOC_STOP)
        asked = {alloc.id: DesiredTransition(migrate=True)}
        self.apply(c.AllocTransition(time_ns=self.now, transitions=asked, evaluations=(evaluation,)))

    def drain(self, node_id: str, deadline_ns: int) -> None:
        """Empty a node; a negative deadline forces everything out at once."""
        self.apply(
            c.NodeDrain(time_ns=self.now, node_id=node_id, drain=DrainStrategy(deadline_ns=deadline_ns))
        )
        self._drains()

    # looking ---------------------------------------------------------------------------------------------

    @property
    def now(self) -> int:
        return self.clock.t

    def job(self, id_: str = "job") -> Job:
        found = self.state.job("default", id_)
        assert found is not None
        return found

    def allocs(self, id_: str = "job") -> list[Allocation]:
        """Oldest first."""
        return sorted(self.state.allocs_by_job("default", id_), key=lambda a: (a.create_index, a.name))

    def live(self, id_: str = "job") -> list[Allocation]:
        return [alloc for alloc in self.allocs(id_) if not alloc.terminal]

    def rollout(self, id_: str = "job") -> Deployment:
        found = self.state.latest_deployment("default", id_)
        assert found is not None
        return found

    def waiting(self) -> list[Evaluation]:
        return [evaluation for evaluation in self.state.evals() if not evaluation.terminal]

    # time ------------------------------------------------------------------------------------------------

    def run(self, seconds: int = 60, step: int = 5) -> None:
        """Let time pass, with everything that happens meanwhile."""
        for _ in range(0, seconds, step):
            self.clock.t += step * SECOND
            self._silences()
            self._returns()
            self._reports()
            self._returns()
            self._drains()
            self.evaluate()
            self.watch()
            self.evaluate(blocked=True)

    def collect(self) -> None:
        """One sweep of garbage collection."""
        for command in collectable(self.state, self.now, Ages.of(ServerSettings())):
            if command is not None:
                self.apply(command)

    def evaluate(self, *, blocked: bool = False) -> None:
        """Work on all evaluations that are due; on blocked ones, too, if asked for."""
        for _ in range(200):
            due = [
                e for e in self.waiting() if e.status == EvalStatus.PENDING and e.wait_until_ns <= self.now
            ]
            if blocked:
                due += [e for e in self.waiting() if e.status == EvalStatus.BLOCKED]
                blocked = False
            if not due:
                return
            self._evaluate(min(due, key=lambda e: (e.create_index, e.id)))
        raise AssertionError("evaluations without end")

    def look_again(self, id_: str = "job") -> None:
        """One more evaluation, for no reason."""
        evaluation = self.context.evaluation(self.job(id_), Trigger.NODE_UPDATE)
        self.apply(c.EvalsUpsert(time_ns=self.now, evaluations=(evaluation,)))
        stored = self.state.eval(evaluation.id)
        assert stored is not None
        self._evaluate(stored)

    def _evaluate(self, evaluation: Evaluation) -> None:
        for attempt in range(1, 6):
            fleet = Fleet()
            fleet.apply(self.tracker.delta_since(0, 0))
            seen = limited(eval_input(self.state, evaluation, self.now, self.random.getrandbits(60), attempt))
            while (made := schedule(seen, fleet)).wants_nodes:
                seen = seeing(self.state, seen, made.wants_nodes)
            checked = check_plan(self.tracker, made.plan, self.state.alloc)
            outcome = (made.evaluation, *made.new_evals) if checked.result.full else ()
            if checked.plan.empty:
                if outcome:
                    self.apply(c.EvalsUpsert(time_ns=self.now, evaluations=outcome))
                    return
                continue
            applied = self.apply(c.plan_apply(checked.plan, time_ns=self.now, evaluations=outcome))
            if checked.result.full and applied.full:
                return
        raise AssertionError(f"no attempt of evaluation {evaluation.id} went through")

    def watch(self) -> None:
        """One look of the deployments' watcher at all rollouts."""
        for row in self.state.active_deployments():
            job = self.state.job_version(row.namespace, row.job_id, row.job_version)
            mine = [
                a for a in self.state.allocs_by_job(row.namespace, row.job_id) if a.deployment_id == row.id
            ]
            effect = rules.judge(row, job, mine, self.now)
            evaluation = self.context.evaluation(
                self.job(row.job_id), Trigger.DEPLOYMENT_WATCHER, deployment_id=row.id
            )
            healthy = sum(group.healthy_allocs for group in row.task_groups.values())
            is_news = self._heard.get(row.id, 0) != healthy
            self._heard[row.id] = healthy
            command: c.AnyCommand = c.EvalsUpsert(time_ns=self.now, evaluations=(evaluation,) * is_news)
            if isinstance(effect, rules.Fail):
                change = DeploymentChange(
                    deployment_id=row.id,
                    status=DeploymentStatus.FAILED,
                    status_description=effect.description,
                )
                command = c.DeploymentStatusUpdate(
                    time_ns=self.now, change=change, revert=effect.revert, evaluation=evaluation
                )
            elif isinstance(effect, rules.Promote):
                command = c.DeploymentPromote(time_ns=self.now, deployment_id=row.id, evaluation=evaluation)
            elif isinstance(effect, rules.Replace):
                asked = dict.fromkeys(effect.alloc_ids, DesiredTransition(reschedule=True))
                command = c.AllocTransition(time_ns=self.now, transitions=asked, evaluations=(evaluation,))
            self.apply(command)

    def _drains(self) -> None:
        found = step(self.state, [node for node in self.state.nodes() if node.drain_strategy], self.now)
        if found.marks:
            jobs = [job for key in found.jobs if (job := self.state.job(*key)) is not None]
            evaluations = tuple(self.context.evaluation(job, Trigger.NODE_DRAIN) for job in jobs)
            self.apply(
                c.AllocTransition(time_ns=self.now, transitions=dict(found.marks), evaluations=evaluations)
            )
        if found.done:
            forced = [job for key in found.forced if (job := self.state.job(*key)) is not None]
            evaluations = tuple(self.context.evaluation(job, Trigger.NODE_DRAIN) for job in forced)
            self.apply(c.DrainsComplete(time_ns=self.now, drains=found.done, evaluations=evaluations))

    # nodes -----------------------------------------------------------------------------------------------

    def lose(self, node_id: str) -> None:
        """Nothing is heard of the node from now on, and the leader has noticed."""
        self.silent.add(node_id)
        self._silences()

    def report(
        self, alloc: Allocation, status: ClientStatus, healthy: bool | None = None, why: str = ""
    ) -> None:
        """A node's word about one allocation; `why`: an event that its task has had."""
        over = status in (ClientStatus.COMPLETE, ClientStatus.FAILED)
        before = alloc.task_states.get("main")
        task = TaskState(
            state=TaskStateName.DEAD if over else TaskStateName.RUNNING,
            failed=status == ClientStatus.FAILED,
            started_at_ns=before.started_at_ns if before else self.now,
            finished_at_ns=self.now if over else 0,
            events=(TaskEvent(type=why, time_ns=self.now),) if why else (),
        )
        judged = AllocHealth(healthy=healthy, timestamp_ns=self.now) if healthy is not None else None
        update = c.ClientUpdate(
            alloc_id=alloc.id,
            client_status=status,
            task_states=pack_states({"main": task}),
            health=judged,
            deployment_id=alloc.deployment_id,
        )
        follow = evals.for_updates(self.context, [(alloc, status, healthy)])
        self.apply(
            c.AllocClientUpdate(
                time_ns=self.now, node_id=alloc.node_id, updates=(update,), evaluations=follow
            )
        )

    def _reports(self) -> None:
        """Every node does what is asked of it, and says so."""
        for node in list(self.state.nodes()):
            if node.id in self.silent or node.status in AWAY:
                continue
            for alloc in list(self.state.allocs_by_node(node.id)):
                if not alloc.client_terminal:
                    self._report(alloc)

    def _report(self, alloc: Allocation) -> None:
        health = alloc.deployment_status.healthy if alloc.deployment_status else None
        if alloc.desired_status != DesiredStatus.RUN:
            self.report(alloc, ClientStatus.COMPLETE, why=EventType.KILLED)
        elif alloc.client_status in (ClientStatus.PENDING, ClientStatus.UNKNOWN):
            self.report(alloc, ClientStatus.RUNNING)
        elif self.fails(alloc):
            self.report(alloc, ClientStatus.FAILED, healthy=False if health is None else None)
        elif health is None and self.job(alloc.job_id).type == JobType.SERVICE:
            if self.now - alloc.task_states["main"].started_at_ns >= HEALTHY_AFTER_NS:
                self.report(alloc, alloc.client_status, healthy=True)

    def _silences(self) -> None:
        for node_id in sorted(self.silent):
            node = self.state.node(node_id)
            assert node is not None
            status = status_of_silent(self.state, node, self.now)
            if status != node.status:
                self._status(node_id, status, evals.for_node(self.context, node))

    def _returns(self) -> None:
        for node in list(self.state.nodes()):
            if node.id in self.silent or node.status == NodeStatus.READY:
                continue
            status = status_of_returning(node, self.state.allocs_by_node(node.id))
            if status != node.status:
                ready = status == NodeStatus.READY
                self._status(node.id, status, evals.for_node(self.context, node) if ready else ())

    def _status(self, node_id: str, status: NodeStatus, evaluations: tuple[Evaluation, ...]) -> None:
        self.apply(
            c.NodeStatusUpdate(time_ns=self.now, node_ids=(node_id,), status=status, evaluations=evaluations)
        )

    def apply(self, command: c.AnyCommand) -> Any:
        changes = self.state.apply(self.state.index + 1, command)
        assert not isinstance(changes.result, Exception), changes.result
        self.tracker.observe(changes)
        return changes.result
