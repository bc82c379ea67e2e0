"""Keeps the loads that nodes report, and proposes the counts that the rules decide. Only those reach the log."""

import asyncio
import math
from collections import defaultdict
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from daemon.model.enums import Trigger
from daemon.model.errors import EncampError, InvariantBroken
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.fault import Subject
from daemon.model.node import Node
from daemon.model.policies import MINUTE
from daemon.model.scheduling.budget import Budget
from daemon.model.scheduling.scaling import LOAD_INTERVAL_S, AllocLoad
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.ingress.routes import RouteController
from daemon.server.controllers.subscriptions import Changed, Subscription, on_jobs
from daemon.server.places import beyond_limits
from daemon.state.commands import JobScale

if TYPE_CHECKING:
    from daemon.server.controllers.autoscaling.rules import Decision, Scaler, Traffic

#: with more nodes than this allows, each reports less often.
_REPORTS_PER_S = 50
#: jobs that are decided without a pause, and proposed together.
_BATCH = 100
#: an ingress node that has been lost for so long is taken to have no requests.
_LOST_NS = 2 * MINUTE


class _Group(NamedTuple):
    scaler: Scaler
    last_decision: Decision


class _Report(NamedTuple):
    #: by allocation.
    loads: dict[str, AllocLoad]
    expires_s: float


class Autoscaler(Controller):
    """Scales the groups that have a target. Idle while there is none."""

    work = "autoscaling"

    def __init__(self, context: ServerContext, routes: RouteController) -> None:
        super().__init__(context)
        self._routes = routes
        #: by job and group name.
        self._jobs: dict[tuple[str, str], dict[str, _Group]] = {}
        #: by node.
        self._reports: dict[str, _Report] = {}

    def reset(self) -> None:
        self._jobs = {job.key: {} for job in self._context.state.jobs() if job.has_targets and not job.stop}

    def subscriptions(self) -> list[Subscription]:
        return [on_jobs(self._observe_jobs)]

    def _observe_jobs(self, jobs: Changed[Job]) -> None:
        """Follow the jobs that have targets. A new version starts without earlier recommendations."""
        for before, after in jobs:
            is_same_version = before is not None and after is not None and before.version == after.version
            if is_same_version:
                continue
            if after is not None and after.has_targets and not after.stop:
                if not self._jobs:
                    self.wake()
                self._jobs[after.key] = {}
            elif before is not None:
                self._jobs.pop(before.key, None)

    def heard(self, node_id: str, loads: dict[str, AllocLoad]) -> float:
        """Keep a node's report for long enough to bridge one lost report. Returns the seconds until its next one."""
        interval_s = max(LOAD_INTERVAL_S, len(self._reports) / _REPORTS_PER_S)
        self._reports[node_id] = _Report(loads, self._context.clock.mono_s() + 2.5 * interval_s)
        return interval_s

    def status(self, job: Job, group: str) -> str:
        """The last decision in words; "" if there is none."""
        known = self._jobs.get(job.key, {}).get(group)
        return str(known.last_decision) if known else ""

    async def reconcile(self) -> float | None:
        """Decide the counts of all jobs, in batches, and propose those that change."""
        keys = list(self._jobs)
        budgets: dict[str, Budget] = {}
        for start in range(0, len(keys), _BATCH):
            now_s = self._context.clock.mono_s()
            traffic = self._traffic()
            self._reports = {id_: report for id_, report in self._reports.items() if report.expires_s > now_s}
            commands: list[JobScale] = []
            for key in keys[start : start + _BATCH]:
                decisions = self._decide(key, traffic, budgets, now_s)
                commands += self._isolate(Subject.job(*key), list, decisions) or ()
            # the sleep lets other tasks run even if there is nothing to propose
            proposals = (
                self._attempt_for(Subject.job(each.namespace, each.job_id), self._propose, each)
                for each in commands
            )
            await asyncio.gather(asyncio.sleep(0), *proposals)
        return LOAD_INTERVAL_S if self._jobs else None

    def _traffic(self) -> Traffic:
        """The request rates of the routes, summed over the ingress nodes."""
        from daemon.server.controllers.autoscaling.rules import Traffic

        nodes = [(node, report) for node, report in self._routes.nodes() if self._may_have_requests(node)]
        rates = defaultdict[str, float](float)
        incomplete = "" if nodes else "no ingress node reports requests"
        for node, report in nodes:
            if report is None or report.rates is None or not math.isfinite(sum(report.rates.values())):
                incomplete = f"ingress node {node.name} does not report its requests"
                continue
            for route, rate in report.rates.items():
                rates[route] += rate
        return Traffic(rates, incomplete)

    def _may_have_requests(self, node: Node) -> bool:
        is_gone = node.lost and self._context.clock.now_ns() - node.status_updated_at_ns >= _LOST_NS
        return self._routes.is_approved(node) and not is_gone

    def _decide(
        self, key: tuple[str, str], traffic: Traffic, budgets: dict[str, Budget], now_s: float
    ) -> Iterator[JobScale]:
        """A command for each group of a job whose count changes, or is held for a new reason."""
        from daemon.server.controllers.autoscaling.rules import Scaler, facts_of, within_quota

        state = self._context.state
        known = self._jobs.get(key)
        job = state.job(*key)
        if known is None or job is None:
            return
        allocs = defaultdict(list)
        for alloc in state.allocs_by_job(*key, brief=True):
            # only the report of the allocation's own node is read, so that no node can falsify the loads of others
            report = self._reports.get(alloc.node_id)
            load = report.loads.get(alloc.id) if report else None
            allocs[alloc.task_group].append((alloc, load))
        for group in job.task_groups:
            if group.target is None:
                continue
            scaler = known[group.name].scaler if group.name in known else Scaler()
            decision = scaler.decide(group, facts_of(state, job, group, allocs[group.name], traffic), now_s)
            if decision.count > group.count and (refusal := self._namespace_refusal(job)):
                decision = replace(decision, count=group.count, held=refusal)
            decision = within_quota(state, job, group, decision, budgets)
            known[group.name] = _Group(scaler, decision)
            if decision.count != group.count or self._is_newly_held(job, group, decision):
                yield self._command(job, group, decision)

    def _namespace_refusal(self, job: Job) -> str:
        """Why the job's namespace does not let it grow, or ""."""
        state = self._context.state
        namespace = state.scopes.namespace(job.namespace)
        if namespace is None:
            return ""
        violations = beyond_limits(state, job, namespace, is_stored=True)
        return f"its namespace no longer allows the job: {violations[0]}" if violations else ""

    def _is_newly_held(self, job: Job, group: TaskGroup, decision: Decision) -> bool:
        """Whether the group cannot grow, and its last scaling event does not give that reason yet."""
        if decision.needed <= decision.count:
            return False
        row = self._context.state.scaling(*job.key)
        events = row.groups.get(group.name) if row else None
        return not events or events[0].data.get("held") != decision.held

    def _command(self, job: Job, group: TaskGroup, decision: Decision) -> JobScale:
        is_change = decision.count != group.count
        return JobScale(
            time_ns=self._context.clock.now_ns(),
            namespace=job.namespace,
            job_id=job.id,
            group=group.name,
            count=decision.count if is_change else None,
            message=f"autoscaling: {decision}",
            data={
                "needed": decision.needed,
                "held": decision.held,
                **{each.name: each.average for each in decision.metrics},
            },
            enforce_index=job.job_modify_index,
            is_automatic=True,
            evaluation=self._context.evaluation(job, Trigger.JOB_SCALING) if is_change else None,
        )

    async def _propose(self, command: JobScale) -> None:
        try:
            self._context.admit("the change of count")
            await self._context.propose(command)
        except InvariantBroken:
            raise
        except EncampError as error:
            self.log.info("autoscaling of job %s will be retried: %s", command.job_id, error)
