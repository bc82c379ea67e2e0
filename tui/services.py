"""Actions on one service of a job: a shell, a one-off run, a scheduled run, and its requests."""

import shlex
from collections.abc import Sequence

from daemon.api.allocs import ALLOC_LIST
from daemon.api.ingress import ROUTE_LIST
from daemon.api.jobs import JOB_GET
from daemon.cli.terminal.text import clean
from daemon.model.enums import ClientStatus
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import Job
from tui import run_page
from tui.dialogs import Ask, Confirm, Menu
from tui.host import Host
from tui.output import Pane
from tui.page import Page
from tui.targets import Target, named, qualified


async def job_of(app: Host, target: Target) -> Job:
    return (await app.runner.ask(JOB_GET, target["namespace"], id=target["job"])).job


async def one_of(app: Host, question: str, names: Sequence[str], selected: str = "") -> str:
    """The selected name or the only one; otherwise the user's choice, or "" for none."""
    if selected in names or len(names) == 1:
        return selected if selected in names else names[0]
    return await app.push_screen_wait(Menu(question, [(name, clean(name)) for name in names])) or ""


async def choose_service(app: Host, target: Target, job: Job, names: Sequence[str]) -> str:
    """One of these groups. The row of a registered service stands for the group that registers it."""
    group_of = {service.name: group.name for group in job.task_groups for service in group.all_services}
    networks = ((group.name, network) for group in job.task_groups for network in group.networks)
    group_of |= {alias: name for name, network in networks for alias in network.aliases}
    selected = target.get("group") or group_of.get(target.get("service", ""), "")
    return await one_of(app, f"Which service of {named(target)}?", names, selected)


async def shell(app: Host, target: Target) -> None:
    """In the newest running instance."""
    allocs = await app.runner.rows(ALLOC_LIST, target["namespace"], job=target["job"])
    running = [alloc for alloc in allocs if alloc.client_status == ClientStatus.RUNNING]
    names = sorted({alloc.task_group for alloc in running})
    if not names or target.get("group", names[0]) not in names:
        what = clean(target.get("group", "")) or named(target)
        raise NotFound(f"no instance of {what} runs; a one-off run starts a new one")
    if group := await choose_service(app, target, await job_of(app, target), names):
        alloc = next(alloc for alloc in running if alloc.task_group == group)
        app.open_shell({"alloc": alloc.id, "name": alloc.name, "namespace": target["namespace"]})


async def once(app: Host, target: Target) -> None:
    """`encamp once` gets the terminal, because the command may ask questions."""
    job = await job_of(app, target)
    group = job.group(await choose_service(app, target, job, [group.name for group in job.task_groups]))
    if group is None:
        return
    task = await one_of(
        app, "Which task?", [task.name for task in group.tasks if task.lifecycle is None] or [""]
    )
    service = f"{job.id}/{group.name}"
    what = f"a new instance of {qualified(service, job.namespace)}"
    typed = await app.push_screen_wait(Ask(f"Run in {what}", "The command", "sh")) if task else None
    if not typed:
        return
    try:
        words = shlex.split(typed)
    except ValueError as error:
        raise InvalidInput(f"nothing was run: {error}") from None
    if await app.push_screen_wait(Confirm(f"Run `{clean(typed)}` once in {what}?")):
        argv = app.runner.command(("once", "-task", task, "--", service, *words), job.namespace)
        try:
            app.run_in_terminal(argv, app.runner.environment(), f"In {what}: {clean(typed)}\n", waits=True)
        except OSError as error:
            raise InvalidInput(f"nothing was run: {error}") from None


async def launch(app: Host, target: Target) -> None:
    """The command's page shows how the run ends."""
    job = await job_of(app, target)
    if not job.schedules:
        raise InvalidInput(f"no service of {named(target)} has a schedule")
    group = await choose_service(app, target, job, list(job.schedules))
    service = f"{job.id}/{group}"
    if group and await app.push_screen_wait(Confirm(f"Launch {qualified(service, job.namespace)} now?")):
        run_page.show(app, ("job", "periodic", "force", "-wait", "--", service), job.namespace)


async def requests(app: Host, target: Target) -> None:
    """Follow `encamp route logs`."""
    routes = await app.runner.rows(ROUTE_LIST, target["namespace"], job=target["job"])
    urls = list(dict.fromkeys(route.url for route in routes))
    if not urls:
        raise NotFound(f"job {named(target)} has no route")
    if url := await one_of(app, "Which URL?", urls):
        pane = Pane("Requests", command=("route", "logs", "-f", "--", url), again="never", follows=True)
        app.push_screen(Page(f"requests to {url}", [pane], {"namespace": target["namespace"]}))
