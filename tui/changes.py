"""Runs the actions that change something, after their questions."""

import re
import shlex
from collections.abc import Awaitable, Callable, Sequence
from importlib import import_module
from os.path import expanduser

from daemon.api.jobs import JOB_GET, JOB_VERSIONS
from daemon.cli.terminal.text import Report, Styled, clean, span
from daemon.model.errors import EncampError, InvalidInput
from daemon.model.job import Job
from daemon.model.suggestions import in_namespace
from tui.actions import Action
from tui.dialogs import Ask, Confirm, Menu
from tui.host import Host
from tui.lines import styled_line
from tui.targets import Target, named, question_for
lazy from daemon.api.consequences import rollback_warnings
lazy from daemon.api.deployments import JOB_REVERT_PLAN
lazy from daemon.cli.views.plan import diff_lines
lazy from daemon.jobspec.hidden import hidden_in_diff

#: the question and the command; None if the user has cancelled.
Prepared = tuple[Confirm, Sequence[str]] | None


#: the option of `node drain` -> its words.
_DEADLINES = {
    "deadline=1h": "with a deadline of 1 hour",
    "deadline=10m": "with a deadline of 10 minutes",
    "deadline=4h": "with a deadline of 4 hours",
    "no-deadline": "without a deadline",
    "force": "stopping them at once",
}


def drain(app: Host, action: Action, targets: Sequence[Target], done: Callable[[], None]) -> None:
    """Ask for the deadline, drain the nodes, and show the progress of a single one."""
    page = app.page

    def drained() -> None:
        done()
        if len(targets) == 1 and app.screen_stack[-1] is page:
            node = {key: targets[0][key] for key in ("node", "node_name")}
            app.open({"kind": "node", **node}, "Drain")

    def chosen(option: str | None) -> None:
        if option:
            given = {"deadline": option, "within": _DEADLINES[option]}
            run(app, action, [{**each, **given} for each in targets], drained)

    what = f"node {clean(targets[0]['node_name'])}" if len(targets) == 1 else f"{len(targets)} nodes"
    app.push_screen(Menu(f"Drain {what}", list(_DEADLINES.items())), chosen)


def run(app: Host, action: Action, targets: Sequence[Target], done: Callable[[], None]) -> None:
    """Run the command of an action for each target. The work goes on when the page is closed."""

    async def work() -> None:
        output = ""
        switches = app.switches
        for number, target in enumerate(targets):
            try:
                if app.switches != switches:
                    raise InvalidInput(
                        "the others were left out, because you have switched to another cluster"
                    )
                argv = [arg.format(**target) for arg in action.command]
                with app.runs.action(action.label):
                    output = await _output(app, argv, target.get("namespace", ""))
            except EncampError as error:
                before = f"{number} of {len(targets)} are done, then: " if len(targets) > 1 else ""
                app.toast(before + _failure(action, target, error), is_error=True)
                return
        done()
        app.toast(_last_line(output if len(targets) == 1 else "", action.label))

    def answered(yes: bool | None) -> None:
        if yes:
            app.run_worker(work(), group="actions")

    if question := question_for(action, targets):
        app.confirm(question, answered)
    else:
        answered(True)


async def _output(app: Host, argv: Sequence[str], namespace: str) -> str:
    if tuple(argv[:2]) != ("job", "restart"):
        return await app.runner.read(argv, namespace)
    # it takes minutes, and a thread could not be ended when the user quits
    app.toast(f"restarting {argv[-1]}, one allocation at a time")
    restart = app.runs.add(argv, namespace)
    await restart.execute(app.runner)
    return "\n".join(restart.lines)


def _last_line(output: str, label: str) -> str:
    if not output.strip():
        return f"done: {label}"
    # commands that report their progress put an arrow and the time first
    return re.sub(r"^==> \S+: ", "", styled_line(output.strip().splitlines()[-1]).plain)


async def run_with_input(app: Host, action: Action, target: Target) -> None:
    """Ask for the details of an action, then whether to run it."""
    try:
        prepared = await _PREPARE[action.id](app, target)
        if prepared is not None and await app.push_screen_wait(prepared[0]):
            with app.runs.action(action.label):
                output = await app.runner.read(prepared[1], target.get("namespace", ""))
            app.toast(_last_line(output, action.label))
    except EncampError as error:
        app.toast(_failure(action, target, error), is_error=True)


async def run_with_dialogs(app: Host, action: Action, target: Target) -> None:
    """Its module is imported only now, so that the first screen does not wait for it."""
    module, _, function = action.does.partition(":")
    try:
        await getattr(import_module(f"tui.{module}"), function)(app, target)
    except EncampError as error:
        app.toast(_failure(action, target, error), is_error=True)


def _failure(action: Action, target: Target, error: EncampError) -> str:
    return f"{action.label}: {in_namespace(str(error), target.get('namespace', ''))}"


async def _scale(app: Host, target: Target) -> Prepared:
    job = (await app.runner.ask(JOB_GET, target["namespace"], id=target["job"])).job
    counts = {group.name: group.count for group in job.task_groups}
    choices = [(name, f"{clean(name):<40} count {count}") for name, count in counts.items()]
    group = (
        next(iter(counts)) if len(counts) == 1 else await app.push_screen_wait(Menu("Which group?", choices))
    )
    if not group:
        return None
    what = f'group "{clean(group)}" of job {named(target)}'
    count = await app.push_screen_wait(Ask(f"Scale {what}", "The new count", str(counts[group])))
    if count is None:
        return None
    if not (count.isascii() and count.isdigit() and len(count) < 10):
        raise InvalidInput(f"nothing was scaled: the count must be a whole number, not {count[:20]!r}")
    return Confirm(f"Scale {what} from {counts[group]} to {count}?"), (
        "job",
        "scale",
        "-detach",
        "--",
        job.id,
        group,
        count,
    )


async def _revert(app: Host, target: Target) -> Prepared:
    current, *older = (await app.runner.ask(JOB_VERSIONS, target["namespace"], id=target["job"])).versions
    if not older:
        raise InvalidInput(f"job {current.id} has no earlier version")
    choices = [
        (
            str(each.version),
            f"version {each.version:<5} {span(max(0, app.now_ns() - each.submit_time_ns) / 1e9):>5} ago  "
            f"{'stable' if each.stable else '':<7} {clean(each.version_tag.name) if each.version_tag else ''} "
            f"{clean(each.commit[:12])}",
        )
        for each in older
    ]
    version = await app.push_screen_wait(Menu(f"Revert {named(target)} to", choices))
    if not version:
        return None
    command = ("job", "revert", "-detach", f"-prior-version={current.version}", "--", current.id, version)
    question = f"Revert job {named(target)} from version {current.version} to version {version}?"
    return Confirm(question, await _revert_plan(app, current, int(version))), command


async def _revert_plan(app: Host, current: Job, version: int) -> Report:
    plan = await app.runner.ask(JOB_REVERT_PLAN, current.namespace, job_id=current.id, job_version=version)
    warnings = [
        Styled(clean(f"Warning: {text}"), "yellow") for text in rollback_warnings(plan, with_data=False)
    ]
    lines = diff_lines(hidden_in_diff(plan.diff, current, plan.job), brief=True)
    # the first line only names the job
    return [*warnings, *(lines[1:] or ["The two versions do not differ."])]


async def _dispatch(app: Host, target: Target) -> Prepared:
    job = (await app.runner.ask(JOB_GET, target["namespace"], id=target["job"])).job
    wanted = job.parameterized_job
    if wanted is None:
        raise InvalidInput(f"job {job.id} cannot be dispatched: it has no parameterized block")
    hint = "Metadata as KEY=VALUE"
    hint += f"; optional: {', '.join(wanted.meta_optional)}" if wanted.meta_optional else ""
    hint += f". Payload ({wanted.payload}): @FILE" if wanted.payload != "forbidden" else ""
    required = " ".join(f"{key}=" for key in wanted.meta_required)
    typed = await app.push_screen_wait(Ask(f"Dispatch {named(target)}", clean(hint), required, select=False))
    if typed is None:
        return None
    try:
        words = shlex.split(typed)
    except ValueError as error:
        raise InvalidInput(f"nothing was dispatched: {error}") from None
    meta = [f"-meta={word}" for word in words if not word.startswith("@")]
    # the command would read "-" from the terminal
    files = [expanduser(word[1:]) if word != "@-" else "./-" for word in words if word.startswith("@")]
    question = f"Dispatch job {named(target)}{f' with {clean(typed)}' if typed else ''}?"
    return Confirm(question), ("job", "dispatch", "-detach", *meta, "--", job.id, *files)


async def _silence(app: Host, target: Target) -> Prepared:
    alert = clean(target["alert"])
    typed = await app.push_screen_wait(
        Ask(f"Silence {alert}", "A duration, then the reason", "8h ", select=False)
    )
    if not typed:
        return None
    duration, _, reason = typed.partition(" ")
    command = ("alerts", "silence", "-for", duration, "-m", reason, "--", target["alert"])
    return Confirm(f"Silence {alert} for {clean(duration)}?"), command


_PREPARE: dict[str, Callable[[Host, Target], Awaitable[Prepared]]] = {
    "scale": _scale,
    "silence_for": _silence,
    "revert": _revert,
    "dispatch": _dispatch,
}
