"""`encamp job convert`: prints the job file that a Compose file becomes."""

from typing import Any

from daemon.cli import job_file
from daemon.cli.framework import command, current_console
from daemon.cli.terminal.text import clean


@command("convert", example="encamp job convert compose.yaml > shop.nomad.hcl")
@job_file.compose_options
def convert(file: str, **given: Any) -> None:
    """Print a Compose file as the job file that `job run` would submit. It needs no agent.

    `job run` creates the volumes, variables and private values of a Compose file, but not those of a job file. A
    comment lists them.
    """
    console = current_console()
    result = job_file.checked(console, file, job_file.parse_compose(*job_file.read_file(file), **given))
    plan = result.plan
    assert result.job is not None and plan is not None
    head, _, rest = result.source.source.partition("\n")
    needs = [
        f"echo 'name = \"{name}\"' | encamp volume create -"
        for name, is_own in plan.volumes.items()
        if is_own
    ]
    needs += [
        f"encamp var put {path} {' '.join(f'{key}=...' for key in items)}"
        for path, items in plan.variables.items()
    ]
    needs += [
        f"encamp env set -new {result.job.id}/{task.group} {' '.join(f'{name}=...' for name in task.values)}"
        for task in plan.encrypted
    ]
    lines = [
        head,
        *(["# Unless they exist, create these first:"] if needs else []),
        *(clean(f"#   {each}") for each in needs),
    ]
    console.write_bytes("\n".join((*lines, rest)).encode())
