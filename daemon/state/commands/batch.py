"""Commands about batch work: retries, and results. Pure."""

from daemon.model.job import Job
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.storage.upload import TaskResult
from daemon.state.commands.base import Command


class JobRetry(Command, frozen=True, kw_only=True):
    """Make `job` a new version, which takes over all allocations that run or have completed."""

    job: Job
    #: the `job_modify_index` that must be current.
    enforce_index: int
    #: the new version is what the job file of the last one says.
    keeps_source: bool = False
    evaluation: Evaluation


class ResultPut(Command, frozen=True, kw_only=True):
    """Store a result whose blob a majority of the servers has."""

    result: TaskResult
