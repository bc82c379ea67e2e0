"""Job.CompareSource: whether the text that the servers keep still describes its job.

Theory: they keep the text and its `-var` values, but not what came from other files or from the environment, and the
job may have been scaled since. No record could list all such ways. So the text is evaluated, and compared with the job.
"""

import asyncio
from collections.abc import Iterator

from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.jobspec.difftypes import JobDiff, ObjectDiff, TaskDiff, TaskGroupDiff
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import Job, JobSource
from daemon.model.wording import some_names
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints, Parts
lazy from daemon.jobspec.diff import diff_jobs
lazy from daemon.jobspec.parse import parse_job

_NOT_EVALUATED = (
    "The job differs from its source, which needs files or values that only its submitter has. "
    "Change it with `encamp job run` where those are."
)


class JobSourceEndpoints(Endpoints):
    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        #: a large text takes seconds.
        self._comparing = asyncio.Lock()

    @handles(api.JOB_COMPARE_SOURCE)
    async def compare(self, request: api.IdQuery, call: Call) -> api.SourceComparison:
        """What running the newest kept text unchanged would do to the job."""
        job: Job = call.target
        source = self._newest_source(job)
        async with self._comparing:
            written = await in_thread(_evaluated, source)
            if written is None:
                return api.SourceComparison(index=job.modify_index, warning=_NOT_EVALUATED)
            try:
                stored = self._admission.as_stored(api.JobRequest(job=written, namespace=job.namespace), call)
            except InvalidInput:
                return api.SourceComparison(index=job.modify_index, warning=_NOT_EVALUATED)
            diff = await in_thread(diff_jobs, job, stored)
        # starting a stopped job is what running it means
        fields = tuple(name for name in dict.fromkeys(_changed_names(diff)) if name != "Stop")
        return api.SourceComparison(index=job.modify_index, fields=fields, warning=_warning(fields))

    def _newest_source(self, job: Job) -> JobSource:
        state = self._context.state
        for version in state.job_versions(*job.key):
            if (source := state.job_source(*job.key, version.version)) is not None:
                return source
        raise NotFound(f"job source not found: {job.id!r} was submitted without its text")


def _evaluated(source: JobSource) -> Job | None:
    return parse_job(
        source.source,
        variables=source.variables,
        var_files=[("variables.hcl", source.variables_text)] if source.variables_text else [],
        strict=False,
        json=source.format == "json",
        hcl1=source.format == "hcl1",
        allow_files=False,
    ).job


def _changed_names(part: JobDiff | TaskGroupDiff | TaskDiff | ObjectDiff) -> Iterator[str]:
    """Without values, because those of a Compose project's environment may be secret."""
    if part.type in ("Added", "Deleted") and not isinstance(part, JobDiff):
        yield part.name
        return
    yield from (field.name for field in part.fields if field.type != "None")
    for inner in (*part.objects, *getattr(part, "task_groups", ()), *getattr(part, "tasks", ())):
        yield from _changed_names(inner)


def _warning(fields: tuple[str, ...]) -> str:
    if not fields:
        return ""
    return (
        f"The job differs from its source in {some_names(fields)}: it was scaled, or got values from files or from "
        "the environment. Running this text undoes that, unless you add those values to it."
    )
