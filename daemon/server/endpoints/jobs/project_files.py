"""Seals and opens the files of Compose projects; daemon/model/releases/project_files.py explains them."""

import shlex

import msgspec
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.rights import variable_name
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.releases.encrypted_env import EncryptedValue
from daemon.model.releases.project_files import TOO_LARGE, ProjectFiles
from daemon.rpc.dispatch import Call, handles
from daemon.server.admission.value_ids import new_value_id
from daemon.server.context import ServerContext
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import namespace_of
from daemon.server.variables.encrypted_values import EncryptedValues


def with_files(
    context: ServerContext, values: EncryptedValues, job: Job, files: ProjectFiles
) -> tuple[Job, tuple[EncryptedValue, ...]]:
    """The job with the id of these files, and their value if the state lacks it. Raises: InvalidInput, Unavailable."""
    if files.is_too_large:
        raise InvalidInput(f"job {job.id!r} was refused: {TOO_LARGE}")
    if not all(file.has_plain_path for file in files.files):
        raise InvalidInput(f"job {job.id!r} was refused: one of its Compose files has an invalid path")
    if not files.files:
        return replace(job, files_id=""), ()
    text = msgspec.json.encode(files).decode()
    current = context.state.job(*job.key)
    if current is not None and current.files_id and values.is_same(job.key, current.files_id, text):
        return replace(job, files_id=current.files_id), ()
    value = values.seal(*job.key, new_value_id(context), text)
    return replace(job, files_id=value.id), (value,)


class ProjectFileEndpoints(Endpoints):
    """The handler."""

    @handles(api.JOB_FILES)
    async def reveal(self, request: api.JobFilesRequest, call: Call) -> api.JobFilesResponse:
        """For whoever may read the variables of the job and of all its groups. Raises: NotFound."""
        namespace = namespace_of(request.namespace)
        call.require("read-job", namespace)
        job = self._context.state.job(namespace, request.id)
        if job is None:
            raise NotFound(f'the namespace "{namespace}" has no job "{request.id}"')
        versions = self._context.state.job_versions(*job.key)
        number = job.version if request.version < 0 else request.version
        wanted = next((version for version in versions if version.version == number), None)
        if wanted is None or not wanted.files_id:
            raise NotFound(f"{_why_missing(job, number, wanted)}; {_alternative(job, list(versions))}")
        for group in wanted.task_groups:
            call.require("read-variables", variable_name(job.namespace, f"{request.path}/{group.name}"))
        files = msgspec.json.decode(self._values.open(*job.key, wanted.files_id), type=ProjectFiles)
        return api.JobFilesResponse(index=job.modify_index, version=number, files=files)


def _why_missing(job: Job, number: int, wanted: Job | None) -> str:
    if wanted is None:
        return f'job "{job.id}" has no version {number}'
    if wanted.files_id is None:
        return f'version {number} of job "{job.id}" was submitted without Compose files'
    return f'in version {number} of job "{job.id}", {TOO_LARGE}'


def _alternative(job: Job, versions: list[Job]) -> str:
    if numbers := [str(version.version) for version in versions if version.files_id]:
        return f"-version takes those that have files: {', '.join(numbers)}"
    return f"`encamp job inspect -hcl {shlex.quote(job.id)}` prints its job file"
