"""beside: the same commands and HTTP requests for encamp and for Nomad, in turn, with the ratio of each figure.

Theory: each agent has a network namespace of its own, so several run at once: all rest during the same minute, and the
commands alternate. A part that fails is reported, and the other parts still run.
"""

import asyncio
import compileall
import os
import signal
import statistics
import sys
import tempfile
import time
import traceback
from collections.abc import Coroutine, Iterator
from contextlib import ExitStack, contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path

import psutil

from tests.meta.bench import beside_hyperqueue
from tests.meta.bench import beside_requests as requests
from tests.meta.bench.beside_agents import CONFIGURED, ENCAMP, OTHER, Product, Running, make_keys, running
from tests.meta.bench.report import Figure

SIZES = {"tasks": 200, "dispatches": 1000, "jobs": 1000}
#: how often a start, a command and a single dispatch are timed.
STARTS, COMMANDS, DISPATCHES = 3, 30, 20
#: seconds until an agent has ended its idle helpers and counts as at rest, and for which its CPU time is then measured.
SETTLE_S, REST_S = 35.0, 60.0
#: what Nomad's helper processes take for each task that runs or starts, with a margin.
TASK_BYTES = 35 * 2**20
#: the longest time for the requests of one row, and for all dispatched jobs.
LIMIT_S, DISPATCHES_LIMIT_S = 150.0, 240.0
BOTH = (ENCAMP, OTHER)

#: name -> unit, and what it includes. Lower is better in every row.
ROWS = {
    "start": ("ms", "`agent -dev` until `node status` shows its node ready"),
    "dev.memory": ("MB", "a development agent at rest: all its processes"),
    "dev.cpu": ("% of a core", "a development agent at rest"),
    "dev.memory_http": ("MB", "a development agent after its first HTTP request"),
    "server.memory": ("MB", "a server with one node, at rest"),
    "server.cpu": ("% of a core", "a server with one node, at rest"),
    "node.memory": ("MB", "a node without tasks, at rest"),
    "node.cpu": ("% of a core", "a node without tasks, at rest"),
    "tasks": ("ms", "{tasks} `raw_exec` tasks, from the request until all are reported as running"),
    "tasks.memory": ("MB", "the agent and its helpers with those tasks, without the tasks' own processes"),
    "job_status": ("ms", "`job status` of that job, as a process"),
    "node_status": ("ms", "`node status`"),
    "alloc_logs": ("ms", "`alloc logs` of one of those tasks"),
    "job_validate": ("ms", "`job validate` of a small file"),
    "job_run": ("ms", "`job run -detach` of that file, which has count 0"),
    "dispatch": (
        "ms",
        "one dispatched job on an idle agent, from the request until it is reported as complete",
    ),
    "dispatches": (
        "ms",
        "{dispatches} of them from 16 clients, until all are complete; {tasks} fit at a time",
    ),
    "register": ("ms", "{jobs} jobs with count 0 from 16 clients, to disk"),
    "list": ("ms", "a page of at most 1,000 jobs"),
}

SMALL_JOB = """
job "small" {
  type = "batch"
  group "g" {
    count = 0
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/true"
      }
    }
  }
}
"""


class Comparison:
    """The parts of the benchmark, and their results."""

    def __init__(self, top: Path, scale: float) -> None:
        self.top, self.scale = top, scale
        self.sizes = {name: max(2, round(size * scale)) for name, size in SIZES.items()}
        self.found: dict[str, dict[Product, float]] = {name: {} for name in ROWS}
        self._began_s = time.monotonic()

    def note(self, name: str, product: Product, value: float) -> None:
        self.found[name][product] = value
        at_s = time.monotonic() - self._began_s
        print(f"{at_s:4.0f} s  {name:<18}{value:>12,.2f} {ROWS[name][0]:<12} {product.name}", flush=True)

    def starts(self) -> None:
        """The first round is not counted: it fills the page cache, and compiles what the libraries need."""
        times: dict[Product, list[float]] = {product: [] for product in BOTH}
        for _ in range(1 + STARTS):
            for product in BOTH:
                with running(product, "dev", self.top) as agent:
                    times[product].append(agent.until_ready() * 1000)
                    ask(agent, requests.connected())
        for product in BOTH:
            self.note("start", product, statistics.median(times[product][1:]))

    def at_rest(self) -> None:
        """What each role uses while nothing happens."""
        with ExitStack() as stack:
            agents: list[tuple[str, Running]] = []
            for product in (*BOTH, CONFIGURED):
                dev = stack.enter_context(running(product, "dev", self.top))
                dev.until_ready()
                server = stack.enter_context(running(product, "server", self.top))
                node = stack.enter_context(running(product, "node", self.top, server))
                server.until_ready()
                agents += [("dev", dev), ("server", server), ("node", node)]
                for agent in (dev, server) if product is CONFIGURED else ():
                    assert agent.run("acl bootstrap").returncode == 0
            time.sleep(SETTLE_S)
            before = [(time.monotonic(), agent.cpu_s()) for _, agent in agents]
            time.sleep(max(10.0, REST_S * self.scale))
            for (role, agent), (began_s, used_s) in zip(agents, before, strict=True):
                seconds = time.monotonic() - began_s
                more_s = sum(now_s - used_s.get(pid, 0.0) for pid, now_s in agent.cpu_s().items())
                self.note(f"{role}.cpu", agent.product, more_s / seconds * 100)
            for role, agent in agents:
                self.note(f"{role}.memory", agent.product, agent.memory_mb())
                if role == "dev" and agent.product in BOTH:
                    ask(agent, requests.connected())
                    self.note("dev.memory_http", agent.product, agent.memory_mb())

    def with_tasks(self) -> None:
        """Start many tasks, and time the commands while they run."""
        with ExitStack() as stack:
            agents: dict[Running, str] = {}
            for product in BOTH:
                with reported(f"the tasks of {product.name}"):
                    agent = stack.enter_context(running(product, "both", self.top))
                    agent.until_ready()
                    stack.callback(stop_tasks, agent)
                    taken_ms, agents[agent] = ask(agent, requests.start_tasks(self.sizes["tasks"]))
                    self.note("tasks", product, taken_ms)
                    time.sleep(max(1.0, 10 * self.scale))
                    self.note("tasks.memory", product, agent.memory_mb())
                    (agent.directory / "small.hcl").write_text(SMALL_JOB)
            for name, command in {
                "job_status": "job status many",
                "node_status": "node status",
                "alloc_logs": "alloc logs {}",
                "job_validate": "job validate small.hcl",
                "job_run": "job run -detach small.hcl",
            }.items():
                rounds = [
                    [command_ms(agent, command.format(alloc_id)) for agent, alloc_id in agents.items()]
                    for _ in range(1 + COMMANDS)
                ]
                for at, agent in enumerate(agents):
                    self.note(name, agent.product, statistics.median(each[at] for each in rounds[1:]))

    def registration(self) -> None:
        """Register jobs, and list them."""
        for product in BOTH:
            with reported(f"the jobs of {product.name}"), running(product, "both", self.top) as agent:
                agent.until_ready()
                self.note("register", product, ask(agent, requests.register(self.sizes["jobs"])))
                self.note("list", product, ask(agent, requests.list_jobs()))

    def dispatches(self) -> None:
        """Short batch jobs."""
        for product in BOTH:
            with reported(f"the dispatches of {product.name}"), running(product, "both", self.top) as agent:
                agent.until_ready()
                repeats = max(5, round(DISPATCHES * self.scale))
                self.note(
                    "dispatch", product, ask(agent, requests.dispatch_one(repeats, self.sizes["tasks"]))
                )
                many = requests.dispatch_many(self.sizes["dispatches"], DISPATCHES_LIMIT_S)
                self.note("dispatches", product, ask(agent, many, DISPATCHES_LIMIT_S + 10))
        if find_spec("hyperqueue"):
            for name, value in beside_hyperqueue.measure(
                self.sizes["dispatches"], self.sizes["tasks"]
            ).items():
                print(f"{'':8}{name:<18}{value:>12,.2f} {'ms':<12} HyperQueue", flush=True)

    def figures(self) -> list[Figure]:
        """Print the tables of the ratios."""
        figures = []
        for product, other, suffix in ((ENCAMP, OTHER, ""), (CONFIGURED, ENCAMP, ".configured")):
            print(f"\n{'':<18}{product.name:>20}{other.name:>12}{'':<13}ratio (lower is better)")
            for name, (unit, includes) in ROWS.items():
                if (ours := self.found[name].get(product)) is None:
                    continue
                theirs = self.found[name].get(other, 0.0)
                phases = {other.name: theirs, "ratio": ours / theirs} if theirs else {}
                compared = f"{theirs:>12,.2f} {unit:<12}{ours / theirs:.2f}" if theirs else f"{'':>12} {unit}"
                print(f"{name:<18}{ours:>20,.2f}{compared}", flush=True)
                what = includes.format(**self.sizes) + ("; ACLs and all features are on" if suffix else "")
                figures.append(Figure(f"beside.{name}{suffix}", ours, unit, "lower", what, phases=phases))
        return figures


def run(scale: float) -> list[Figure]:
    """Measure. Prints each result as it comes, and then the ratios."""
    if advice := obstacle(round(SIZES["tasks"] * scale)):
        print(f"beside is skipped: {advice}")
        return []
    # as pip does when it installs a package
    for package in ("daemon", "plugins", "gossip"):
        compileall.compile_dir(Path(__file__).parents[3] / package, quiet=1)
    with ExitStack() as stack:
        for number in (signal.SIGTERM, signal.SIGHUP):
            stack.callback(signal.signal, number, signal.signal(number, leave))
        top = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="encamp-bench-")))
        make_keys(top)
        it = Comparison(top, scale)
        for part in (it.starts, it.at_rest, it.registration, it.with_tasks, it.dispatches):
            with reported(part.__name__):
                part()
    return it.figures()


def obstacle(tasks: int) -> str:
    """Why the comparison cannot run here, and what to do; "" if it can."""
    if not OTHER.program.exists():
        return f"there is no {OTHER.program}; `make test-interop` installs it from conda-forge"
    if os.geteuid() != 0:
        return "run it as root, so that Nomad can be kept in a network namespace"
    if psutil.virtual_memory().available < tasks * TASK_BYTES:
        return f"Nomad needs {tasks * TASK_BYTES / 2**30:.1f} GB of free memory; try SCALE=0.1"
    return ""


def leave(number: int, frame: object) -> None:
    """End the benchmark, and with it all agents. A further signal must not interrupt that."""
    signal.signal(number, signal.SIG_IGN)
    sys.exit(128 + number)


@contextmanager
def reported(what: str) -> Iterator[None]:
    try:
        yield
    except Exception:
        print(f"FAILED, so rows are missing: {what}\n{traceback.format_exc()}", flush=True)


def ask(agent: Running, work: Coroutine, limit_s: float = LIMIT_S):
    """Run requests against an agent. Raises: TimeoutError."""
    with agent.network():
        return asyncio.run(asyncio.wait_for(work, limit_s))


def stop_tasks(agent: Running) -> None:
    """What is left after this is killed with the agent."""
    with suppress(Exception):
        ask(agent, requests.stop_tasks(), 45)


def command_ms(agent: Running, command: str) -> float:
    start = time.perf_counter()
    done = agent.run(command)
    assert done.returncode == 0, f"{agent.product.name} {command}: {done.stdout}{done.stderr}"
    return requests.ms_since(start)
