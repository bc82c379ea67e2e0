"""Messages about batch work: the job for a command and its inputs, its progress, its results, and retries. Pure."""

from typing import ClassVar

from daemon.api.access import InNamespace, OwnNode, Target
from daemon.api.base import Answer, IdQuery, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.api.uploads import BlobResponse, Piece
from daemon.model.base import Wire


class BatchJobRequest(Query, frozen=True, kw_only=True):
    """A command to run in a folder. `{}` in it stands for the input. The limits apply to each input."""

    command: tuple[str, ...]
    #: (): it runs once.
    inputs: tuple[str, ...] = ()
    #: "": the name of the folder, with a suffix.
    name: str = ""
    folder_name: str = ""
    include: tuple[str, ...] = ()
    output: str = ""
    #: "": the node builds the folder's Python environment.
    image: str = ""
    env: dict[str, str] = {}
    #: the names of further variables, whose values come with the job's submission.
    encrypted_env: tuple[str, ...] = ()
    node_pool: str = ""
    #: 0 means the default for each of these.
    max_running: int = 0
    memory_mb: int = 0
    cpus: float = 0.0
    gpus: int = 0
    timeout_ns: int = 0
    retries: int = 0

    newer: ClassVar[dict[str, int]] = {"encrypted_env": 7}


class BatchJobResponse(Answer, frozen=True, kw_only=True):
    """The job file that runs a command for each input. Nothing is stored."""

    job_id: str
    text: str


class BatchStatusRequest(IdQuery, frozen=True, kw_only=True):
    #: list the results since an earlier answer with this `cursor`; 0: all of them; -1: none.
    results_after: int = -1
    #: also list the failures, and what runs.
    failures: bool = False


class ResultStub(Wire, frozen=True, kw_only=True):
    """The stored output of an input that has succeeded."""

    alloc_id: str
    #: the position of the input, from 0.
    number: int
    input: str = ""
    size_bytes: int
    digest: str


class InputFailure(Wire, frozen=True, kw_only=True):
    alloc_id: str
    group: str
    number: int
    input: str = ""
    node_name: str
    cause: str
    #: of its standard error, if the caller may read logs.
    last_lines: tuple[str, ...] = ()
    is_out_of_memory: bool = False
    is_timed_out: bool = False


class RunningInput(Wire, frozen=True, kw_only=True):
    alloc_id: str
    number: int
    input: str = ""
    node_name: str
    #: since its placement.
    age_ns: int
    #: its latest event.
    event: str = ""


class BatchStatus(Answer, frozen=True, kw_only=True):
    """How far a batch job has got. The inputs that it does not count have not run."""

    job_id: str
    total: int = 0
    succeeded: int = 0
    failed: int = 0
    running: int = 0
    is_over: bool = False
    is_stopped: bool = False
    #: the output folder of its workspace.
    output: str = ""
    cursor: int = 0
    results: tuple[ResultStub, ...] = ()
    #: the first thousand.
    failures: tuple[InputFailure, ...] = ()
    #: one for each node on which no input can start. These inputs are placed again, and do not count as failed.
    failed_starts: tuple[InputFailure, ...] = ()
    #: the ten that have run longest.
    longest_running: tuple[RunningInput, ...] = ()
    #: why nothing runs, although it is not over.
    waits: tuple[str, ...] = ()


class ResultReadRequest(Query, frozen=True, kw_only=True):
    """`id`: of the allocation."""

    id: str
    offset: int = 0
    #: the caller has got wrong bytes before, so the server checks its file first.
    is_suspect: bool = False


class ResultWriteRequest(Write, frozen=True, kw_only=True):
    """A piece of a result. With the last one, the result is stored."""

    node_id: str
    secret_id: str
    alloc_id: str
    piece: Piece


class ResultWriteResponse(Answer, frozen=True, kw_only=True):
    """`offset`: where the next piece must begin. At the end of the blob, the result is stored."""

    offset: int = 0


class JobRetryRequest(Write, frozen=True, kw_only=True):
    """Run again what has failed in a batch job, or in the launches of a periodic or parameterized one."""

    id: str
    #: for the tasks that have failed; 0: as before.
    memory_mb: int = 0
    #: for the groups that run again; 0: as before.
    timeout_ns: int = 0
    max_running: int = 0
    #: the id of an uploaded folder that replaces the workspace.
    upload: str = ""

    @property
    def changes_job(self) -> bool:
        return bool(self.memory_mb or self.timeout_ns or self.max_running or self.upload)


class RetriedJob(Wire, frozen=True, kw_only=True):
    job_id: str
    version: int
    eval_id: str


class JobRetryResponse(Answer, frozen=True, kw_only=True):
    """The jobs that run again: those that have failed, then those that had given up waiting for them."""

    jobs: tuple[RetriedJob, ...] = ()
    #: the failed launches beyond those that one request retries.
    left: int = 0


# fmt: off
BATCH_JOB = Operation(
    "Batch.JobFile", BatchJobRequest, BatchJobResponse, Kind.READ,
    needs=InNamespace("register-job"), http="PUT /v1/encamp/batch/job-file")
BATCH_STATUS = Operation(
    "Batch.Status", BatchStatusRequest, BatchStatus, Kind.LEADER_READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/encamp/job/{id}/progress")
RESULT_READ = Operation(
    "Batch.ReadResult", ResultReadRequest, BlobResponse, Kind.READ,
    needs=InNamespace("read-fs", of=Target("allocation")), http="GET /v1/encamp/allocation/{id}/result")
NODE_WRITE_RESULT = Operation(
    "Node.WriteResult", ResultWriteRequest, ResultWriteResponse, Kind.IDEMPOTENT, needs=OwnNode(), http=None)
#: if it changes the job, or for a stopped job, it also needs register-job.
JOB_RETRY = Operation(
    "Job.Retry", JobRetryRequest, JobRetryResponse, Kind.AT_MOST_ONCE,
    needs=InNamespace("evaluate-job", of=Target("job")), http="PUT /v1/encamp/job/{id}/retry")
