"""Runs again what has failed in a job. Inputs that have met a limit are offered a higher one."""

from daemon.api.batch import BATCH_STATUS
from daemon.cli.terminal.text import clean
from tui.dialogs import Ask, Confirm
from tui.host import Host
from tui.services import job_of
from tui.targets import Target, named


async def _higher_limits(app: Host, target: Target) -> list[str] | None:
    """The options of `batch retry`; None if the user cancels."""
    status = await app.runner.ask(BATCH_STATUS, target["namespace"], id=target["job"], failures=True)
    questions = {}
    if any(failure.is_out_of_memory for failure in status.failures):
        questions["-memory"] = "Inputs have run out of memory", "The new limit, such as 2G. Empty keeps it"
    if any(failure.is_timed_out for failure in status.failures):
        questions["-timeout"] = "Inputs have run out of time", "The new limit, such as 30m. Empty keeps it"
    options = []
    for option, (title, hint) in questions.items():
        typed = await app.push_screen_wait(Ask(title, hint, ""))
        if typed is None:
            return None
        if typed:
            options.append(f"{option}={typed}")
    return options


async def retry(app: Host, target: Target) -> None:
    job = await job_of(app, target)
    limits = await _higher_limits(app, target) if job.has_inputs or job.has_workspace else []
    if limits is None:
        return
    higher = f", with {clean(' '.join(limits))}" if limits else ""
    if not await app.push_screen_wait(Confirm(f"Retry what has failed in job {named(target)}{higher}?")):
        return
    command = ("batch", "retry", "-detach", *limits) if limits else ("job", "retry")
    with app.runs.action("a retry"):
        await app.runner.read((*command, "--", job.id), job.namespace)
    app.toast(f"what has failed in {named(target)} runs again")
