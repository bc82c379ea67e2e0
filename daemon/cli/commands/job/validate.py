"""`encamp job validate`: checks a job file without an agent."""

from typing import Any

from daemon.cli import job_file
from daemon.cli.framework import command, current_console, current_settings, option
lazy from daemon.cli.terminal.text import many
lazy from daemon.jobspec.diagnostics import to_json as findings


@command("validate", example="encamp job validate -var count=3 web.hcl")
@job_file.file_options
@option("-json-output", is_flag=True, help="Print the errors and warnings as JSON.")
def validate(file: str, json_output: bool, **given: Any) -> int:
    """Check a job file or a Compose file, and show all errors and warnings with line and column.

    It needs no agent. FILE may be `-` for stdin. Exits 0 when the file is valid, otherwise 1.
    """
    settings = current_settings()
    console = current_console()
    result = job_file.parse(file, **given)
    job_file.refuse_overrides(settings, result)
    good = result.job is not None and not any(each.is_error for each in result.diagnostics)
    if json_output:
        console.json({"Valid": good, "Diagnostics": findings(result.diagnostics)})
        return 0 if good else 1
    if result.diagnostics:
        job_file.show(console, result)
    if not good:
        count = sum(each.is_error for each in result.diagnostics)
        console.error(f"{file} is not valid: {many(count, 'error')}")
        return 1
    console.line("Job validation successful")
    return 0
