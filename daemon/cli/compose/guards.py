"""Compares a project with its stored job, and stops the changes that its user may not have meant."""

from collections.abc import Iterator

import click
from msgspec.structs import replace

from daemon.cli.compose.provisions import ended_schedules
from daemon.cli.release.options import ReleaseOptions
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import clean
from daemon.compose.abandoned import copies_into_volumes
from daemon.compose.facts import ClusterFacts
from daemon.compose.plan import ProjectPlan
from daemon.model.errors import Conflict
from daemon.model.job import Job, TaskGroup
from daemon.model.networking.route_changes import lost_hosts_warning
from daemon.model.releases.projects import has_plain_values
from daemon.model.releases.recipes import is_part
from daemon.model.releases.start_order import overlap_obstacle


def check_update(console: Console, job: Job, cluster: ClusterFacts, options: ReleaseOptions) -> None:
    """Raises: Conflict, InvalidInput, click.Abort."""
    running = cluster.running_job
    if running is None:
        return
    for restart in map(clean, _restarts(running, job)):
        if options.is_unattended:
            raise Conflict(
                f"{restart} -watch leaves that to you: run `encamp job run` with its Compose file once"
            )
        console.note(restart)
    if not options.shares_data:
        for group in _sharing_data(running, job):
            _confirm_sharing(console, group, options)
    _confirm_hosts(console, running, job, options)


def _restarts(running: Job, job: Job) -> Iterator[str]:
    """A sentence for each reason to replace containers although the file may be unchanged."""
    if not running.is_project:
        yield f'All containers of "{job.id}" are replaced once, because it gets the current rules for Compose files.'
    if (
        running.task_groups
        and job.uses_private_network
        and not (running.colocate or running.uses_private_network)
    ):
        numbers = sorted({number for _, number in running.static_ports - job.static_ports})
        closed = f" These ports of its nodes close: {', '.join(map(str, numbers))}." if numbers else ""
        yield (
            f'"{job.id}" moves into the private network, so all its containers are replaced once, and old ones cannot '
            f"reach new ones meanwhile.{closed}"
        )
    for service in _hiding_variables(running, job):
        yield f'"{service}" is replaced once, to keep the variables in its command, checks and labels encrypted.'
    for service in dict.fromkeys(mount.service for mount in copies_into_volumes(job, running)):
        yield f'"{service}" is replaced once, because the files that it has written move into a volume.'


def _hiding_variables(running: Job, job: Job) -> list[str]:
    """A version without any recipe has their values in its text, if a command of 0.6 has made it."""
    if not running.is_project or any(task.recipes for task in running.tasks):
        return []
    stored = {task.name for task in running.tasks}
    return [task.name for task in job.tasks if task.name in stored and any(map(is_part, task.encrypted_env))]


def _sharing_data(running: Job, job: Job) -> Iterator[TaskGroup]:
    """The groups that have stopped first so far, and whose replacements would now start on data in use."""
    # a token that may not read the job learns only its `meta`
    is_unknown = not running.task_groups and has_plain_values(running)
    for group in job.task_groups:
        stored = running.group(group.name)
        if _shares_data(group) and (is_unknown or (stored is not None and not _shares_data(stored))):
            yield _with_pins_of(stored, group) if stored is not None else group


def _shares_data(group: TaskGroup) -> bool:
    return group.update is not None and group.update.share_data


def _with_pins_of(stored: TaskGroup, group: TaskGroup) -> TaskGroup:
    """Only a pin says whether an image has a VOLUME."""
    pins = {(task.name, task.pinnable_image): task.image_pin for task in stored.tasks}
    tasks = (replace(task, image_pin=pins.get((task.name, task.pinnable_image))) for task in group.tasks)
    return replace(group, tasks=tuple(tasks))


def _confirm_sharing(console: Console, group: TaskGroup, options: ReleaseOptions) -> None:
    if not (obstacle := overlap_obstacle(group)):
        return
    danger = clean(
        f'with `order: start-first`, two containers of "{group.name}" would run at once, and {obstacle}; '
        "that damages a database"
    )
    if not options.may_ask:
        raise Conflict(
            f"{danger}. Remove that key; or, if they can share their data, submit the file once with "
            "`encamp deploy -share-data`"
        )
    console.warn(danger)
    confirm()


def _confirm_hosts(console: Console, running: Job, job: Job, options: ReleaseOptions) -> None:
    """With the values of a staging copy but without its -name, production would turn into that copy.

    Where nobody is asked, the servers warn of it.
    """
    needs_consent = options.may_ask or (options.is_deploy and not (options.yes or options.is_dry))
    if needs_consent and (lost_hosts := lost_hosts_warning(running, job)):
        console.warn(clean(f"{lost_hosts}; a second copy of a project needs its own -name"))
        confirm()


def confirm_end_of_backups(console: Console, job: Job, plan: ProjectPlan, options: ReleaseOptions) -> None:
    """A key is easily lost, as with a forgotten override file. Raises: Conflict, click.Abort."""
    if plan.refuses_backups or not (ended := ended_schedules(job, plan)):
        return
    effect = clean(
        f'"{job.id}" no longer has `x-encamp.backup`, which ends the scheduled backups of {", ".join(sorted(ended))}; '
        "the snapshots stay"
    )
    if not (options.may_ask or options.yes or options.is_dry):
        raise Conflict(f"{effect}. Put the key back, with `cron: never` to end them; or add -yes")
    console.warn(effect)
    if options.may_ask:
        confirm()


def confirm_first_push(image: str, stored: Job | None, options: ReleaseOptions, *, is_needed: bool) -> None:
    """A push may publish the image. `is_needed`: a node has another engine than the user. Raises: Conflict."""
    pins = (task.image_pin for task in (stored.tasks if stored is not None else ()))
    if any(pin is not None and pin.is_built and pin.digest for pin in pins):
        return
    if options.may_ask:
        click.confirm(clean(f"Push {image} to its registry?"), default=False, abort=True, err=True)
    elif not (is_needed or options.is_deploy):
        raise Conflict(
            clean(
                f"the image {image} would be pushed to its registry for the first time, which may publish it. "
            )
            + "Run `encamp deploy` once to push it; or remove the registry from its name, to upload it to the cluster"
        )
