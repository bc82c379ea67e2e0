"""`job plan`: the diff, what would be placed, and the command that submits exactly this plan. Pure."""

from collections.abc import Mapping

from daemon.api.jobs import JobPlanResponse
from daemon.cli.terminal.text import Report, Spans, Styled, clean, iso, title
from daemon.cli.views.metrics import failures
from daemon.cli.views.outlook import outlook
from daemon.jobspec.difftypes import JobDiff
from daemon.model.scheduling.annotation import GroupAnnotation
lazy from daemon.jobspec.render import marked_lines

#: the end of a plan. The editor of the terminal UI shows a key instead.
ADVICE = "To submit the job only if nobody changes it in between, run:"
RUN_COMMAND = "encamp job run -check-index"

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
    answer: JobPlanResponse,
    file: str,
    *,
    verbose: bool = False,
    with_diff: bool = True,
    is_refused: bool = False,
) -> Report:
    """The whole output of `job plan`. `is_refused`: the command has said why `job run` would fail."""
    index = answer.job_modify_index
    ending = [f"Job Modify Index: {index}", ADVICE, "", f"{RUN_COMMAND} {index} {file}"]
    lines = dry_run(answer, verbose=verbose, with_diff=with_diff, is_refused=is_refused)
    if is_refused:
        return [*lines, ending[0], Styled("`job run` would fail, for the reason at the top.", "yellow")]
    return [*lines, *ending]


def dry_run(
    answer: JobPlanResponse, *, verbose: bool = False, with_diff: bool = True, is_refused: bool = False
) -> Report:
    """The diff, and what the scheduler would do."""
    lines: Report = []
    if with_diff and answer.diff is not None:
        lines += [*diff_lines(answer.diff, verbose=verbose, brief=not verbose), ""]
    lines += [title("Scheduler dry-run:")]
    for name in sorted(answer.annotations):
        words = group_words(answer.annotations[name])
        if words:
            lines.append(f'- Task Group "{clean(name)}": {words}')
    # the remedy for a refusal may change the node
    if answer.node_name and not is_refused:
        lines.append(f"- The job runs on node {clean(answer.node_name)}.")
    if answer.failed_tg_allocs:
        lines.append(Styled("- WARNING: Failed to place all allocations.", "yellow"))
        lines += [f"  {line}" for line in failures(answer.failed_tg_allocs, answer.explanations)]
    elif not is_refused:
        lines.append(Styled("- All tasks successfully allocated.", "green"))
    if answer.next_periodic_launch_ns:
        lines.append(f"- If submitted now, its first launch is at {iso(answer.next_periodic_launch_ns)}.")
    return [*lines, "", *outlook(answer.outlook)]


_MARK_STYLE = {"+": "green", "-": "red", "+/-": "yellow"}


def diff_lines(diff: JobDiff, *, verbose: bool = False, brief: bool = False) -> Report:
    """The tree of changes."""
    return [
        Spans(indent, Styled(mark, _MARK_STYLE.get(mark, "")), rest)
        for indent, mark, rest in marked_lines(diff, verbose=verbose, brief=brief)
    ]
