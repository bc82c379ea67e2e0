"""Jobs as tables: the list, and one job with its groups and allocations. Pure."""

from collections.abc import Iterable, Mapping, Sequence

from daemon.cli.terminal.text import Cell, Report, age, boolean, iso, job_name, pairs, short, status, table
from daemon.model.enums import ClientStatus, JobHealth
from daemon.model.summary import GroupSummary
lazy from daemon.api.job_list import JobStub
lazy from daemon.api.jobs import JobResponse
lazy from daemon.model.alloc import Allocation
lazy from daemon.model.scheduling.evaluation import Evaluation


def status_word(word: str, stop: bool, health: str) -> Cell:
    """The status for people. A job is not called running before anything of it runs, and is green only if well."""
    if stop and word == "dead":
        return f"{word} (stopped)"
    if word != "running":
        return status(word)
    if health in (JobHealth.PENDING, JobHealth.BLOCKED, JobHealth.FAILED):
        return status("pending")
    return status(word) if health == JobHealth.HEALTHY else str(word)


def job_list(stubs: Sequence[JobStub], *, all_namespaces: bool) -> Report:
    """The table of jobs. A launch is listed only if its parent is not."""
    listed = {(stub.namespace, stub.id) for stub in stubs}
    shown = [stub for stub in stubs if (stub.namespace, stub.parent_id) not in listed]
    if not shown:
        return ["No running jobs"]
    header = ["ID", "Type", "Priority", "Status", "Submit Date"]
    rows: list[list[Cell]] = [
        [
            job_name(stub.id, stub.namespace, is_qualified=all_namespaces),
            stub.type,
            str(stub.priority),
            status_word(stub.status, stub.stop, stub.health),
            iso(stub.submit_time_ns),
        ]
        for stub in shown
    ]
    if any(stub.health for stub in shown):
        # last, because scripts count columns
        header.append("Health")
        for row, stub in zip(rows, shown, strict=True):
            row.append(status(stub.health))
    if all_namespaces:
        header.insert(1, "Namespace")
        for row, stub in zip(rows, shown, strict=True):
            row.insert(1, stub.namespace)
    return table(header, rows)


def job_pairs(answer: JobResponse) -> Report:
    job = answer.job
    items: list[tuple[str, Cell]] = [
        ("ID", job.id),
        ("Name", job.name or job.id),
        ("Submit Date", iso(job.submit_time_ns)),
        ("Type", job.type),
        ("Priority", str(job.priority)),
        ("Datacenters", ",".join(job.datacenters)),
        ("Namespace", job.namespace),
        ("Node Pool", job.node_pool),
        ("Version", str(job.version)),
        ("Status", status_word(job.status, job.stop, answer.health)),
    ]
    if answer.health:
        items.append(("Health", status(answer.health)))
    if answer.health_description:
        items.append(("Health Description", answer.health_description))
    if answer.in_maintenance:
        allowed = ", ".join(answer.maintenance_allow)
        items.append(("Maintenance", f"on, except for {allowed}" if allowed else "on"))
    if job.status_description:
        items.append(("Status Description", job.status_description))
    if job.periodic is not None:
        items.append(("Periodic", "; ".join(job.periodic.specs)))
    if job.parameterized_job is not None:
        items.append(("Parameterized", "true"))
    if job.ui is not None:
        if job.ui.description:
            items.append(("Description", " ".join(job.ui.description.split())))
        items += [("Link", f"{link.label}: {link.url}" if link.label else link.url) for link in job.ui.links]
    return pairs(items)


def summary(groups: Mapping[str, GroupSummary]) -> Report:
    """The number of allocations in each state, per group."""
    header = ("Task Group", "Queued", "Starting", "Running", "Failed", "Complete", "Lost", "Unknown")
    rows = [
        [name, *(str(n) for n in (g.queued, g.starting, g.running, g.failed, g.complete, g.lost, g.unknown))]
        for name, g in sorted(groups.items())
    ]
    return table(header, rows) if rows else []


def alloc_table(
    allocs: Iterable[Allocation],
    now_ns: int,
    *,
    verbose: bool = False,
    by_node: bool = False,
    by_name: bool = False,
) -> Report:
    """Allocations of a job (or of a node, with `by_node`), in the given order. `by_name`: nodes are named."""
    by_name = by_name and not verbose
    header = [
        "ID",
        "Job" if by_node else "Node" if by_name else "Node ID",
        "Task Group",
        "Version",
        "Desired",
        "Status",
        "Created",
        "Modified",
    ]
    if verbose:
        header[1:1] = ["Eval ID", "Node Name"]
    rows: list[list[Cell]] = []
    for alloc in allocs:
        job = job_name(alloc.job_id, alloc.namespace, is_qualified=alloc.namespace != "default")
        row: list[Cell] = [
            short(alloc.id, verbose),
            job if by_node else (by_name and alloc.node_name) or short(alloc.node_id, verbose),
            alloc.task_group,
            str(alloc.job_version),
            str(alloc.desired_status),
            _status(alloc),
            age(alloc.create_time_ns, now_ns),
            age(alloc.modify_time_ns, now_ns),
        ]
        if verbose:
            row[1:1] = [alloc.eval_id, alloc.node_name]
        rows.append(row)
    return table(header, rows) if rows else []


def _status(alloc: Allocation) -> Cell:
    """The status of an allocation; "restarting" while a task waits for its next start."""
    between = alloc.client_status == ClientStatus.RUNNING and not alloc.all_run
    return status("restarting" if between else alloc.client_status)


def eval_table(evals: Iterable[Evaluation], *, verbose: bool = False) -> Report:
    """Evaluations of one job."""
    rows: list[list[Cell]] = [
        [
            short(each.id, verbose),
            str(each.priority),
            str(each.triggered_by),
            status(each.status),
            boolean(each.failed_tg_allocs),
        ]
        for each in evals
    ]
    header = ("ID", "Priority", "Triggered By", "Status", "Placement Failures")
    return table(header, rows) if rows else []


def placement_failure(evals: Iterable[Evaluation]) -> Evaluation | None:
    """The newest blocked evaluation, if it could not place something; else None.

    `evals` are sorted, newest first.
    """
    listed = list(evals)
    blocked = [each for each in listed if each.status == "blocked"]
    return blocked[0] if blocked and blocked[0].failed_tg_allocs else None
