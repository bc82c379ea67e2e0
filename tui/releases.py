"""Actions on a job's releases and data. Each is a command, whose page shows the progress and the result."""

from collections.abc import Sequence

from daemon.api.deployments import JOB_PLAN_DATA_REVERT, JOB_ROLLBACK_PLAN
from daemon.api.volumes import VOLUME_PLAN_PURGE
from daemon.cli.terminal.text import Report, iso
from tui import run_page
from tui.commands import Caution
from tui.dialogs import Confirm
from tui.host import Host
from tui.output import Pane
from tui.page import Page
from tui.pages import text_page
from tui.targets import Target, named


async def history(app: Host, target: Target) -> None:
    app.push_screen(
        text_page(f"versions of {named(target)}", target, "job", "history", "-p", "--", target["job"])
    )


async def outdated(app: Host, target: Target) -> None:
    """It asks registries, so it runs only once."""
    pane = Pane("Images", command=("job", "outdated", "--", target["job"]), again="never", is_prose=True)
    app.push_screen(Page(f"images of {named(target)}", [pane], target))


async def _run_if_confirmed(
    app: Host, target: Target, question: str, command: Sequence[str], details: Report | None = None
) -> None:
    if await app.push_screen_wait(Confirm(question, details)):
        run_page.show(app, (*command, "--", target["job"]), target["namespace"])


async def roll_back(app: Host, target: Target, *, with_data: bool = False) -> None:
    """The versions and the snapshot are named, so the command refuses to do anything but what was shown."""
    job_id, namespace = target["job"], target["namespace"]
    plan = await app.runner.ask(JOB_ROLLBACK_PLAN, namespace, id=job_id, with_data=with_data)
    command = ["rollback", f"-prior-version={plan.current_version}", f"-version={plan.job.version}"]
    question = f"Roll back job {named(target)} to version {plan.job.version}?"
    if with_data:
        data = await app.runner.ask(
            JOB_PLAN_DATA_REVERT, namespace, job_id=job_id, job_version=plan.job.version, preserve_counts=True
        )
        command += ["-with-data", f"-snapshot={data.snapshot.id}"]
        question += f" All writes since {iso(data.snapshot.time_ns, app.zone)} are given up."
    details = await app.runner.report((*command, "-dry-run", "--", job_id), namespace)
    await _run_if_confirmed(app, target, question, (*command, "-yes"), _warnings_first(details))


def _warnings_first(report: Report) -> Report:
    """Below long differences, nobody would see them."""
    return sorted(report, key=lambda block: not isinstance(block, Caution))


async def roll_back_with_data(app: Host, target: Target) -> None:
    await roll_back(app, target, with_data=True)


async def back_up(app: Host, target: Target) -> None:
    question = (
        f"Back up the volumes of job {named(target)}?\n\nIf a backup block has stop_tasks, the tasks pause."
    )
    if await app.push_screen_wait(Confirm(question)):
        run_page.show(app, ("volume", "backup", f"-job={target['job']}"), target["namespace"])


async def rehearse(app: Host, target: Target) -> None:
    question = (
        f"Rehearse job {named(target)}: start an isolated copy from its newest backup, and delete it again?"
    )
    await _run_if_confirmed(app, target, question, ("job", "rehearse"))


async def delete_everything(app: Host, target: Target) -> None:
    """The plan is named, so the servers refuse to delete anything but what was shown."""
    plan = await app.runner.ask(VOLUME_PLAN_PURGE, target["namespace"], id=target["job"])
    command = ("job", "stop", "-purge", "-volumes", f"-plan={plan.id}")
    shown = await app.runner.report((*command, "-dry-run", "--", target["job"]), target["namespace"])
    question = f"Stop job {named(target)}, and delete it with its volumes? This cannot be undone."
    await _run_if_confirmed(app, target, question, (*command, "-yes"), shown)
