"""The operations of the usage history. They ask the nodes that have it."""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress

from msgspec.structs import replace

from daemon.aio.scope import run_all
from daemon.api import usage as api
from daemon.api.ingress import ROUTE_USAGE, RoutePoint, RouteUsageQuery, RouteUsageResponse
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError, InvalidInput, NotFound, Unavailable
from daemon.model.job import Job
from daemon.model.monitoring.usage import DAY_S, HISTORY_S, MINUTE_S, TASKS_MAX, Window, route_series
from daemon.model.networking.ingress import Requests
from daemon.model.runs.job_kinds import is_system
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import namespace_of
from daemon.server.usage import history
from daemon.server.usage.sizing import recommend

_AT_ONCE = 64
#: for one node and for all; commands wait 15 s.
_NODE_S, _ALL_S = 8.0, 12.0
#: the time before the end of a run that its chart shows.
_RUN_S = 1800


class UsageEndpoints(Endpoints):
    """The handlers."""

    @handles(api.JOB_USAGE)
    async def job(self, request: api.JobUsageQuery, call: Call) -> api.UsageResponse:
        """One series for each task. Raises: InvalidInput."""
        state = self._context.state
        job = call.target
        since, until, now = self._times(request.period or DAY_S, request.until)
        window = Window.of(max(since, history.began(state, job, request.alloc)), until, now)
        asked = replace(
            _job_request(job, window), group=request.group, task=request.task, alloc=request.alloc
        )
        failures = history.failures_of(state, job, request.alloc)
        marks = [
            *history.deployment_marks(state, job),
            *history.failure_marks(failures, with_first=not request.alloc),
        ]
        nodes = history.nodes_of(state, job, window.since, request.alloc)
        return self._response(*await self._gather(nodes, asked, call), marks)

    @handles(api.FAILURE_USAGE)
    async def failure(self, request: api.FailureUsageQuery, call: Call) -> api.UsageResponse:
        """The usage of a task before it failed: by the second, or by the minute if its node has not seen the end.

        Raises: NotFound.
        """
        state = self._context.state
        namespace = namespace_of(request.namespace)
        job = state.job(namespace, request.id)
        job_id = job.parent_id if job is not None and job.parent_id else request.id
        row = state.table("failures").get((namespace, job_id))
        failures = row.failures if row is not None else ()
        alike = [each for each in failures if each.alloc_id == request.alloc and each.task == request.task]
        if not alike or not request.alloc:
            raise NotFound(
                f"job {request.id!r} has no failure of task {request.task!r} in allocation {request.alloc!r}"
            )
        failure = min(alike, key=lambda each: abs(each.last_ns // NS_PER_S - request.ended))
        ended = failure.last_ns // NS_PER_S
        window = Window.of(*self._times(_RUN_S, ended + MINUTE_S))
        asked = api.ReadUsageRequest(
            id="", namespace=namespace, job_id=job_id, alloc=failure.alloc_id, task=failure.task, ended=ended,
            **window._asdict(),
        )  # fmt: skip
        marks = history.failure_marks([failure], with_first=False)
        return self._response(*await self._gather([failure.node_id], asked, call), marks)

    @handles(api.NODE_USAGE)
    async def node(self, request: api.UsageQuery, call: Call) -> api.UsageResponse:
        """The whole machine, with the failures of the jobs that the caller may read. Raises: InvalidInput."""
        since, until, _ = self._times(request.period or DAY_S, request.until)
        node_id = call.target.id
        marks = []
        for row in self._context.state.table("failures").values():
            if not call.rights.has("read-job", row.namespace):
                continue
            on_node = (failure for failure in row.failures if failure.node_id == node_id)
            for mark in history.failure_marks(on_node, with_first=False):
                marks.append(replace(mark, text=f"{row.job_id}: {mark.text}", group="", task=""))
        asked = api.ReadUsageRequest(id="", since=since, until=until + 1)
        return self._response(*await self._gather([node_id], asked, call), marks)

    @handles(ROUTE_USAGE)
    async def route(self, request: RouteUsageQuery, call: Call) -> RouteUsageResponse:
        """The sum over the ingress nodes. Raises: InvalidInput."""
        state = self._context.state
        routes = self._leader().routes
        since, until, now = self._times(request.period or DAY_S)
        ui = state.routes.settings.ui
        is_ui = ui is not None and ui.id == request.route and call.rights.has("operator:read")
        namespace = "" if is_ui else namespace_of(request.namespace)
        # a new namespace does not see the requests of a deleted one with its name
        deleted = state.table("deleted_namespaces").get(namespace)
        hidden_until = deleted.day_ns // NS_PER_S if deleted else 0
        window = Window.of(max(since, hidden_until), until, now)
        asked = api.ReadUsageRequest(id="", namespace=namespace, job_id=route_series(request.route))
        nodes = [each.id for each, _ in routes.nodes() if routes.is_approved(each)]
        found, missing = await self._gather(nodes, replace(asked, **window._asdict()), call)
        # if the data begins late, ask again at a finer resolution, unless a missing node would delay that too
        if found.tasks and not missing:
            finer = Window.of(found.tasks[0].first, until, now)
            if finer.step < window.step:
                window = finer
                found, missing = await self._gather(nodes, replace(asked, **window._asdict()), call)
        buckets = found.tasks[0].buckets if found.tasks else {}
        points = []
        for time, bucket in sorted(buckets.items()):
            if time > hidden_until:
                requests = Requests(*bucket[: len(Requests._fields)])
                # the newest bucket covers only the time until now
                seconds = max(3, min(window.step, now - time))
                points.append(_route_point(time, requests, seconds))
        return RouteUsageResponse(
            index=state.index, **window._asdict(), points=tuple(points), missing=missing
        )

    @handles(api.JOB_RECOMMEND)
    async def recommend(self, request: api.PeriodQuery, call: Call) -> api.RecommendResponse:
        """A size for each task of the job's latest version. Raises: InvalidInput."""
        state = self._context.state
        job = call.target
        since, until, _ = self._times(request.period or HISTORY_S)
        since = max(since, history.began(state, job))
        # later buckets count too, in case a node's clock is ahead
        asked = replace(
            _job_request(job, Window(since - MINUTE_S, until + DAY_S, HISTORY_S)), for_sizing=True
        )
        failures = [each for each in history.failures_of(state, job) if each.last_ns >= since * NS_PER_S]
        running = {name: each.running for name, each in state.summary(*job.key).summary.items()}
        found, missing = await self._gather(history.nodes_of(state, job, since), asked, call)
        known = {(each.group, each.task): each for each in found.tasks}
        tasks = []
        for group in job.task_groups:
            count = running.get(group.name, 0) if is_system(job) else group.count
            for task in group.tasks:
                usage = known.get((group.name, task.name), api.TaskHistory(group=group.name))
                own_failures = [
                    each for each in failures if (each.group, each.task) == (group.name, task.name)
                ]
                ends = job.ends(group) or bool(task.lifecycle and not task.lifecycle.sidecar)
                tasks.append(recommend(task, usage, own_failures, count, is_complete=not missing, ends=ends))
        return api.RecommendResponse(
            index=state.index, namespace=job.namespace, job_id=job.id, tasks=tuple(tasks), missing=missing
        )

    def _times(self, period: int, until: int = 0) -> tuple[int, int, int]:
        """The beginning and the end of a period, and the present, in Unix seconds. With `until` 0, it ends now."""
        if period < 0 or until < 0:
            raise InvalidInput("a period or a time cannot be negative")
        now = self._context.clock.wall_ns() // NS_PER_S
        until = min(until or now, now)
        return until - min(period, HISTORY_S), until, now

    def _response(
        self,
        found: api.ReadUsageResponse,
        missing: tuple[api.MissingNode, ...],
        marks: Iterable[api.UsageMark],
    ) -> api.UsageResponse:
        within = (each for each in marks if found.since <= each.time <= found.until)
        return api.UsageResponse(
            index=self._context.state.index,
            since=found.since,
            until=found.until,
            step=found.step,
            series=tuple(history.series(each) for each in found.tasks[:TASKS_MAX] if each.buckets),
            truncated=len(found.tasks) > TASKS_MAX,
            marks=tuple(sorted(within, key=lambda each: each.time)),
            missing=missing,
        )

    async def _gather(
        self, node_ids: Sequence[str], asked: api.ReadUsageRequest, call: Call
    ) -> tuple[api.ReadUsageResponse, tuple[api.MissingNode, ...]]:
        """The merged responses, and the nodes whose part is missing."""
        latest = api.ReadUsageResponse(since=asked.since, until=asked.until, step=asked.step)
        tasks: dict[tuple[str, str], api.TaskHistory] = {}
        # each node counts as timed out until its response replaces this entry
        problems = dict.fromkeys(node_ids, "it did not respond in time")
        waiting = iter(node_ids)  # shared by the concurrent workers

        async def ask_waiting_nodes() -> None:
            nonlocal latest
            for node_id in waiting:
                try:
                    part = await self._ask(node_id, asked, call)
                except TimeoutError:
                    continue
                except EncampError as error:
                    problems[node_id] = error.message
                    continue
                for each in part.tasks:
                    tasks[each.group, each.task] = history.merged(each, tasks.get((each.group, each.task)))
                    latest = part
                problems[node_id] = part.problem

        with suppress(TimeoutError):
            async with asyncio.timeout(_ALL_S):
                await run_all("usage", (ask_waiting_nodes() for _ in node_ids[:_AT_ONCE]))
        missing = tuple(self._missing(id_, problem) for id_, problem in problems.items() if problem)
        return replace(latest, tasks=tuple(tasks[key] for key in sorted(tasks))), missing

    def _missing(self, node_id: str, reason: str) -> api.MissingNode:
        node = self._context.state.node(node_id)
        return api.MissingNode(id=node_id, name=node.name if node else node_id[:8], reason=reason)

    async def _ask(self, node_id: str, asked: api.ReadUsageRequest, call: Call) -> api.ReadUsageResponse:
        node = self._context.state.node(node_id)
        if node is None or node.is_absent:
            raise Unavailable(f"it is {node.status}" if node else "it has left the cluster")
        async with asyncio.timeout(_NODE_S):
            return await self._to_node.ask(api.USAGE_READ, asked, node, call)


def _job_request(job: Job, window: Window) -> api.ReadUsageRequest:
    is_part_of_parent = job.parent_id and not job.is_one_off
    return api.ReadUsageRequest(
        id="",
        namespace=job.namespace,
        job_id=job.parent_id if is_part_of_parent else job.id,
        launch_id=job.id if is_part_of_parent else "",
        created=job.create_index,
        **window._asdict(),
    )


def _route_point(time: int, requests: Requests, seconds: int) -> RoutePoint:
    """The rates per second, and the latencies in milliseconds, of the requests counted during `seconds`."""
    return RoutePoint(
        time=time,
        count=requests.total,
        requests=requests.total / seconds,
        errors=requests.errors / seconds,
        latency=requests.duration_us / max(1, requests.timed) / 1000,
        latency_peak=requests.slowest_us / 1000,
    )
