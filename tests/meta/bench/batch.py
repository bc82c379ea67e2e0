"""batch: `encamp batch run` beside xargs and HyperQueue, the wait for its first input, and what it costs the servers.

Each agent has a network namespace of its own, so nothing can be downloaded. Needs root, runc and uv.
"""

import compileall
import os
import statistics
import subprocess
import tempfile
import time
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path

import psutil

from contrib.cluster.local import relatives
from plugins.exec_driver import runtime
from plugins.python_command import find_program
from tests import ROOT
from tests.meta.bench import batch_peers
from tests.meta.bench.batch_project import LIMIT_S, PYTHON, Project, Timing, package_index
from tests.meta.bench.beside import SETTLE_S
from tests.meta.bench.beside_agents import ENCAMP, Running, make_keys, running
from tests.meta.bench.report import Figure

INPUTS, WORK_S = 1000, 0.2
#: the inputs of a run that is timed until its first one, and of the smaller run that the servers' CPU is measured for.
FIRST_INPUTS, FEW_INPUTS = 100, 100
GROWTH = 10
FILES, FILE_BYTES, TURNS = 20_000, 2000, 3


def run(scale: float) -> list[Figure]:
    """Measure."""
    if advice := obstacle():
        print(f"batch is skipped: {advice}")
        return []
    # as pip does when it installs a package
    for package in ("daemon", "plugins", "gossip"):
        compileall.compile_dir(ROOT / package, quiet=1)
    with tempfile.TemporaryDirectory(prefix="encamp-bench-") as directory:
        top = Path(directory)
        make_keys(top)
        return [measure(top, scale) for measure in (throughput, first_input, large_folder, servers_cpu)]


def obstacle() -> str:
    """Why the workload cannot run here; "" if it can."""
    if os.geteuid() != 0 or not runtime.find_program():
        return "the driver exec needs root, and runc or crun"
    if find_program("uv") is None or not os.path.exists(PYTHON):
        return f"it needs uv and {PYTHON}"
    return ""


def throughput(top: Path, scale: float) -> Figure:
    """The turn with the median ratio."""
    project = Project(top / "throughput", max(2, round(INPUTS * scale)), WORK_S)
    turns = [throughput_turn(top, project) for _ in range(max(1, round(TURNS * scale)))]
    median = sorted(turns, key=lambda figure: figure.value)[len(turns) // 2]
    return replace(median, repeats=[figure.value for figure in turns])


def throughput_turn(top: Path, project: Project) -> Figure:
    """The same inputs with each program in turn."""
    cores = len(os.sched_getaffinity(0))
    seconds = {"xargs": batch_peers.xargs_s(project, cores)}
    with running(ENCAMP, "both", top) as agent:
        agent.until_ready()
        busy_before_s = machine_cpu_s()
        seconds["encamp"] = batch_run(agent, project).total_s
        busy_s = machine_cpu_s() - busy_before_s
    if find_spec("hyperqueue"):
        seconds["HyperQueue"] = batch_peers.hyperqueue_s(project, cores)
    phases = {f"{name}, s": taken_s for name, taken_s in seconds.items()}
    phases |= {f"{name} / xargs": seconds[name] / seconds["xargs"] for name in seconds if name != "xargs"}
    phases["other CPU an input, ms"] = (busy_s / project.count - WORK_S) * 1000
    phases["idle cores, %"] = 100 * (1 - busy_s / (seconds["encamp"] * psutil.cpu_count()))
    return Figure(
        name="batch",
        value=100 * seconds["encamp"] / seconds["xargs"],
        unit="% of xargs",
        better="lower",
        includes=f"`batch run` as a process, with {project.count} inputs of {WORK_S} s on {cores} cores: the upload, "
        "a sandbox for each input, and all results on the agent's disk and in the output folder",
        leaves_out="the start of the agent, which is server and node",
        phases=phases,
    )


def first_input(top: Path, scale: float) -> Figure:
    """The first run builds the environment, and the others find it."""
    project = Project(top / "first", max(2, round(FIRST_INPUTS * scale)), 0.0)
    with running(ENCAMP, "both", top) as agent:
        agent.until_ready()
        with agent.network(), package_index(top / "index") as url:
            project.depend_on(url)
            building_s = batch_run(agent, project).until_first_s
        at_once_s = batch_run(agent, project).until_first_s
        # sleep: until the agent has ended its idle helpers
        time.sleep(SETTLE_S * min(scale, 1.0))
        rested_s = batch_run(agent, project).until_first_s
    return Figure(
        name="batch.first_input",
        value=rested_s * 1000,
        unit="ms",
        better="lower",
        includes=f"from the start of `batch run` until a script runs, for an unchanged folder with a dependency and "
        f"{project.count} inputs, on an agent at rest",
        phases={"the first run, s": building_s, "a run right after it, s": at_once_s},
    )


def large_folder(top: Path, scale: float) -> Figure:
    """The first run uploads the folder, and is not counted."""
    folder, count = top / "large", max(2, round(FILES * scale))
    for number in range(count):
        (folder / str(number // 100)).mkdir(parents=True, exist_ok=True)
        (folder / str(number // 100) / str(number)).write_bytes(os.urandom(FILE_BYTES))
    ours_s, theirs_s = [], []
    with running(ENCAMP, "both", top) as agent:
        agent.until_ready()
        for turn in range(1 + TURNS):
            # sleep: the digest of a file that has only just changed is not remembered
            time.sleep(3)
            began_s = time.monotonic()
            done = agent.run(f"batch run -detach -name turn-{turn} -- true", cwd=folder, limit_s=LIMIT_S)
            ours_s.append(time.monotonic() - began_s)
            assert done.returncode == 0, done.stderr
            assert agent.run(f"batch results turn-{turn}", cwd=folder, limit_s=LIMIT_S).returncode == 0
            began_s = time.monotonic()
            subprocess.run(["sh", "-c", "tar c . | sha256sum"], cwd=folder, capture_output=True, check=True)
            theirs_s.append(time.monotonic() - began_s)
    median_s, reference_s = statistics.median(ours_s[1:]), statistics.median(theirs_s[1:])
    return Figure(
        name="batch.large_folder",
        value=1000 * median_s,
        unit="ms",
        better="lower",
        includes=f"`batch run -detach` as a process, in an unchanged folder with {count} files of {FILE_BYTES} bytes",
        phases={
            "tar and sha256sum, s": reference_s,
            "ratio": median_s / reference_s,
            "the first run, s": ours_s[0],
        },
    )


def servers_cpu(top: Path, scale: float) -> Figure:
    """The server has no node of its own, so that its processes do nothing else."""
    few = max(1, round(FEW_INPUTS * scale))
    used_s = {}
    with running(ENCAMP, "server", top) as server, running(ENCAMP, "node", top, server):
        server.until_ready()
        # the start of workers and the imports would count for the smaller run, and so flatter the ratio
        batch_run(server, Project(top / "warm-up", 2, 0.0))
        for count in (few, GROWTH * few):
            project = Project(top / f"growth-{count}", count, 0.0)
            before_s = agent_cpu_s(server)
            batch_run(server, project)
            used_s[count] = agent_cpu_s(server) - before_s
    return Figure(
        name="batch.servers_cpu",
        value=used_s[GROWTH * few] / used_s[few],
        unit="times",
        better="lower",
        includes=f"CPU time of a server and its workers for {GROWTH * few} inputs, relative to that for {few}",
        leaves_out="the node, and the later collection of the job",
        phases={f"{count} inputs, s": cpu_s for count, cpu_s in used_s.items()},
    )


def batch_run(agent: Running, project: Project) -> Timing:
    words = f"batch run -each inputs/* -output results -- python {project.arguments} {{}}"
    return project.timed(lambda: agent.run(words, cwd=project.folder, limit_s=LIMIT_S))


def agent_cpu_s(agent: Running) -> float:
    """With that of helpers which have ended."""
    all_times = (process.cpu_times() for process in relatives(agent.directory))
    return sum(times.user + times.system + times.children_user + times.children_system for times in all_times)


def machine_cpu_s() -> float:
    """Of all processes and the kernel."""
    times = psutil.cpu_times()
    return times.user + times.nice + times.system + times.irq + times.softirq
