"""`job plan`: the diff, what would be placed, and the command that submits exactly this plan. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping

from daemon.api.jobs import JobPlanResponse
from daemon.cli.text import clean, iso, paint, title
from daemon.cli.views.metrics import failures
from daemon.jobspec.difftypes import JobDiff
from daemon.model.annotation import GroupAnnotation

#: field of the annotation, its word, whether it changes running allocations.
_WORDS = (
    ("place", "create", True),
    ("stop", "destroy", True),
    ("migrate", "migrate", True),
    ("reschedule_now", "reschedule", True),
    ("canary", "canary", True),
    ("destructive_update", "create/destroy update", True),
    ("preemptions", "preemption", True),
    ("in_place_update", "in-place update", False),
    ("reschedule_later", "reschedule later", False),
    ("ignore", "ignore", False),
)


def changes(annotations: Mapping[str, GroupAnnotation]) -> bool:
    """Whether the plan would create, destroy or move allocations (exit code 1)."""
    return any(getattr(each, name) for each in annotations.values() for name, _, counts in _WORDS if counts)


def group_words(each: GroupAnnotation) -> str:
    """The planned changes of a group, such as `2 create, 1 in-place update`."""
    return ", ".join(f"{getattr(each, name)} {word}" for name, word, _ in _WORDS if getattr(each, name))


def plan(
    answer: JobPlanResponse, file: str, *, verbose: bool = False, color: bool = False, with_diff: bool = True
) -> list[str]:
    """The whole output of `job plan`."""
    lines: list[str] = []
    if with_diff and answer.diff is not None:
        lines += [*diff_lines(answer.diff, color=color, verbose=verbose, brief=not verbose), ""]
    lines += [title("Scheduler dry-run:", color=color)]
    for name in sorted(answer.annotations):
        words = group_words(answer.annotations[name])
        if words:
            lines.append(f'- Task Group "{clean(name)}": {words}')
    if answer.failed_tg_allocs:
        lines.append(paint("- WARNING: Failed to place all allocations.", "yellow", color))
        lines += [f"  {line}" for line in failures(answer.failed_tg_allocs, answer.explanations)]
    else:
        lines.append(paint("- All tasks successfully allocated.", "green", color))
    if answer.next_periodic_launch_ns:
        lines.append(f"- If submitted now, its first launch is at {iso(answer.next_periodic_launch_ns)}.")
    lines += ["", f"Job Modify Index: {answer.job_modify_index}"]
    lines += [
        "To submit the job only if nobody changes it in between, run:",
        "",
        f"encamp job run -check-index {answer.job_modify_index} {file}",
    ]
    return lines


_MARK = re.compile(r"^( *)(\+/-|\+|-)(?= )")
_MARK_STYLE = {"+": "green", "-": "red", "+/-": "yellow"}


def diff_lines(
    diff: JobDiff, *, color: bool = False, verbose: bool = False, brief: bool = False
) -> list[str]:
    """The tree of changes."""
    from daemon.jobspec.render import render_diff

    lines = render_diff(diff, verbose=verbose, brief=brief).splitlines()
    if not color:
        return lines
    return [
        _MARK.sub(lambda found: found[1] + paint(found[2], _MARK_STYLE[found[2]], True), line)
        for line in lines
    ]
