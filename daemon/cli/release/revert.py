"""Returns a job to an earlier version, perhaps with its data: what `rollback`, `job revert` and `job start` share."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from daemon.api.consequences import data_warnings, rollback_warnings
from daemon.api.deployments import (
    JOB_PLAN_DATA_REVERT,
    JOB_REVERT,
    JOB_REVERT_WITH_DATA,
    DataRevertPlan,
    RollbackPlan,
)
from daemon.api.job_list import JobStub
from daemon.api.jobs import JOB_GET, JobRegisterResponse
from daemon.cli.connection.session import Session
from daemon.cli.following.changes import ChangeFollower
from daemon.cli.following.follow import exit_code, require_verdicts
from daemon.cli.framework import option, option_group
from daemon.cli.release.submission import follow_version
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.text import age, clean, iso
from daemon.jobspec.hidden import hidden_in_diff
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.job import Job
lazy from daemon.cli.following import volume_follow
lazy from daemon.cli.images.shipment import fetch_for_revert
lazy from daemon.cli.views.plan import diff_lines

data_options = option_group(
    option("-with-data", is_flag=True, help="Also return the volumes to the last backup of that release."),
    option(
        "-volume",
        "volumes",
        multiple=True,
        metavar="NAME",
        help="With -with-data: only this volume. Can be repeated.",
    ),
    option("-snapshot", default="", metavar="ID", help="With -with-data: the backup that has this snapshot."),
    option("-dry-run", is_flag=True, help="Only show what would change."),
    option(
        "-yes", is_flag=True, help="Do not ask before data or values return, or data gets an older image."
    ),
)


@dataclass(frozen=True, kw_only=True)
class Revert:
    """The fields after `stub` are the command's options."""

    session: Session
    stub: JobStub
    detach: bool
    verbose: bool
    as_json: bool
    #: show one line for each service, unless something fails.
    is_brief: bool = False
    with_data: bool = False
    volumes: tuple[str, ...] = ()
    snapshot: str = ""
    dry_run: bool = False
    yes: bool = False

    def __post_init__(self) -> None:
        if (self.snapshot or self.volumes) and not self.with_data:
            raise InvalidInput("-snapshot and -volume need -with-data")
        if self.with_data and self.detach:
            raise InvalidInput("-with-data cannot be combined with -detach")
        if not self.dry_run:
            require_verdicts(self.session)

    def planned(self, ask_for_plan: Callable[[], RollbackPlan], *, preserve_counts: bool) -> int:
        """Show the servers' plan, and carry it out. If an earlier command has done that, follow its work."""
        self.session.console.progress_to_stderr = self.as_json
        try:
            return self._carry_out(ask_for_plan(), preserve_counts=preserve_counts)
        except Conflict as refusal:
            if refusal.details.get("reason") not in ("rolled_back", "rolling_back") or self.dry_run:
                raise
            self.session.console.note(clean(f"Nothing more is changed: {refusal.message}"))
            volume_id = refusal.details.get("volume_id", "")
        return 0 if self.detach else self._follow_current(volume_id)

    def _carry_out(self, plan: RollbackPlan, *, preserve_counts: bool) -> int:
        session = self.session
        fields: dict[str, Any] = {
            "job_id": self.stub.id,
            "job_version": plan.job.version,
            "enforce_prior_version": plan.current_version,
            "preserve_counts": preserve_counts,
            "namespace": self.stub.namespace,
        }
        data = None
        if self.with_data:
            data = session.call(JOB_PLAN_DATA_REVERT, snapshot=self.snapshot, volumes=self.volumes, **fields)
        self._show_plan(plan, data)
        if self.dry_run:
            if self.as_json:
                session.console.json(plan)
            return 0
        if (data or plan.data_at_risk or plan.restored_values) and not self.yes:
            confirm()
        fetch_for_revert(session, plan.job)
        if data is not None:
            session.call(JOB_REVERT_WITH_DATA, snapshot=data.snapshot.id, volumes=self.volumes, **fields)
            return self._follow_current(data.volume_id)
        answer = session.call(JOB_REVERT, **fields)
        shown = set(rollback_warnings(plan, with_data=False))
        for warning in answer.warnings:
            if warning not in shown:
                session.console.warn(warning)
        if self.detach or not answer.eval_id:
            session.console.progress([f"==> It {reverted(answer, plan.current_version)}"])
        return self.follow(answer)

    def follow(self, answer: JobRegisterResponse) -> int:
        """Follow the version that the servers have registered."""
        if self.as_json:
            self.session.console.json(answer)
        if self.detach or not answer.eval_id:
            return 0
        return self._follow_version(answer)

    def _follow_current(self, volume_id: str) -> int:
        """`volume_id`: of a restore whose switch registers the version, or ""."""
        if volume_id:
            volume_follow.follow(self.session, volume_id[:8], detach=False, namespace=self.stub.namespace)
        job = self._current()
        index = job.job_modify_index
        answer = JobRegisterResponse(
            index=index, eval_create_index=index, job_modify_index=index, version=job.version
        )
        if self.as_json:
            self.session.console.json(answer)
        return self._follow_version(answer)

    def _follow_version(self, answer: JobRegisterResponse) -> int:
        follower = ChangeFollower(
            self.session, self.stub.namespace, verbose=self.verbose, is_brief=self.is_brief
        )
        result = follow_version(follower, self.stub.id, answer, skips_completion=True, skips_routes=True)
        return exit_code(result.outcome)

    def _current(self) -> Job:
        return self.session.call(
            JOB_GET, id=self.stub.id, namespace=self.stub.namespace, allow_stale=False
        ).job

    def _show_plan(self, plan: RollbackPlan, data: DataRevertPlan | None) -> None:
        console, current, target = self.session.console, self._current(), plan.job
        origin, goal = _version(current, current.submit_time_ns), _version(target, plan.submit_time_ns)
        if target.version == current.version:
            console.progress(
                [clean(f'==> Job "{target.id}" keeps {origin}, whose code is rolled back already')]
            )
        else:
            verb = "would go" if self.dry_run else "goes"
            console.progress([clean(f'==> Job "{target.id}" {verb} from {origin} back to {goal}')])
            console.progress(diff_lines(hidden_in_diff(plan.diff, current, target), brief=True))
        warnings = list(rollback_warnings(plan, with_data=self.with_data))
        if data is not None:
            taken_ns = data.snapshot.time_ns
            since = f"{iso(taken_ns)} ({age(taken_ns, time.time_ns())})"
            lines = [
                f"==> The data in {', '.join(data.restored)} returns to snapshot {data.snapshot.id}",
                f"    All writes since {since} are given up; they stay as a superseded copy",
            ]
            console.progress(list(map(clean, lines)))
            warnings += (*data_warnings(data), *data.warnings)
        for warning in warnings:
            console.warn(clean(warning))


def reverted(answer: JobRegisterResponse, prior: int) -> str:
    if answer.version == prior:
        return f"would run the same as version {prior}, so nothing was changed"
    return f"is restored as version {answer.version}"


def _version(job: Job, submit_time_ns: int) -> str:
    commit = f", commit {job.commit[:12]}" if job.commit else ""
    return f"version {job.version} ({iso(submit_time_ns)}{commit})"
