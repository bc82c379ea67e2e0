"""Evaluations as tables: the list, and one evaluation. Pure."""

from collections.abc import Sequence

from daemon.cli.terminal.text import Cell, Report, boolean, iso, job_name, pairs, short, status, table
from daemon.model.scheduling.evaluation import Evaluation


def eval_list(evals: Sequence[Evaluation], *, verbose: bool = False, all_namespaces: bool = False) -> Report:
    """The table of evaluations, newest first.

    Namespace and node appear only with `verbose`, because the line would be too long.
    """
    if not evals:
        return ["No evaluations found"]
    header = ["ID", "Priority", "Triggered By", "Job ID", "Status", "Placement Failures"]
    rows: list[list[Cell]] = [
        [
            short(each.id, verbose),
            str(each.priority),
            str(each.triggered_by),
            job_name(each.job_id, each.namespace, is_qualified=all_namespaces),
            status(each.status),
            failures_word(each),
        ]
        for each in evals
    ]
    if verbose:
        header[4:4] = ["Namespace", "Node ID"]
        for row, each in zip(rows, evals, strict=True):
            row[4:4] = [each.namespace, each.node_id]
    return table(header, rows)


def failures_word(each: Evaluation) -> str:
    """Whether something could not be placed; a blocked evaluation still waits for room."""
    if each.status == "blocked":
        return "N/A - In Progress"
    return boolean(each.failed_tg_allocs)


def eval_pairs(each: Evaluation, *, verbose: bool = False) -> Report:
    """The facts of one evaluation."""
    items: list[tuple[str, Cell]] = [
        ("ID", each.id),
        ("Create Time", iso(each.create_time_ns)),
        ("Modify Time", iso(each.modify_time_ns)),
        ("Status", status(each.status)),
        ("Status Description", each.status_description or str(each.status)),
        ("Type", each.type),
        ("Triggered By", str(each.triggered_by)),
        ("Job ID", each.job_id),
        ("Namespace", each.namespace),
        ("Priority", str(each.priority)),
        ("Placement Failures", failures_word(each)),
    ]
    optional = [
        ("Node ID", each.node_id),
        ("Wait Until", iso(each.wait_until_ns)),
        ("Previous Eval", each.previous_eval),
        ("Next Eval", each.next_eval),
        ("Blocked Eval", each.blocked_eval),
    ]
    items += [
        (key, value if key == "Wait Until" else short(value, verbose)) for key, value in optional if value
    ]
    if each.quota_limit_reached:
        items.append(("Quota Limit Reached", each.quota_limit_reached))
    return pairs(items)


def related_table(evals: Sequence[Evaluation], *, verbose: bool = False) -> Report:
    """Evaluations of the same chain."""
    rows: list[list[Cell]] = [
        [
            short(each.id, verbose),
            str(each.priority),
            str(each.triggered_by),
            status(each.status),
            each.status_description,
        ]
        for each in evals
    ]
    return table(("ID", "Priority", "Triggered By", "Status", "Description"), rows) if rows else []
