"""Holds back a successful verdict while the servers know of instances that are not available. Pure.

Theory: a judge counts the health that nodes have reported once. Checks may have begun to fail since then.
"""

import shlex
from collections.abc import Container, Iterable

from daemon.api.jobs import GroupWhy
from daemon.cli.following.judge import Outcome, Verdict, update_of
from daemon.cli.following.watch import Line
from daemon.cli.terminal.text import clean, many, span
from daemon.model.base import NS_PER_S
from daemon.model.job import Job


class Confirmation:
    """Gives the instances of a job their `healthy_deadline` to become available again."""

    def __init__(self, job: Job, excused: Container[str] = ()) -> None:
        self._excused = excused
        self._job = job
        #: group -> when it was first seen with an unavailable instance.
        self._since_s: dict[str, float] = {}

    def step(
        self, now_s: float, success: Verdict, groups: Iterable[GroupWhy]
    ) -> tuple[list[Line], Verdict | None]:
        """Lines for what has changed, and the verdict when there is one."""
        lines = []
        is_confirmed = True
        for found in groups:
            group = self._job.group(found.group) if found.unavailable else None
            if group is None or group.name in self._excused:
                continue
            is_confirmed = False
            problem = f'"{clean(group.name)}" has {many(found.unavailable, "unavailable instance")}'
            reasons = tuple(map(clean, found.lines))
            limit_s = update_of(self._job, group).healthy_deadline_ns / NS_PER_S
            if group.name not in self._since_s:
                self._since_s[group.name] = now_s
                lines.append(Line(f"Group {problem}; waiting for up to {span(limit_s)}"))
                lines += [Line(f"    {reason}", bare=True) for reason in reasons]
            elif now_s - self._since_s[group.name] > limit_s:
                headline = (
                    f'Job "{self._job.id}": group {problem} after its healthy_deadline of {span(limit_s)}'
                )
                advice = f"`encamp job status {shlex.quote(self._job.id)}` shows more."
                return lines, Verdict(Outcome.UNHEALTHY, headline, (*reasons, advice))
        return lines, success if is_confirmed else None
