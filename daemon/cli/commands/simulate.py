"""`encamp simulate`: shows what would be placed where, what would not fit, and the effect of losing nodes."""

import sys
import time
from pathlib import Path

import click

from daemon.cli import job_file
from daemon.cli.connection import connect
from daemon.cli.connection.settings import Settings
from daemon.cli.framework import (
    command,
    current_console,
    current_settings,
    json_option,
    option,
    verbose_option,
)
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import many
from daemon.model.errors import InvalidInput
from daemon.model.scheduling.rebalance import GOALS
lazy from daemon.cli.live_cluster import read_cluster
lazy from daemon.cli.views import simulation as view
lazy from daemon.jobspec.diagnostics import render
lazy from daemon.model.job import Job
lazy from daemon.simulate.fleet_file import read_fleet
lazy from daemon.simulate.kinds import Kind, kinds_of
lazy from daemon.simulate.selection import target_of
lazy from daemon.simulate.simulate import simulate as run
lazy from daemon.simulate.world import World
lazy from daemon.state.state import State

MISSING = 1
FAILED = 255
#: kinds of machines in a live cluster that are considered as additions.
KINDS_MAX = 8
#: with more nodes than this, the bars are per rack or datacenter.
BARS_MAX = 32

_EXAMPLE = """\
encamp simulate -fleet fleet.hcl web.hcl redis.hcl
encamp simulate -lose meta.rack=r1"""


@command("simulate", example=_EXAMPLE, error_code=FAILED)
@click.argument("files", nargs=-1, metavar="[FILE]...")
@option(
    "-fleet",
    metavar="FILE",
    help="Fleet file that describes the machines. Default: a copy of the live cluster.",
)
@option(
    "-lose",
    multiple=True,
    metavar="WHAT",
    help="Simulate the loss of a node (its name) or of several (meta.rack=r1). Can be repeated.",
)
@option(
    "-rebalance",
    multiple=True,
    type=click.Choice(GOALS),
    help="Finally, show the plan of `operator rebalance` with this goal. Can be repeated.",
)
@option(
    "-by",
    metavar="KEY",
    help="Draw one bar for each node, datacenter or other key, for example meta.rack.",
)
@option(
    "-seed",
    type=click.IntRange(min=0),
    default=0,
    help="Seed for breaking ties between nodes. Default: 0.",
)
@job_file.var_option
@job_file.var_file_option
@verbose_option
@json_option
def simulate(
    files: tuple[str, ...],
    fleet: str | None,
    lose: tuple[str, ...],
    rebalance: tuple[str, ...],
    by: str | None,
    seed: int,
    variables: tuple[str, ...],
    var_files: tuple[str, ...],
    verbose: bool,
    as_json: bool,
) -> int:
    """Show what would be placed where, what would not fit and why, and what happens when machines are lost.

    Nothing is submitted: the real scheduler runs in this command, on the machines of a fleet file or on a copy of the
    live cluster. The same input and seed give the same result.

    Exits 0 when every allocation has a node (also after the loss), 1 when one has none, 255 on an error.
    """
    settings = current_settings()
    console = current_console()
    if not (files or lose or rebalance):
        raise InvalidInput("there is nothing to simulate: specify job files, -lose or -rebalance")
    world, kinds = _from_file(console, fleet, seed) if fleet is not None else _live(console, settings, seed)
    jobs = _jobs(console, settings, files, variables, var_files)
    where = target_of(by) if by is not None else _by(world)
    report = run(world, jobs, lose=lose, kinds=kinds, by=where, rebalance=rebalance)
    if as_json:
        console.json(report)
    else:
        blocks = _draws_blocks()
        console.lines(view.report(report, where, verbose=verbose, blocks=blocks))
    return 0 if report.fits else MISSING


def _from_file(console: Console, file: str, seed: int) -> tuple[World, list[Kind]]:
    name, data = job_file.read_file(file)
    found = read_fleet(data, name)
    if found.diagnostics:
        console.note(render(found.diagnostics))
    if not found.kinds:
        errors = sum(each.is_error for each in found.diagnostics)
        raise job_file.BadJobFile(f"{file} was refused: {many(errors, 'error')}; nothing was simulated")
    world = World(State(), seed=seed)
    world.add_nodes(node for kind in found.kinds for node in kind.machines(0, kind.count))
    return world, list(found.kinds)


def _live(console: Console, settings: Settings, seed: int) -> tuple[World, list[Kind]]:
    now_ns = time.time_ns()
    with connect.session(settings, console) as session:
        state = read_cluster(session, now_ns)
    return World(state, seed=seed, now_ns=now_ns), kinds_of(state.nodes(), KINDS_MAX)


def _jobs(
    console: Console,
    settings: Settings,
    files: tuple[str, ...],
    variables: tuple[str, ...],
    var_files: tuple[str, ...],
) -> list[Job]:
    """The jobs of all files. Errors in any file are shown before the simulation starts."""
    jobs: dict[tuple[str, str], tuple[Job, str]] = {}
    bad: list[str] = []
    for file in files:
        try:
            job, *_ = job_file.load(
                console,
                settings,
                file=file,
                variables=variables,
                var_files=var_files,
                json_input=Path(file).suffix == ".json",
                hcl1=False,
            )
        except job_file.BadJobFile:
            bad.append(file)
            continue
        if job.key in jobs:
            raise InvalidInput(
                f"{file} and {jobs[job.key][1]} both define job {job.id!r}; specify only one of them"
            )
        jobs[job.key] = (job, file)
    if bad:
        raise job_file.BadJobFile(f"refused: {', '.join(bad)}; nothing was simulated")
    return [job for job, _ in jobs.values()]


def _by(world: World) -> str:
    """What one bar shows: a node, if all fit on a screen; else a rack, if there are racks; else a datacenter."""
    nodes = list(world.state.nodes())
    if len(nodes) <= BARS_MAX:
        return "node"
    return "meta.rack" if any("rack" in node.meta for node in nodes) else "datacenter"


def _draws_blocks() -> bool:
    try:
        "█░".encode(sys.stdout.encoding or "ascii")
    except UnicodeEncodeError:
        return False
    return True
