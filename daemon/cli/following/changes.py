"""Follows a change of a job to the servers' verdict, and prints it. It judges nothing itself."""

import time
from collections.abc import Collection, Mapping
from typing import Any

from msgspec.structs import replace

from daemon.api.outcomes import JOB_OUTCOME, JobOutcomeResponse, Verdict
from daemon.cli.following.follow import EVAL_LIMIT_S, FOLLOW_S, Follower
lazy from daemon.cli.following.reports import BriefReport, DetailedReport


class ChangeFollower(Follower):
    """For every command that waits until a change has worked."""

    def change(
        self,
        job_id: str,
        *,
        eval_id: str = "",
        limit_s: float = FOLLOW_S,
        eval_limit_s: float = EVAL_LIMIT_S,
        passes: Collection[Verdict] = (),
        goal: str = "healthy",
        **query: Any,
    ) -> JobOutcomeResponse:
        """Print the progress of a change, and then the servers' verdict.

        `query`: fields of `JobOutcomeQuery`. `passes`: the open verdicts at which it goes on waiting. `goal`: what the
        job is not, if the time runs out.
        """
        placement = self.evaluation(eval_id, min(limit_s, eval_limit_s)) if eval_id else None
        if placement is not None and placement.verdict is Verdict.TIMED_OUT:
            return JobOutcomeResponse(outcome=placement)
        answer = self._until_verdict(job_id, query, limit_s, passes=passes, goal=goal)
        if placement is not None and not (placement.is_good or answer.outcome.is_good):
            self._print(self._held)
        self.end(answer.outcome)
        return answer

    def revert(
        self, job_id: str, version: int, failed: JobOutcomeResponse, limit_s: float
    ) -> JobOutcomeResponse:
        """Follow the revert of a version, if there is one. A user who is not told of it would roll back."""
        if failed.revert is None:
            return failed
        self.session.console.progress([f"==> Rolling back to version {failed.revert.returns_to}"])
        self._is_brief = not self._verbose
        query = {"version": failed.revert.version, "skips_routes": True}
        answer = self._until_verdict(job_id, query, limit_s)
        revert = self.end(answer.outcome)
        # a rollout of several changes is undone in steps
        revert = self.revert(job_id, failed.revert.version, answer, limit_s).revert or revert
        return replace(self.fetch(JOB_OUTCOME, id=job_id, version=version), revert=revert)

    def _until_verdict(
        self,
        job_id: str,
        query: Mapping[str, Any],
        limit_s: float,
        *,
        passes: Collection[Verdict] = (),
        goal: str = "healthy",
    ) -> JobOutcomeResponse:
        report = BriefReport(self, job_id) if self._is_brief else DetailedReport(self, job_id, self._verbose)
        until_s, self._index = time.monotonic() + limit_s, 0
        while True:
            answer = self._next(JOB_OUTCOME, id=job_id, **query)
            is_open = answer.outcome.verdict in (Verdict.UNDER_WAY, *passes)
            report.step(answer.outcome, is_last=not is_open)
            if not is_open:
                return answer
            if time.monotonic() > until_s:
                report.close()
                return replace(answer, outcome=self._late(job_id, goal, limit_s, self.reasons(job_id)))
            self.report_budget_waits([(self._namespace, job_id)])
