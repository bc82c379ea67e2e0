"""A stage for the terminal UI: an invented cluster, always the same. For the pictures of the manual, and for tests."""

import json
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from datetime import UTC
from types import SimpleNamespace
from typing import Any

from msgspec.structs import replace

from contrib.pictures.answers import Answers
from contrib.pictures.texts import SOURCE, WHY, status_of
from daemon.api.alerts import ALERT_LIST
from daemon.api.allocs import ALLOC_GET
from daemon.api.autopilot import SERVER_MEMBERS, MembersResponse
from daemon.api.jobs import JOB_COMPARE_SOURCE, JOB_GET, JOB_SOURCE
from daemon.api.log_search import LogFrame, LogLine
from daemon.api.operation import Operation
from daemon.api.regions import REGION_LIST, Region
from daemon.api.views import Capacity, KnownServer, Overview, RecentEvent, ViewFrame, ViewSpec
from daemon.cli.access import port_pairs
from daemon.cli.access.destination import Destination
from daemon.cli.access.forward import ForwardedPort
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.text import Report, render
from daemon.model.alloc import Allocation
from daemon.model.enums import TaskStateName
from daemon.model.job import Job, JobSource, TaskGroup
from daemon.model.monitoring.alert import Alert
from daemon.model.runs.launch import Launches
from daemon.model.server import ServerHealth
from daemon.model.tasks import TaskState
from daemon.server.views.capacity import NODES_MAX
from daemon.server.views.tables import TABLES
from tui.app import Tui
from tui.commands import Runner

NOW_NS = 1_800_000_000 * 10**9
_MINUTE = 60 * 10**9
#: MHz and MB of the allocations of each job.
_SIZES = (
    (2000, 4096),
    (1000, 2048),
    (3000, 2048),
    (500, 512),
    (1500, 6144),
    (2500, 8192),
    (500, 3072),
    (1000, 1024),
)


def _id(number: int) -> str:
    return f"{0x9E3779B9 * (number + 1) % 2**32:08x}-0000-4000-8000-{number:012d}"


def _jobs() -> list[tuple[Any, ...]]:
    named = (
        ("billing", "service", "healthy", 6, 6, 0, 0, 4),
        ("checkout", "service", "restarting", 2, 4, 0, 7, 12),
        ("images", "service", "degraded", 8, 12, 4, 0, 3),
        ("log-shipper", "system", "healthy", 40, 40, 0, 0, 1),
        ("nightly-report", "batch", "complete", 0, 0, 0, 0, 0),
        ("search", "service", "healthy", 10, 10, 0, 1, 21),
        ("sessions", "service", "healthy", 3, 3, 0, 0, 8),
        ("web", "service", "healthy", 24, 24, 0, 2, 117),
    )
    return [
        (name, "default", type_, status, running, wanted, 0 if type_ == "batch" else wanted - running, queued,
         failed, version, NOW_NS - (at * 37 + 3) * _MINUTE)
        for at, (name, type_, status, running, wanted, queued, failed, version) in enumerate(named)
    ]  # fmt: skip


def _nodes(count: int) -> list[tuple[Any, ...]]:
    rows = []
    for number in range(count):
        status = "down" if number % 97 == 13 else "draining" if number % 61 == 7 else "ready"
        kind = ("compute", "compute", "memory")[number % 3]
        cpu = 0 if status == "down" else (number * 37 + 20 * (number % 5)) % 100
        rows.append(
            (_id(number), f"{kind}-{number:04}", f"dc{number % 2 + 1}", "default", kind, status, cpu,
             (number * 53) % 97, number % 9, "0.2.0", 16_000, 32_768)
        )  # fmt: skip
    return rows


def _allocs(nodes: int) -> list[tuple[Any, ...]]:
    rows, names = [], [row[1] for row in _nodes(min(nodes, 40))]
    for number in range(min(97, 6 * nodes)):
        job = _jobs()[number % 8][0]
        status = "restarting" if job == "checkout" and number % 3 else "running"
        rows.append(
            (_id(1000 + number), f"{job}.group[{number // 8}]", "default", job, names[number % len(names)], status,
             "run", "healthy" if status == "running" else "unhealthy", 4 if status != "running" else 0, 3,
             NOW_NS - number * 11 * _MINUTE, _id(number % min(nodes, 40)), *_SIZES[number % 8])
        )  # fmt: skip
    return rows


def _evals() -> list[tuple[Any, ...]]:
    return [
        (_id(2000 + number), "default", _jobs()[number % 8][0], "service",
         ("job-register", "node-update", "alloc-failure")[number % 3], "blocked" if number == 2 else "complete", 50,
         "group" if number == 2 else "", NOW_NS - number * 7 * _MINUTE)
        for number in range(60)
    ]  # fmt: skip


def _deployments() -> list[tuple[Any, ...]]:
    return [
        (_id(3000), "default", "checkout", 12, "promotable", 1, 5, 1, NOW_NS - 3 * _MINUTE, "canaries wait"),
        (_id(3001), "default", "web", 117, "successful", 24, 24, 0, NOW_NS - 90 * _MINUTE, "done"),
        (_id(3002), "default", "search", 20, "failed", 3, 10, 3, NOW_NS - 900 * _MINUTE, "deadline"),
    ]


def _services() -> list[tuple[Any, ...]]:
    return [
        (f"default/{name}", name, "default", name, "failing" if name == "checkout" else "passing", working, count, tag)
        for name, working, count, tag in (
            ("billing", 6, 6, "internal"),
            ("checkout", 1, 2, "traefik.enable=true"),
            ("web", 24, 24, "traefik.enable=true"),
        )
    ]  # fmt: skip


def _servers() -> MembersResponse:
    servers = [
        ServerHealth(
            id=_id(4000 + number), name=f"server-{number % 3 + 1}", region="" if number < 3 else "asia",
            datacenter="dc1", address=f"10.{number // 3}.0.{number % 3 + 1}:4647", healthy=number != 5,
            status="failed" if number == 5 else "alive", leader=number % 3 == 0, voter=number < 3, last_term=14,
            last_index=4711 - number * 3 if number < 3 else 0, version="0.2.0",
            gossip="suspect" if number == 4 else "failed" if number == 5 else "alive",
        )
        for number in range(6)
    ]  # fmt: skip
    return MembersResponse(region="europe", servers=tuple(servers))


def _files() -> list[dict[str, Any]]:
    return [
        {"Name": name, "IsDir": not size, "Size": size, "FileMode": "drwxr-xr-x" if not size else "-rw-r--r--",
         "ModTime": NOW_NS - 90 * _MINUTE}
        for name, size in (("alloc", 0), ("server", 0), ("notes.txt", 2_340), ("core.dump", 81_000_000))
    ]  # fmt: skip


def _events() -> bytes:
    alloc = {"Name": "checkout.group[2]", "JobID": "checkout", "NodeName": "compute-0001", "NodeID": _id(1)}
    named: list[tuple[str, str, str, dict[str, Any]]] = [
        ("Node", "NodeEvent", _id(13), {"Name": "compute-0013", "Status": "down"}),
        ("Job", "JobRegistered", "checkout", {"Name": "checkout", "Status": "running", "Version": 12}),
        ("Evaluation", "EvaluationUpdated", _id(2001),
         {"JobID": "checkout", "Status": "complete", "TriggeredBy": "job-register"}),
        ("Allocation", "AllocationUpdated", _id(1001),
         alloc | {"ClientStatus": "failed", "ClientDescription": "Failed tasks: server"}),
    ]  # fmt: skip
    batches = [
        {"Index": 4700 + at, "Time": NOW_NS - (4 - at) * _MINUTE, "Events": [
            {"Index": 4700 + at, "Topic": topic, "Type": type_, "Key": key, "Namespace": "default",
             "Payload": {topic: payload}}]}
        for at, (topic, type_, key, payload) in enumerate(named)
    ]  # fmt: skip
    return "\n".join(map(json.dumps, batches)).encode()


_LOG = [b"GET /cart/%d %d" % (number * 17, 500 if number % 7 == 3 else 200) for number in range(50)]


def _searched_logs(words: Sequence[str]) -> str:
    lines = [
        LogLine(
            NOW_NS + at * _MINUTE, _id(1000), "server", "stderr" if line.endswith(b"500") else "stdout", line
        )
        for at, line in enumerate(_LOG)
        if (words[-1].encode() in line) != ("-invert" in words)
    ]
    return json.dumps(LogFrame(lines=tuple(lines), searched_logs=2).for_display())


_KNOWN = tuple(
    KnownServer(name=each.name, address=each.address, status=each.gossip) for each in _servers().servers[:3]
)
OVERVIEW = Overview(
    jobs={"healthy": 5, "degraded": 1, "restarting": 1, "complete": 1},
    allocs={"running": 93, "queued": 4, "failed": 10, "complete": 214},
    evals={"blocked": 1, "complete": 59},
    deployments={"running": 1, "successful": 1, "failed": 1},
)

LATELY = tuple(
    RecentEvent(time_ns=NOW_NS - at * _MINUTE, status=status, text=text)
    for at, status, text in (
        (2, "down", "node compute-0013 is down"),
        (3, "pending", "job checkout was submitted as version 12"),
        (88, "successful", "deployment of web successful: all allocations are placed"),
        (91, "pending", "job web was submitted as version 117"),
        (140, "draining", "node compute-0007 is draining"),
    )
)


def _holding(node: tuple[Any, ...], allocs: Sequence[tuple[Any, ...]]) -> tuple[Any, ...]:
    """The row of a node, with the reservations that its card shows as blocks."""
    own = [row for row in allocs if row[11] == node[0]]
    cpu, memory = (min(100, 100 * sum(row[at] for row in own) // node[at - 2]) for at in (12, 13))
    return (*node[:6], cpu, memory, len(own), *node[9:])


def _capacity(nodes: Sequence[tuple[Any, ...]], busiest: int) -> Capacity:
    return Capacity(
        cpu=sum(row[6] * row[10] // 100 for row in nodes),
        cpu_total=sum(row[10] for row in nodes),
        memory_mb=sum(row[7] * row[11] // 100 for row in nodes),
        memory_total_mb=sum(row[11] for row in nodes),
        columns=TABLES["nodes"].columns,
        rows=tuple(sorted(nodes, key=lambda row: -max(row[6:8]))[:busiest]),
    )


class StageStream:
    """Answers each subscription at once."""

    def __init__(self, app: StageTui) -> None:
        self._app = app
        self._serial = 0
        self.spec = ViewSpec()
        self.is_lost = False
        self.known = {"europe": _KNOWN}

    def start(self) -> None:
        """Everything is there."""

    def close(self) -> None:
        """Nothing to end."""

    def reconnect(self, settings: Settings, *, same_cluster: bool = False) -> None:
        """Note where to."""
        vars(self._app.runner.settings).update(vars(settings))

    def subscribe(self, spec: ViewSpec) -> int:
        """Show something else."""
        self._serial += 1
        self.spec = replace(spec, serial=self._serial)
        self._app.call_later(self.send)
        return self._serial

    def send(self) -> None:
        """One frame."""
        if self.is_lost:
            return
        spec, table = self.spec, TABLES[self.spec.table]
        rows = list(self._app.tables[spec.table])
        total = len(rows)
        for name, wanted in (("job", spec.job), ("node_id", spec.node)):
            if wanted and name in table.columns:
                at = table.columns.index(name)
                rows = [row for row in rows if row[at] == wanted]
        if spec.search:
            rows = [row for row in rows if (spec.search in " ".join(map(str, row))) != spec.invert]
        if spec.sort:
            at = table.columns.index(spec.sort)
            rows.sort(key=lambda row: row[at], reverse=spec.reverse)
        nodes, shown = self._app.tables["nodes"], {row[0] for row in rows}
        has_allocs = spec.with_allocs and len(rows) <= NODES_MAX
        self._app.on_frame(
            ViewFrame(
                capacity=_capacity(nodes, spec.busiest) if spec.busiest else None,
                alloc_columns=TABLES["allocs"].columns if has_allocs else (),
                alloc_rows=tuple(
                    row for row in self._app.tables["allocs"] if has_allocs and row[11] in shown
                ),
                serial=spec.serial,
                index=4711,
                server="server-2",
                region="europe",
                leader="server-1",
                servers=_KNOWN,
                overview=replace(OVERVIEW, nodes=self._app.node_counts),
                lately=LATELY,
                columns=table.columns,
                rows=tuple(rows[spec.start : spec.start + spec.count]),
                start=spec.start,
                matching=len(rows),
                searched=total,
                total=total,
            )
        )


class StageRunner:
    """Says what commands would print."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.ran: list[Sequence[str]] = []
        #: of each allocation.
        self.tasks = ["server"]
        self.source = JobSource(source=SOURCE)
        self.job = Job(
            id="billing", version=4, job_modify_index=4700, task_groups=(TaskGroup(name="group", count=6),)
        )
        self.answers = Answers(NOW_NS)
        self.source_warning = ""

    def command(self, words: Sequence[str], namespace: str = "") -> list[str]:
        """The arguments of a command."""
        return ["encamp", *words]

    def environment(self) -> dict[str, str]:
        """The environment of a command."""
        return {}

    async def report(self, words: Sequence[str], namespace: str = "") -> Report:
        """The report of a command."""
        self.ran.append(tuple(words))
        if words[:2] == ("alloc", "fs"):
            return [json.dumps(_files())]
        if words[:2] == ("job", "inspect"):
            return [SOURCE]
        if words[:3] in (("alloc", "status", "--"), ("node", "status", "--")):
            return status_of(words[0], words[3])
        return [WHY] if "why" in words else ["$ encamp " + " ".join(words), "", WHY]

    async def read(self, words: Sequence[str], namespace: str = "") -> str:
        """The same as text."""
        return "\n".join(render(await self.report(words, namespace)))

    async def ask(self, method: Operation[Any, Any], namespace: str = "", **fields: Any) -> Any:
        """The answer to a call."""
        if (answer := self.answers.to(method, self.job, fields)) is not None:
            return answer
        alloc = Allocation(
            id=fields.get("id", ""),
            name="",
            job_id="",
            task_group="",
            node_id="",
            task_states={name: TaskState(state=TaskStateName.RUNNING) for name in self.tasks},
        )
        regions = (Region(name="asia", servers=3, alive=2), Region(name="europe", servers=3, alive=3))
        schedules = tuple(
            Launches(namespace="default", job_id=self.job.id, group=group, next_ns=NOW_NS + 19 * 60 * _MINUTE)
            for group in self.job.schedules
        )
        known = {
            SERVER_MEMBERS.name: _servers(),
            REGION_LIST.name: REGION_LIST.response(regions=regions),
            ALERT_LIST.name: ALERT_LIST.response(
                alerts=(
                    Alert(id="job/default/checkout", summary="job checkout is restarting", job_id="checkout"),
                )
            ),
            JOB_GET.name: JOB_GET.response(job=self.job, health="healthy", schedules=schedules),
            JOB_SOURCE.name: JOB_SOURCE.response(submission=self.source),
            JOB_COMPARE_SOURCE.name: JOB_COMPARE_SOURCE.response(warning=self.source_warning),
            ALLOC_GET.name: ALLOC_GET.response(allocation=alloc),
        }
        if method.name not in known and method.name.endswith("List"):
            return method.response()
        return known[method.name]

    rows = Runner.rows
    permitted_rows = Runner.permitted_rows

    async def pages(self, method: Operation[Any, Any], namespace: str = "", **fields: Any) -> list[Any]:
        """A list of one page."""
        return [await self.ask(method, namespace, **fields)]

    async def forward(self, destination: Destination, port: str, on_problem: object) -> Any:
        """Nothing listens."""
        pair = port_pairs.parse(port)
        ports = [ForwardedPort(pair.local or 15432, pair.remote)]
        return SimpleNamespace(destination=destination, ports=ports, failure=None, close=lambda: None)

    async def follow(
        self, words: Sequence[str], namespace: str = "", check: bool = False, secret: str = ""
    ) -> AsyncIterator[list[str]]:
        """A log."""
        self.ran.append(tuple(words))
        yield [_searched_logs(words)] if "-json" in words else [line.decode() for line in _LOG]

    def close(self) -> None:
        """Nothing to end."""


class StageTui(Tui):
    """The UI on this stage."""

    zone = UTC
    feed: Any
    runner: Any

    def __init__(self, *, nodes: int = 40, **settings: Any) -> None:
        self.tables = {
            "jobs": _jobs(),
            "nodes": _nodes(nodes),
            "allocs": _allocs(nodes),
            "evals": _evals(),
            "deployments": _deployments(),
            "services": _services(),
        }
        if nodes <= 8:
            self.tables["nodes"] = [_holding(row, self.tables["allocs"]) for row in self.tables["nodes"]]
        self.node_counts = dict(Counter(row[5] for row in self.tables["nodes"]))
        super().__init__(Settings("10.0.0.2:4647", "operator.key"), **settings)
        self.trends = {
            "servers": 24 * [3],
            "nodes": 17 * [40] + 4 * [39] + 3 * [38],
            "jobs": 9 * [6] + 15 * [7],
            "allocs": [52, 52, 60, 60, 71, 71, 80, 80, 88, 97, 97, 97, 97, 97, 97, 97, 97, 84, 88, 93, 93, 90, 93, 93],
            "evals": [0, 0, 3, 0, 5, 0, 2, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9, 4, 0, 0, 1, 0, 0],
            "deployments": 2 * [0] + 8 * [1] + 9 * [0] + 5 * [1],
        }  # fmt: skip

    def make_runner(self, settings: Settings) -> Any:
        """Canned answers."""
        return StageRunner(settings)

    def make_stream(self, settings: Settings) -> Any:
        """Fixed tables."""
        return StageStream(self)

    def listen(self, listener: Any) -> None:
        """A few events."""
        listener.__self__.take(_events())

    def now_ns(self) -> int:
        """Always the same moment."""
        return NOW_NS
