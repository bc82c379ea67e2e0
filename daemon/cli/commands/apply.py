"""`encamp apply`."""

import gc
import os
import signal
import sys
from contextlib import ExitStack
from pathlib import Path

import click

from daemon.cli import git
from daemon.cli.apply import health
from daemon.cli.apply.changes import Prune, Run
from daemon.cli.apply.folder import Folder
from daemon.cli.apply.record import Record
from daemon.cli.apply.resources import NAMED
from daemon.cli.apply.sets import ApplySet
from daemon.cli.apply.watch import Watch
from daemon.cli.connection import connect
from daemon.cli.durations import DURATION
from daemon.cli.framework import command, current_console, current_settings, option
from daemon.cli.release.lost_values import value_options
from daemon.cli.release.options import ReleaseOptions
from daemon.cli.terminal.text import many
from daemon.model.errors import Conflict, InvalidInput

DRIFT = 2


@command(
    "apply",
    example=(
        "encamp apply cluster/\nencamp apply -check cluster/\nencamp apply -watch -prune https://git.example/ops.git"
    ),
)
@click.argument("source", metavar="DIR|URL")
@option("-yes", is_flag=True, help="Do not ask before applying the plan.")
@value_options
@option("-check", is_flag=True, help="Only show the plan. Exits 2 when the cluster differs from the folder.")
@option(
    "-prune",
    is_flag=True,
    help="When all jobs are healthy, remove what this set has created and no longer declares, except volumes.",
)
@option(
    "-prune-first",
    is_flag=True,
    help="Like -prune, but remove jobs before anything is written, which frees their static ports.",
)
@option(
    "-set",
    "name",
    default="",
    metavar="NAME",
    help="Name of the set. Default: the name of the folder or repository.",
)
@option("-detach", is_flag=True, help="Do not wait until the jobs are healthy, not even to prune.")
@option(
    "-timeout",
    "timeout_s",
    type=DURATION,
    default=900.0,
    metavar="TIME",
    help="Timeout for jobs to become healthy. Default: 15m.",
)
@option("-watch", is_flag=True, help="Follow a git repository, and apply each new commit without asking.")
@option(
    "-heal",
    "heals",
    is_flag=True,
    help="With -watch: also undo changes between commits, except automatic reverts.",
)
@option(
    "-branch",
    default="",
    metavar="NAME",
    help="With -watch: the branch. Default: the repository's default branch.",
)
@option(
    "-path",
    default="",
    metavar="DIR",
    help="With -watch: the folder in the repository. Default: the repository root.",
)
@option(
    "-interval",
    "interval_s",
    type=DURATION,
    default=30.0,
    metavar="TIME",
    help="With -watch: polling interval. Default: 30s.",
)
@option(
    "-with-policies",
    is_flag=True,
    help="With -watch: also apply ACL policies, quotas, backup targets and notifiers.",
)
def apply(
    source: str,
    *,
    yes: bool,
    unset: tuple[str, ...],
    mine: tuple[str, ...],
    check: bool,
    prune: bool,
    prune_first: bool,
    name: str,
    detach: bool,
    timeout_s: float,
    watch: bool,
    heals: bool,
    branch: str,
    path: str,
    interval_s: float,
    with_policies: bool,
) -> int:
    """Make the cluster match a folder of jobs, Compose files, namespaces, node pools, policies, quotas and volumes.

    Shows a plan and, once confirmed, applies it in dependency order and waits until all jobs are healthy. If any file
    has an error, nothing is applied. `encamp help apply` explains the names of the files.

    Exits 0 when all is as declared, 1 on an error or a failed job, and 2 when jobs are not healthy in time.
    """
    settings = current_settings()
    console = current_console()
    if watch and (check or unset or mine):
        raise InvalidInput("-check, -mine and -unset are for one run, and cannot be used with -watch")
    if not watch and (heals or branch or path):
        raise InvalidInput("-heal, -branch and -path need -watch")
    when = Prune.LAST if prune else Prune.NEVER
    if prune_first:
        when = Prune.FIRST
    location = str(Path(source).resolve()) if Path(source).exists() or not watch else source
    if watch:
        shown = " ".join(filter(None, (git.without_password(location), branch, path)))
        # a new kind is left out too: an upgrade must not give more rights to those who can push to the repository
        skipped = () if with_policies else tuple(each for each in NAMED if each not in ("namespace", "pool"))
        # so that the lock is released, and the checkout removed
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        of = ApplySet.of(shown, name, path or location)
        Watch(settings, console, location, branch or "HEAD", path, of, when, skipped, heals).run(
            max(interval_s, 0.1)
        )
    if not Path(source).is_dir():
        raise InvalidInput(
            f"{git.without_password(source)} is not a folder; use `job run` for a file, or -watch for a URL"
        )
    # almost nothing becomes garbage before the command ends
    gc.set_threshold(100_000, 50, 100)
    of, commit = ApplySet.of(location, name, location), git.commit_of(Path(source))
    with connect.session(settings, console) as session:
        record = Record(session, of.name)
        folder = Folder(
            Path(source), settings, console, os.environ, record.home, commit=commit, session=session
        )
        options = ReleaseOptions(
            is_declared=True, is_dry=check, yes=yes, unset=unset, mine=mine, follows=not detach
        )
        run = Run(session, record, folder, folder.read(), when, options)
        if not run.declared and when is Prune.NEVER:
            raise InvalidInput(
                f"{source} declares nothing; `encamp help apply` lists the names of the files that count"
            )
        run.check()
        if check:
            return _show_drift(run)
        return _finish(run, _apply(run, of, commit, is_confirmed=yes), None if detach else timeout_s)


def _show_drift(run: Run) -> int:
    changes = run.plan()
    run.session.console.lines(run.lines(changes))
    return DRIFT if changes or run.left_over.removable else 0


def _finish(run: Run, mark: str, limit_s: float | None) -> int:
    """Wait for health, unless there is no limit, and prune. Returns the exit code."""
    session, entries = run.session, run.record.entries
    if limit_s is None:
        code, found = 0, health.current(session, [each for each in run.jobs if each.digest], entries)
    else:
        code, found = health.wait(session, run.jobs, entries, limit_s)
    if code and run.to_remove:
        session.console.warn(
            f"{many(len(run.to_remove), 'object')} not removed, because not all jobs are healthy; "
            "-prune-first does not wait for that to remove jobs"
        )
    removed = [] if code else run.to_remove
    if limit_s is None and run.handing_over and health.unhealthy(health.current(session, run.jobs, entries)):
        session.console.warn(
            f"nothing was removed, because the {min(run.handing_over)} serves its routes until its successor is "
            "healthy; run the command again then"
        )
        removed = []
    run.finish(found, mark, removed)
    return code


def _apply(run: Run, of: ApplySet, commit: str, *, is_confirmed: bool) -> str:
    """The lock is not held while a person reads the plan, so the plan is made again under it."""
    console, shown, prunes = run.session.console, None, run.prune is not Prune.NEVER
    if not is_confirmed:
        of.claim(run.record, prune=prunes)
        shown = run.plan()
        console.lines(run.lines(shown))
        if not shown and run.is_recorded:
            return ""
        if shown and not sys.stdin.isatty():
            raise InvalidInput(
                "nothing was applied, because there is no terminal to ask for confirmation; add -yes"
            )
        if shown:
            click.confirm("Apply this plan?", default=False, abort=True)
    with ExitStack() as stack:
        # before the lock, because a build may take long
        run.build(stack)
        stack.enter_context(run.record.locked())
        of.claim(run.record, prune=prunes)
        changes = run.plan()
        if shown is None:
            console.lines(run.lines(changes))
        elif changes != shown:
            raise Conflict(
                "the cluster has changed since the plan was shown; nothing was applied, so run the command again"
            )
        run.record.notes |= {"commit": "", "error": ""}
        mark = run.apply(changes)
        run.record.notes["commit"] = commit
        run.record.save()
        return mark
