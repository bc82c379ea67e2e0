"""Rules for a group's `inputs` and a task's `workspace`. Pure."""

from daemon.jobspec.rules.problem import Report, step
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.runs.batch import INPUT_BYTES_MAX, INPUTS_BYTES_MAX, INPUTS_MAX, Workspace, is_output_path

OUTPUT_RULE = (
    "the output must be a folder inside the uploaded one, not hidden, and without , : $ or \\ in its name"
)


def check_batch(job: Job, report: Report) -> None:
    for group in job.task_groups:
        if group.inputs:
            _check_inputs(job, group, report.below(step("group", group.name)))
        workspaces = [(task, task.workspace) for task in group.tasks if task.workspace is not None]
        for task, workspace in workspaces:
            inner = report.below(step("group", group.name)).below(step("task", task.name)).below("workspace")
            inner.need(
                job.type is JobType.BATCH, "", "only a batch job can have a workspace", 'type = "batch"'
            )
            inner.need(job.multiregion is None, "", "a multiregion job cannot have a workspace")
            inner.need(len(workspaces) == 1, "", "only one task of a group can have a workspace")
            inner.need(task.lifecycle is None, "", "a task with a lifecycle block cannot have a workspace")
            _check_workspace(workspace, task.driver, inner)


def _check_inputs(job: Job, group: TaskGroup, report: Report) -> None:
    report.need(job.type is JobType.BATCH, "inputs", "only a group of a batch job can have inputs")
    count = len(group.inputs)
    message = f"a group with {count} inputs has as many allocations"
    report.need(
        group.count == count and group.scaling is None, "count", message, "leave out count and scaling"
    )
    if problem := inputs_problem(group.inputs):
        report.error("inputs", problem)


def inputs_problem(inputs: tuple[str, ...]) -> str:
    """Why a group cannot have these inputs, or ""."""
    advice = "split the work, or let one input stand for several"
    if len(inputs) > INPUTS_MAX:
        return f"there are {len(inputs):,} inputs, and at most {INPUTS_MAX:,} are allowed; {advice}"
    sizes = [len(text.encode()) for text in inputs]
    if sum(sizes) > INPUTS_BYTES_MAX:
        return f"the list of inputs may have at most {INPUTS_BYTES_MAX >> 20} MiB; {advice}"
    for text, size in zip(inputs, sizes, strict=True):
        if size > INPUT_BYTES_MAX or "\0" in text:
            return f"an input may have at most {INPUT_BYTES_MAX} bytes, and no null byte: {text[:60]!r}"
    return ""


def _check_workspace(workspace: Workspace, driver: str, report: Report) -> None:
    report.need(driver != "raw_exec", "", "raw_exec cannot mount a workspace", 'driver = "exec"')
    is_relative = workspace.source.partition("/")[0] in (".", "..")
    report.need(is_relative, "source", "the source must be relative to the job file", 'source = "./work"')
    is_valid = not workspace.output or is_output_path(workspace.output)
    report.need(is_valid, "output", OUTPUT_RULE, 'output = "results"')
    message = "only the driver exec can build a Python environment; a container has that of its image"
    report.need(not workspace.virtualenv or driver == "exec", "virtualenv", message)
