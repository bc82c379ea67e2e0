"""Describes changes of allocations and of one evaluation, as lines for a person. Pure.

Theory: `AllocWatch` remembers what it has reported about each allocation, and reports what is new. `EvalWatch` does the
same for an evaluation, and detects its end. Both get complete answers each time, so a missed answer costs at most a
line.
"""

from collections.abc import Iterable
from typing import NamedTuple

from daemon.api.allocs import EvalResponse
from daemon.cli.terminal.text import clean, many, short
from daemon.cli.views.metrics import failures
from daemon.model.alloc import Allocation
from daemon.model.enums import Trigger
from daemon.model.monitoring.last_words import quoted, source_lines
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.tasks import START_FAILURES, WAITS, EventType

#: lines for one step; a job with a million allocations is not listed one by one.
LINES_MAX = 30


class Line(NamedTuple):
    """`info` lines begin with an arrow, details are indented, `bare` lines have no time."""

    text: str
    info: bool = False
    bare: bool = False


class AllocWatch:
    """Reports changes of allocations."""

    def __init__(self, *, verbose: bool = False) -> None:
        self._verbose = verbose
        self._said: dict[str, str] = {}
        #: (allocation, task) -> number of restarts that have been reported.
        self._restarts: dict[tuple[str, str], int] = {}
        #: (allocation, task) -> what the task waits for.
        self._waits: dict[tuple[str, str], str] = {}
        #: (group, task) whose last lines have been shown. Its copies and restarts mostly say the same.
        self._quoted: set[tuple[str, str]] = set()

    def adopt(self, allocs: Iterable[Allocation]) -> None:
        """Take allocations that are new to this watch as known: they are reported only when they change."""
        for alloc in allocs:
            if alloc.id not in self._said:
                self._said[alloc.id] = str(alloc.client_status)
                self._restarts.update(
                    {(alloc.id, name): each.restarts for name, each in alloc.task_states.items()}
                )

    def step(self, allocs: Iterable[Allocation]) -> list[Line]:
        """Lines for all changes, oldest allocation first."""
        lines: list[Line] = []
        hidden = 0
        for alloc in sorted(allocs, key=lambda each: (each.create_index, each.name)):
            before = self._said.get(alloc.id)
            now = str(alloc.client_status)
            news = [self._text(alloc, before, now)] if before != now else []
            news += [*self._restarted(alloc), *self._waiting(alloc)]
            self._said[alloc.id] = now
            if news and len(lines) >= LINES_MAX:
                hidden += 1
            else:
                lines += map(Line, news)
        if hidden:
            lines.append(Line(f"... and {many(hidden, 'more allocation')} changed"))
        return lines

    def _restarted(self, alloc: Allocation) -> list[str]:
        """Tasks that have ended or failed to start since the last step: why, when they restart, and what they wrote."""
        news = []
        for name, state in sorted(alloc.task_states.items()):
            # an allocation that was updated in place has restarts from before this watch
            before = self._restarts.get((alloc.id, name), 0 if state.waits_for_restart else state.restarts)
            self._restarts[alloc.id, name] = state.restarts
            # the verdict reports a task that has failed for good
            if state.restarts <= before or state.failed:
                continue
            cause = state.cause
            restart = next(
                (each for each in reversed(state.events) if each.type == EventType.RESTARTING), None
            )
            how = ". ".join(
                dict.fromkeys(clean(each.lines[0]) for each in (cause, restart) if each is not None)
            )
            verb = (
                "could not start" if cause is not None and cause.type in START_FAILURES else "has terminated"
            )
            news.append(
                f'Task "{clean(name)}" of allocation "{short(alloc.id, self._verbose)}" {verb}: {how}'
            )
            details = [*(source_lines(cause) if cause is not None else ()), *quoted(state)]
            if details and (alloc.task_group, name) not in self._quoted:
                self._quoted.add((alloc.task_group, name))
                news += map(clean, details)
        return news

    def _waiting(self, alloc: Allocation) -> list[str]:
        """Tasks that have begun to wait for artifacts or data of their templates, or for something else than before."""
        news = []
        for name, state in sorted(alloc.task_states.items()):
            last = state.events[-1] if state.events else None
            waits = last is not None and last.type in WAITS and not state.started_at_ns
            said = last.display_message if last is not None and waits else ""
            if said and said != self._waits.get((alloc.id, name)):
                where = f'Task "{clean(name)}" of allocation "{short(alloc.id, self._verbose)}"'
                news.append(f"{where} waits. {clean(said)}")
            self._waits[alloc.id, name] = said
        return news

    def _text(self, alloc: Allocation, before: str | None, now: str) -> str:
        id_ = short(alloc.id, self._verbose)
        if before is not None:
            about = f" ({clean(alloc.client_description)})" if alloc.client_description else ""
            return f'Allocation "{id_}" status changed: "{before}" -> "{now}"{about}'
        where = f'node "{short(alloc.node_id, self._verbose)}", group "{clean(alloc.task_group)}"'
        verb = "modified" if alloc.modify_index > alloc.create_index and now != "pending" else "created"
        return f'Allocation "{id_}" {verb}: {where}' + (
            f", on {clean(alloc.node_name)}" if alloc.node_name else ""
        )


class EvalWatch:
    """Reports what happens to one evaluation until it is over."""

    def __init__(self, eval_id: str, allocs: AllocWatch | None = None, *, verbose: bool = False) -> None:
        """`allocs`: the watch that continues after the evaluation, so that no change is lost in between."""
        self.eval_id = eval_id
        self._verbose = verbose
        self._status = ""
        self._allocs = allocs or AllocWatch(verbose=verbose)
        self.ended: Evaluation | None = None

    def step(self, answer: EvalResponse, allocs: Iterable[Allocation]) -> list[Line]:
        """Lines for all changes. Sets `ended` at the end of the evaluation."""
        each = answer.evaluation
        lines: list[Line] = []
        if not self._status:
            lines.append(Line(f"Evaluation triggered by {self._cause(each)}"))
            if each.triggered_by == Trigger.DEPLOYMENT_WATCHER and each.deployment_id:
                lines.append(
                    Line(f'Evaluation within deployment: "{short(each.deployment_id, self._verbose)}"')
                )
        lines += self._allocs.step(allocs)
        if self._status and self._status != each.status:
            lines.append(Line(f'Evaluation status changed: "{self._status}" -> "{each.status}"'))
        self._status = str(each.status)
        if each.terminal or each.status == "blocked":
            self.ended = each
            lines += self._end(answer)
        return lines

    def _cause(self, each: Evaluation) -> str:
        if each.triggered_by == Trigger.NODE_UPDATE and each.node_id:
            return f'node "{short(each.node_id, self._verbose)}"'
        return f'job "{clean(each.job_id)}"'

    def _end(self, answer: EvalResponse) -> list[Line]:
        each = answer.evaluation
        about = (
            f": {clean(each.status_description)}"
            if each.status_description and each.status != "complete"
            else ""
        )
        head = f'Evaluation "{short(each.id, self._verbose)}" finished with status "{each.status}"'
        if not each.failed_tg_allocs:
            return [Line(head + about, info=True)]
        lines = [Line(f"{head} but failed to place all allocations{about}:", info=True)]
        lines += [
            Line(f"    {text}", bare=True) for text in failures(each.failed_tg_allocs, answer.explanations)
        ]
        waiting = each.blocked_eval or (each.id if each.status == "blocked" else "")
        if waiting:
            id_ = short(waiting, self._verbose)
            lines.append(Line(f'Evaluation "{id_}" waiting for additional capacity to place the remainder'))
        return lines
