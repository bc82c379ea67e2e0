"""Job.List and Job.GetJob: pages of jobs in order, and one job with its launches.

Theory: the state keeps jobs in the order of (namespace, id), so a page is read directly from its start, however many
jobs there are. Children are in the list only on request. The list entry of a job is kept in its encoded form: creating
the entries is most of the cost of a page, and clients read lists again and again.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any

import msgspec
from msgspec.structs import asdict, replace

from daemon.aio.time_slice import TimeSlice
from daemon.api import catalog as api
from daemon.health.index import Entry
from daemon.health.job_health import Assessment, failures_of, revert_notice
from daemon.model.base import encode
from daemon.model.enums import JobStatus
from daemon.model.job import Job
from daemon.model.runs.job_kinds import is_parent
from daemon.model.runs.launch import RUNS_KEPT, Launches, Run
from daemon.model.summary import JobSummary
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.launches.periodic import next_ns
from daemon.server.controllers.launches.schedules import planned
from daemon.server.endpoints.base import Endpoints, Parts, blocks_on
from daemon.server.queries import (
    PAGE_MAX,
    blocking,
    blocking_in_turns,
    check_namespace,
    find_job,
    find_pool,
    namespace_of,
)
from daemon.state.job_index import JobKey

#: separates namespace and id in a page's token; neither can contain it.
_SEPARATOR = " "
#: number of jobs whose list entries are kept. At most half of the entries are of deleted jobs.
SHOWN_MAX = 20_000
#: a list also has the counts and the health of each job.
_TOPICS = ("jobs", "allocs", "evals", "deployments")

_Row = tuple[JobKey, Job, JobSummary]


class JobListEndpoints(Endpoints):
    """Handlers of Job.List and Job.GetJob."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        #: (namespace, id) -> the rows from which a stub was made, and the encoded stub.
        self._stub_cache: dict[JobKey, tuple[Job, JobSummary, Entry, msgspec.Raw]] = {}
        #: the calendar with which the times in these stubs were converted.
        self._calendar = parts.context.state.calendar

    @handles(api.JOB_LIST)
    async def list(self, request: api.JobListRequest, call: Call) -> api.JobListResponse:
        """Jobs whose id begins with the prefix, with the counts of their groups."""
        check_namespace(self._context.state, request, call)
        return await self._page(request, call)

    @handles(api.NODE_POOL_JOBS)
    async def of_pool(self, request: api.PoolJobsRequest, call: Call) -> api.JobListResponse:
        """The jobs that ask for a node pool, in the namespaces whose jobs the caller may list."""
        find_pool(self._context.state, request.name)
        if request.namespace != "*":
            call.require("list-jobs", namespace_of(request.namespace))
        check_namespace(self._context.state, request, call)
        return await self._page(request, call, request.name)

    async def _page(self, request: api.JobListRequest, call: Call, pool: str = "") -> api.JobListResponse:
        state = self._context.state

        async def read() -> api.JobListResponse:
            size = request.per_page if 0 < request.per_page <= PAGE_MAX else PAGE_MAX
            matching = self._matching(request, call)
            if pool:
                matching = ((key, job, summary) for key, job, summary in matching if job.node_pool == pool)
            rows = list(islice(matching, size))
            following = next(matching, None)
            token = _SEPARATOR.join(following[0]) if following else ""
            index = max(map(state.table_index, _TOPICS))
            found: dict[str, Any]
            if request.whole:
                found = {"whole": await self._whole_jobs(rows, call)}
            else:
                found = {"jobs": await self._stubs(rows)}
            return api.JobListResponse(index=index, next_token=token, **found)

        return await blocking_in_turns(self._context, request, read, *_TOPICS)

    def _matching(self, request: api.JobListRequest, call: Call) -> Iterator[_Row]:
        """The jobs asked for, in order, from the page's token on."""
        state = self._context.state
        parent = request.parent
        prefix = f"{parent}/" if parent and not request.prefix else request.prefix
        token_namespace, separator, token_id = request.next_token.partition(_SEPARATOR)
        resume_at = (token_namespace, token_id) if separator else ("", "")
        asked = state.scopes.namespaces() if request.namespace == "*" else [namespace_of(request.namespace)]
        for namespace in asked:
            if not call.rights.has("list-jobs", namespace):
                continue
            start = max((namespace, prefix), resume_at)
            for row in state.jobs_from(start, children=request.children or bool(parent)):
                _, job, _ = row
                if job.namespace != namespace or not job.id.startswith(prefix):
                    break
                if not parent or parent == job.parent_id:
                    yield row

    async def _stubs(self, rows: Sequence[_Row]) -> tuple[msgspec.Raw, ...]:
        """The encoded list entries. A cached one is used while its job, summary and health are unchanged."""
        if self._calendar is not self._context.state.calendar:
            self._calendar = self._context.state.calendar
            self._stub_cache.clear()
        now_ns = self._context.health.refresh()
        time_slice = TimeSlice(self._context.clock.mono_s)
        stubs = []
        for key, job, summary in rows:
            if (known := self._stub_cache.get(key)) is not None:
                known_job, known_summary, health, stub = known
                if known_job is job and known_summary is summary and now_ns < health.expires_ns:
                    stubs.append(stub)
                    continue
            stubs.append(self._encode_stub(key, job, summary))
            await time_slice.yield_if_used()
        return tuple(stubs)

    def _encode_stub(self, key: JobKey, job: Job, summary: JobSummary) -> msgspec.Raw:
        health = self._context.health.entry(job)
        stub = msgspec.Raw(encode(self._new_stub(job, summary, health.assessment)))
        # a parent's stub is not cached, because the counts of its children change independently
        if not is_parent(job):
            if len(self._stub_cache) >= min(SHOWN_MAX, 2 * self._context.state.job_count):
                self._stub_cache.clear()
            self._stub_cache[key] = job, summary, health, stub
        return stub

    async def _whole_jobs(self, rows: Sequence[_Row], call: Call) -> tuple[msgspec.Raw, ...]:
        time_slice = TimeSlice(self._context.clock.mono_s)
        jobs = []
        for _, job, summary in rows:
            jobs.append(self._whole(job, summary, call))
            await time_slice.yield_if_used()
        return tuple(jobs)

    def _whole(self, job: Job, summary: JobSummary, call: Call) -> msgspec.Raw:
        shown = (
            job if call.rights.has("read-job", job.namespace) else replace(job, task_groups=(), payload=b"")
        )
        stub = self._new_stub(job, summary, self._context.health.of(job))
        return msgspec.Raw(encode(api.WholeJobStub(**asdict(stub), encoded_job=encode(shown))))

    def _new_stub(self, job: Job, summary: JobSummary, health: Assessment) -> api.JobStub:
        return api.JobStub(
            id=job.id,
            name=job.name,
            namespace=job.namespace,
            type=job.type.value,
            priority=job.priority,
            status=job.status.value,
            status_description=job.status_description,
            stop=job.stop,
            parent_id=job.parent_id,
            node_pool=job.node_pool,
            datacenters=job.datacenters,
            version=job.version,
            submit_time_ns=self._context.state.calendar.day_ns(job.submit_time_ns),
            create_index=job.create_index,
            modify_index=job.modify_index,
            job_modify_index=job.job_modify_index,
            job_summary=summary.summary,
            periodic=job.periodic is not None,
            parameterized_job=job.parameterized_job is not None,
            children=self._children(job),
            health=health.health.value,
        )

    def _children(self, job: Job) -> api.JobChildren | None:
        """Counts of the children; None for jobs that cannot have any."""
        if not is_parent(job):
            return None
        found = self._context.state.children(*job.key)
        if found is None:
            return api.JobChildren()
        return api.JobChildren(**{status.value: count for status, count in found.by_status.items()})

    def _with_pending(self, row: Launches | None) -> Launches | None:
        """The launches, with `pending` as the outcome of those that have not begun."""
        if row is None:
            return None

        def waits(run: Run) -> bool:
            child = self._context.state.job(row.namespace, run.job_id) if not run.outcome else None
            return child is not None and self._context.state.launch_outcome(child) == "queued"

        runs = tuple(replace(run, outcome="pending") if waits(run) else run for run in row.runs)
        return replace(row, runs=runs)

    def _schedules(self, job: Job) -> tuple[Launches, ...]:
        day_ns = self._context.clock.wall_ns()
        rows = (planned(self._context.state, job, name, day_ns) for name in job.schedules)
        return tuple(filter(None, map(self._with_pending, rows)))

    def _runs(self, job: Job) -> tuple[api.RunStub, ...]:
        state = self._context.state
        runs = state.runs_of(*job.key)
        ended_ids = [run.id for run in runs if run.is_one_off and run.status is JobStatus.DEAD]
        recent_ids = ended_ids[-RUNS_KEPT:]
        return tuple(
            api.RunStub(
                job_id=run.id,
                group=run.task_groups[0].name,
                is_scheduled=run.run.is_scheduled,
                command=run.run.command,
                submit_time_ns=state.calendar.day_ns(run.submit_time_ns),
                status=run.status.value,
                outcome=state.outcome_of(run) if run.status is JobStatus.DEAD else "",
            )
            for run in reversed(runs)
            if run.run is not None and (run.status is not JobStatus.DEAD or run.id in recent_ids)
        )

    @handles(api.JOB_SUMMARY)
    @blocks_on("jobs", "allocs", "evals")
    def summary(self, request: api.IdQuery, call: Call) -> api.JobResponse:
        """One job with its counts; the index rises when they change."""
        state = self._context.state
        key = call.target.key
        job = find_job(state, *key)
        summary = state.summary(*key)
        # the counts of children have no index of their own
        index = state.table_index("jobs") if is_parent(job) else max(job.modify_index, summary.modify_index)
        return api.JobResponse(index=index, job=job, summary=summary.summary, children=self._children(job))

    @handles(api.JOB_GET)
    async def get(self, request: api.IdQuery, call: Call) -> api.JobResponse:
        """One job."""
        state = self._context.state
        key = call.target.key

        def read() -> api.JobResponse:
            job = find_job(state, *key)
            launches = state.launches(*job.key) if is_parent(job) else None
            found = self._context.health.of(job)
            maintenance = state.routes.maintenance(*key)
            return api.JobResponse(
                index=max(job.modify_index, launches.modify_index if launches is not None else 0),
                job=job,
                summary=state.summary(*job.key).summary,
                launches=self._with_pending(launches),
                next_launch_ns=next_ns(job, launches, self._context.clock.wall_ns()),
                children=self._children(job),
                health=found.health.value,
                phase=found.phase.value,
                availability=api.JobAvailability(
                    wanted=found.wanted, available=found.available, expected=found.expected
                ),
                failures=failures_of(state, key, self._context.clock.now_ns(), quotes=False),
                health_description=found.problem or revert_notice(state, job),
                schedules=self._schedules(job),
                runs=self._runs(job),
                in_maintenance=maintenance is not None,
                maintenance_allow=maintenance.allow if maintenance is not None else (),
            )

        launches = ("launches",) if is_parent(call.target) else ()
        return await blocking(self._context, request, read, ("jobs", key), *launches)
