"""A job that a folder declares."""

import hashlib
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from msgspec.structs import replace

from daemon.api import jobs
from daemon.cli.apply.resources import (
    CREATE,
    UPDATE,
    Difference,
    Key,
    Resource,
    dependencies,
    stored,
    used_by,
)
from daemon.cli.connection.session import Session
from daemon.jobspec.difftypes import JobDiff
from daemon.jobspec.hidden import hidden_in_diff
from daemon.jobspec.render import render_diff
from daemon.model.base import encode
from daemon.model.enums import JobType
from daemon.model.job import Job, JobSource
from daemon.model.releases.rollout import for_region
lazy from daemon.model.releases.wishes import with_wish

if TYPE_CHECKING:
    from daemon.cli.uploads.folders import Folders
    from daemon.compose.plan import ProjectPlan

_JOB_S = 60.0


@dataclass
class DeclaredJob(Resource):
    """A job."""

    job: Job
    source: JobSource
    #: the keys of a multiregion job in the regions after the first.
    elsewhere: tuple[Key, ...] = ()
    #: the groups for which the file gives no count.
    uncounted: tuple[str, ...] = ()
    #: the jobs that this run prunes, and whose routes it takes over.
    replaces: tuple[str, ...] = ()
    #: when it was compared: the index of the job in the cluster, and the keys for which there was no job.
    modify_index: int = 0
    absent: tuple[Key, ...] = ()
    #: the version that this run has written; None: it has written none.
    written_version: int | None = None
    #: that version is not known to have a verdict yet.
    is_under_way: bool = False
    #: of a Compose project.
    project: ProjectPlan | None = None
    #: those of its artifacts, for a job file.
    folders: Folders | None = None

    @property
    def keys(self) -> tuple[Key, ...]:
        """One for each region."""
        return self.key, *self.elsewhere

    @property
    def uses(self) -> set[Key]:
        """The job's namespace, and its node pool and dependencies in each region."""
        regions = self.job.multiregion.names if self.job.multiregion else ()
        parts = [for_region(self.job, name) for name in regions] or [self.job]
        return self.needs | {key for part in parts for key in used_by(self.key, part)}

    @property
    def needs(self) -> set[Key]:
        """The other jobs that it depends on."""
        return {other for key in self.keys for other in dependencies(key, self.job)}

    @cached_property
    def digest(self) -> str:
        """Identifies what the file says; "" unless the job runs to its end, and is then garbage-collected."""
        job = self.job
        if job.periodic or job.parameterized_job or job.type not in (JobType.BATCH, JobType.SYSBATCH):
            return ""
        return hashlib.sha256(encode(replace(job, commit="", enclosure=None))).hexdigest()[:10]

    def compare(self, session: Session, job: Job | None = None) -> Difference:
        """The servers also check the job. `job`: what they will make of it, where that is not what they would now."""
        details, actions, self.absent = [], set(), ()
        if self.project is not None:
            job = with_wish(job or self.job, is_declared=True)
        for key in self.keys:
            wish = {"job": job or self.job, "only_diff": True, "replaces": self.replaces, **key.at(session)}
            if self.job.multiregion is not None:
                # a request without a region goes to that of its job, which is the first
                wish["region"] = self.job.multiregion.names[self.keys.index(key)]
            answer = session.call(jobs.JOB_PLAN, uncounted=self.uncounted, timeout_s=_JOB_S, **wish)
            for warning in answer.warnings:
                session.console.warn(f"{self.key}: {warning}")
            self.modify_index = answer.job_modify_index
            if not answer.job_modify_index:
                self.absent += (key,)
                actions.add(CREATE)
            elif answer.diff is not None:
                actions.add(UPDATE)
                details += render_diff(self._printable(answer.diff), brief=True).splitlines()[1:]
        return Difference(max(actions, default=""), tuple(details))

    def _printable(self, diff: JobDiff) -> JobDiff:
        if self.project is None:
            return diff
        return hidden_in_diff(diff, self.project.cluster.job, self.job)

    def look_up(self, session: Session) -> Difference:
        """Instead of `compare`: whether it exists."""
        found = {key: stored(session, key) for key in self.keys}
        self.absent = tuple(key for key, job in found.items() if job is None)
        self.modify_index = getattr(found[self.key], "job_modify_index", 0)
        return Difference(CREATE if self.absent == self.keys else UPDATE)

    def write(self, session: Session, job: Job | None = None) -> int:
        """`job`: with its pins. Raises: Conflict, if somebody has changed the job since it was compared."""
        is_local = self.job.multiregion is None
        wish = {"enforce_index": is_local, "job_modify_index": self.modify_index, **self.key.at(session)}
        answer = session.call(
            jobs.JOB_REGISTER,
            job=job or self.job,
            submission=self.source,
            replaces=self.replaces,
            uncounted=self.uncounted,
            timeout_s=_JOB_S,
            **wish,
        )
        self.written_version, self.is_under_way = answer.version, bool(answer.eval_id)
        for warning in answer.warnings:
            session.console.warn(f"{self.key}: {warning}")
        return answer.job_modify_index
