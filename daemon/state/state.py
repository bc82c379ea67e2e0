"""State: all that the cluster has agreed on. `apply` is the only writer; everything else reads. Pure.

Theory: the state is a pure function of the log. `apply` takes an entry's index and command, and returns what changed.
It reads no clock, creates no ids, and iterates over nothing whose order differs between processes. Rows are frozen
structs, so a reader may keep them. All reads between two applies see the same index, because nothing else runs in
between.

Not here: history, waiting for changes, access rights.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any

from daemon.model.alloc import Allocation, AllocBlock, AllocHealth, AllocOutline
from daemon.model.autopilot import AutopilotConfig
from daemon.model.base import decode
from daemon.model.enums import ClientStatus
from daemon.model.errors import InvalidInput, check
from daemon.model.job import EnvOverride, Job, JobSource
from daemon.model.monitoring.log_archive import JobLogs
from daemon.model.node import Node
from daemon.model.releases.deployment import Deployment
from daemon.model.runs.launch import Launches
from daemon.model.runs.one_off import Home
from daemon.model.scheduling.disruption import Grant
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.scaling import JobScaling
from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.model.security.variable import RootKey, SealedVariable, index_of
from daemon.model.server import ServerRecord
from daemon.model.storage.upload import TaskResult
from daemon.model.summary import JobSummary
from daemon.state import colocated_runs, job_logs, run_history, since
from daemon.state import commands as c
from daemon.state.acl import AclTables
from daemon.state.allocs.holdings import failed_since, holdings
from daemon.state.allocs.newest import Found, Wanted, newest
from daemon.state.apply.draft import Draft
from daemon.state.apply.once import apply_once
from daemon.state.apply.rules import APPLY
from daemon.state.apply.run_stops import stop_stranded_runs
from daemon.state.apply.suspects import withdraw_dismissed
from daemon.state.calendar import Calendar
from daemon.state.changes import Changes
from daemon.state.commands.base import SCHEMA
from daemon.state.databases import Databases
from daemon.state.job_index import Children, JobKey
from daemon.state.key_table import KeyTable
from daemon.state.private_network import PrivateNetworkView
from daemon.state.releases import Releases
from daemon.state.routes import Routes
from daemon.state.scopes import Scopes
from daemon.state.service_table import ServiceTable
from daemon.state.snapshots.incoming import read_pieces
from daemon.state.snapshots.snapshot import StateSnapshot
from daemon.state.snapshots.strict import decode_strict
from daemon.state.table import Table, name_shard
from daemon.state.tables import TOPICS, Membership, Tables
from daemon.state.uploads import Uploads
from daemon.state.volumes import Volumes
from daemon.state.write_table import WriteTable


class State:
    """The replicated state of one cluster."""

    def __init__(self, tables: Tables | None = None) -> None:
        self._tables = tables or Tables()
        #: not replicated, so no log entry may read it: silent nodes that this leader spares for now.
        self.unheard_nodes: frozenset[str] = frozenset()
        #: not replicated either: nodes whose heartbeat is overdue, although they are not down yet.
        self.overdue_nodes: frozenset[str] = frozenset()
        #: not replicated either: allocations that pass their checks, but respond to no request of their routes.
        self.hanging_allocs: frozenset[str] = frozenset()
        #: not replicated either: an ingress node can ask new instances for their first response.
        self.has_prober = False

    # writing -------------------------------------------------------------------------------------------

    def apply(self, index: int, command: c.Command) -> Changes:
        """Apply the entry at a place of the log. When `Changes.result` is an EncampError, only the index changed."""
        tables = self._tables
        check(index > self.log_index, "log entries are applied in order", index=index, applied=self.log_index)
        tables.shift += command.leap
        index += tables.shift
        tables.index = index
        tables.time_ns = max(tables.time_ns, command.time_ns)
        draft = Draft(tables, index, tables.time_ns)
        rule = APPLY[type(command)]
        if command.write_id is None:
            rule(draft, command)
        else:
            apply_once(draft, command, command.write_id, rule)
        if draft.replacement is not None:
            self._tables = draft.replacement
            return self.reset_changes()
        if draft.tables.services.silent and draft.tables.feature_level >= since.SUSPECTS:
            withdraw_dismissed(draft)
        if draft.tables.job_index.run_ids:
            stop_stranded_runs(draft)
        changes = draft.finish()
        return self.reset_changes() if draft.is_reset else changes

    def deleted_since_backup(self) -> dict[str, str]:
        """By accessor, the names of the tokens that only the backup which is being restored has."""
        incoming = self._tables.incoming
        if incoming is None:
            return {}
        gone = (token for token in incoming.tokens if token.accessor_id not in self._tables.tokens)
        return {token.accessor_id: token.name or token.accessor_id[:8] for token in gone}

    # whole ---------------------------------------------------------------------------------------------

    @property
    def index(self) -> int:
        """Index of the last change, as people see it; never goes back."""
        return self._tables.index

    @property
    def log_index(self) -> int:
        """Place in the log of the last entry applied; different from `index` after a backup was restored."""
        return self._tables.index - self._tables.shift

    @property
    def restored_index(self) -> int:
        """Index at which this state replaced a lost or an earlier one; 0: it never did."""
        return self._tables.restored_index

    @property
    def time_ns(self) -> int:
        """The leader's time of the last entry; never goes back."""
        return self._tables.time_ns

    @property
    def calendar(self) -> Calendar:
        """Converts times of the state to the time of day."""
        return self._tables.calendar

    @property
    def cluster_id(self) -> str:
        """Identity of the cluster; empty until the first leader has set it."""
        return self._tables.cluster_id

    @property
    def membership(self) -> Membership:
        """The members of the consensus, in its own encoding."""
        return self._tables.membership

    @property
    def feature_level(self) -> int:
        """The newest schema of log entries that every server can read."""
        return self._tables.feature_level

    @property
    def guards_ports(self) -> bool:
        """Whether a mapped port is private unless its job says otherwise."""
        return self._tables.guards_ports

    def servers(self) -> list[ServerRecord]:
        """The records that servers gave of themselves, by id."""
        return sorted(self._tables.servers.values(), key=lambda server: server.id)

    def server(self, server_id: str) -> ServerRecord | None:
        return self._tables.servers.get(server_id)

    def take_over(self, other: State) -> None:
        """Become another state, from the snapshot of another server. `other` must not be used any more."""
        self._tables = other._tables

    def table_index(self, table: str) -> int:
        """Log index of the last change of a table."""
        check(table in TOPICS, "there is no such table", table=table, tables=TOPICS)
        return self._tables.table_indexes.get(table, 0)

    def reset_changes(self) -> Changes:
        """The changes that tell consumers to read everything again."""
        changes = Changes(self.index, self.time_ns, reset=True)
        changes.tables = TOPICS
        return changes

    def snapshot(self) -> StateSnapshot:
        """A frozen copy of the current state, made in microseconds; another thread may encode it."""
        return StateSnapshot(self._tables)

    @classmethod
    def restore(cls, pieces: Iterable[bytes]) -> State:
        """The state in a snapshot's pieces.

        Raises: InvalidInput, when a piece is damaged, missing or of a later version.
        """
        state = cls()
        state._tables = read_pieces(pieces)
        return state

    # settings ------------------------------------------------------------------------------------------

    @property
    def scheduler_config(self) -> SchedulerConfig:
        return self._tables.scheduler_config

    @property
    def autopilot(self) -> AutopilotConfig:
        return self._tables.autopilot

    @property
    def scopes(self) -> Scopes:
        """Namespaces and node pools."""
        return Scopes(self._tables)

    @property
    def acl(self) -> AclTables:
        """Policies, roles and tokens."""
        return AclTables(self._tables)

    def table(self, name: str) -> Table[Any, Any]:
        """A table by its name in snapshots. Callers must not change it."""
        return self._tables.stored[name].rows

    @property
    def private_network(self) -> PrivateNetworkView:
        return PrivateNetworkView(self._tables)

    @property
    def routes(self) -> Routes:
        return Routes(self._tables)

    @property
    def databases(self) -> Databases:
        return Databases(self._tables)

    @property
    def volumes(self) -> Volumes:
        """Dynamic host volumes, and claims on them."""
        return Volumes(self._tables)

    @property
    def uploads(self) -> Uploads:
        return Uploads(self._tables)

    def result(self, alloc_id: str) -> TaskResult | None:
        return self._tables.results.get(alloc_id)

    @property
    def keys(self) -> KeyTable:
        """Keys of nodes and operators. Callers must not change it."""
        return self._tables.keys

    @property
    def services(self) -> ServiceTable:
        """The instances of all services. Callers must not change it."""
        return self._tables.services

    @property
    def variables(self) -> Variables:
        """Variables, and the keys that encrypt them."""
        return Variables(self._tables)

    @property
    def writes(self) -> WriteTable:
        """The latest write of each client. Callers must not change it."""
        return self._tables.writes

    # nodes ---------------------------------------------------------------------------------------------

    @property
    def restarting_nodes(self) -> Mapping[str, str]:
        """Id -> name of the nodes whose agent has announced a restart, and is not given up."""
        return self._tables.restarting_nodes

    def node(self, node_id: str) -> Node | None:
        return self._tables.nodes.get(node_id)

    @property
    def node_count(self) -> int:
        """The number of nodes, whatever their status."""
        return len(self._tables.nodes)

    def nodes(self) -> Iterator[Node]:
        """All nodes. Do not apply while iterating."""
        return self._tables.nodes.values()

    # jobs ----------------------------------------------------------------------------------------------

    @property
    def job_count(self) -> int:
        """How many jobs there are, including launches."""
        return len(self._tables.jobs)

    def job(self, namespace: str, job_id: str) -> Job | None:
        """The latest version of a job."""
        return self._tables.jobs.get((namespace, job_id))

    def jobs(self, namespace: str | None = None, prefix: str = "") -> Iterator[Job]:
        """Latest versions; of one namespace, or of all. Do not apply while iterating."""
        for job in self._tables.jobs.values():
            if (namespace is None or job.namespace == namespace) and job.id.startswith(prefix):
                yield job

    def system_jobs(self) -> list[Job]:
        """Latest versions of the jobs of type system."""
        return [job for job in map(self._tables.jobs.get, self._tables.job_index.system) if job is not None]

    def jobs_from(
        self, start: JobKey = ("", ""), *, children: bool = False
    ) -> Iterator[tuple[JobKey, Job, JobSummary]]:
        """Latest versions with their summaries, in the order of their keys, from `start` on."""
        jobs = self._tables.jobs
        summaries = self._tables.summaries
        for key in self._tables.job_index.since(start, children=children):
            shard = name_shard(key)
            job = jobs.shards[shard].get(key)
            if job is not None:
                yield key, job, summaries.shards[shard].get(key) or self.summary(*key)

    def children(self, namespace: str, parent_id: str) -> Children | None:
        """The children of a periodic or parameterized job; None when it has none. Do not keep it."""
        return self._tables.job_index.children((namespace, parent_id))

    def logs_of(self, namespace: str, job_id: str) -> JobLogs | None:
        """The archived logs of a job or, for a launch, of its parent."""
        return job_logs.logs_of(self._tables, namespace, job_id)

    def kept_logs(self, namespace: str, job_id: str) -> JobLogs | None:
        """The archived logs that nodes keep under this job."""
        return job_logs.kept_logs(self._tables, namespace, job_id)

    def runs_of(self, namespace: str, job_id: str) -> list[Job]:
        """The one-off and scheduled runs of a job, the oldest first. They are not among its `children`."""
        return self._tables.runs_of((namespace, job_id))

    def home_node(self, job: Job) -> str:
        return colocated_runs.home_node(self._tables, job)

    def home_of_run(self, run: Job, now_ns: int) -> Home | None:
        return colocated_runs.home_of_run(self._tables, run, now_ns)

    def outcome_of(self, run: Job) -> str:
        return run_history.outcome_of(self._tables, run)

    def launch_outcome(self, launch: Job) -> str:
        """Queued, running, complete, failed or stopped."""
        return run_history.launch_outcome(self._tables, launch)

    def launches(self, namespace: str, job_id: str) -> Launches | None:
        """When a job was and will be launched, and how its launches ended."""
        row = self._tables.launches.get((namespace, job_id))
        return run_history.with_restarts(self._tables, row) if row is not None else None

    def scaling(self, namespace: str, job_id: str) -> JobScaling | None:
        """The last changes of count of a job's groups."""
        return self._tables.scaling.get((namespace, job_id))

    def job_versions(self, namespace: str, job_id: str) -> tuple[Job, ...]:
        """All versions kept, newest first."""
        return self._tables.versions((namespace, job_id))

    def job_version(self, namespace: str, job_id: str, version: int) -> Job | None:
        return self._tables.version((namespace, job_id), version)

    def env_overrides(self, namespace: str, job_id: str) -> tuple[EnvOverride, ...]:
        return self._tables.env_overrides((namespace, job_id))

    def versions_with_values(self, namespace: str, job_id: str) -> tuple[Job, ...]:
        return self._tables.versions_with_values((namespace, job_id))

    def releases(self, namespace: str, job_id: str) -> Releases:
        return Releases(self._tables, (namespace, job_id))

    def job_source(self, namespace: str, job_id: str, version: int) -> JobSource | None:
        """The text that a version was made from."""
        return (self._tables.sources.get((namespace, job_id)) or {}).get(version)

    def summary(self, namespace: str, job_id: str) -> JobSummary:
        """The job's allocations, counted by status; empty for an unknown job."""
        found = self._tables.summaries.get((namespace, job_id))
        return found or JobSummary(job_id=job_id, namespace=namespace)

    # evaluations ---------------------------------------------------------------------------------------

    def eval(self, eval_id: str) -> Evaluation | None:
        return self._tables.evals.get(eval_id)

    def evals(self) -> Iterator[Evaluation]:
        """All evaluations. Do not apply while iterating."""
        return self._tables.evals.values()

    def evals_by_job(self, namespace: str, job_id: str) -> list[Evaluation]:
        """A job's evaluations, oldest first."""
        return self._tables.evals_of_job((namespace, job_id))

    def open_evals(self, namespace: str, job_id: str) -> list[Evaluation]:
        """Those that have not ended, oldest first."""
        return self._tables.open_evals((namespace, job_id))

    # deployments ---------------------------------------------------------------------------------------

    def deployment(self, deployment_id: str) -> Deployment | None:
        return self._tables.deployments.get(deployment_id)

    def deployments(self) -> Iterator[Deployment]:
        """All deployments. Do not apply while iterating."""
        return self._tables.deployments.rows.values()

    def active_deployments(self) -> list[Deployment]:
        """The active ones, oldest first."""
        return self._tables.deployments.active()

    def deployments_by_job(self, namespace: str, job_id: str) -> list[Deployment]:
        """A job's deployments, newest first."""
        return self._tables.deployments.of_job((namespace, job_id))

    def latest_deployment(self, namespace: str, job_id: str) -> Deployment | None:
        """A job's newest deployment, whatever its status."""
        return self._tables.deployments.latest((namespace, job_id))

    # allocations ---------------------------------------------------------------------------------------

    @property
    def alloc_count(self) -> int:
        """How many allocations are stored."""
        return self._tables.allocs.count

    def alloc(self, alloc_id: str) -> Allocation | None:
        return self._tables.allocs.get(alloc_id)

    def allocs_by_id(self, ids: list[str]) -> list[Allocation | None]:
        """Several allocations, found in one lookup, without their task states."""
        return self._tables.allocs.look_up(ids)

    def allocs(self) -> Iterator[Allocation]:
        """All allocations, each created as it is read. Do not apply while iterating."""
        return self._tables.allocs.all()

    def allocs_newest(self, start: int | None, wanted: Wanted, *, backwards: bool = False) -> Iterator[Found]:
        """Allocations from the create_index `start` on, newest first or backwards; each is created when needed.

        `wanted`: (namespace, job id) -> whether to include its allocations.
        """
        return newest(self._tables.allocs, start, wanted, backwards)

    def alloc_holdings(self) -> tuple[Iterator[AllocBlock], Iterator[Allocation]]:
        """All allocations that use room on nodes: blocks of those that run as placed, and the rest one by one.

        For counting usage again; far cheaper than `allocs`. Do not apply while iterating.
        """
        return holdings(self._tables.allocs)

    def failed_since(self, time_ns: int) -> Iterator[Allocation]:
        """Failed allocations that changed after that time."""
        return failed_since(self._tables.allocs, time_ns)

    def allocs_by_job(self, namespace: str, job_id: str, *, brief: bool = False) -> Iterator[Allocation]:
        """A job's allocations, each created as it is read. `brief`: running ones come without their task states."""
        return self._tables.allocs.by_job((namespace, job_id), brief)

    def alloc_reports(self, key: JobKey) -> Iterator[tuple[ClientStatus, AllocHealth | None, bytes, int]]:
        """What nodes have reported about a job, without creating its allocations."""
        return self._tables.allocs.reports(key)

    def alloc_outlines(self, namespace: str, job_id: str) -> Iterator[AllocOutline]:
        """A job's allocations, several times faster than by `allocs_by_job`."""
        return self._tables.allocs.outlines((namespace, job_id))

    def whole_alloc(self, outline: AllocOutline) -> Allocation:
        """The allocation with all its fields. The outline must be of the state as it is now."""
        alloc = self._tables.allocs.get(outline.id)
        assert alloc is not None, f"the outline of {outline.id} is outdated"
        return alloc

    def allocs_by_node(self, node_id: str) -> Iterator[Allocation]:
        """A node's allocations, ended ones too."""
        return self._tables.allocs.by_node(node_id)

    def allocs_present_on(self, node_id: str) -> Iterator[Allocation]:
        """The allocations that have not ended on this node."""
        return self._tables.allocs.present_on(node_id)

    def allocs_by_eval(self, eval_id: str) -> Iterator[Allocation]:
        """What one evaluation placed."""
        return self._tables.allocs.by_eval(eval_id)

    def node_alloc_versions(self, node_id: str) -> dict[str, int]:
        """Allocation id -> alloc_modify_index of all that the node must know. Restored data counts as new."""
        versions = self._tables.allocs.node_versions(node_id)
        restored = self.restored_index
        return {id_: max(index, restored) for id_, index in versions.items()} if restored else versions

    def all_live(self, namespace: str, job_id: str) -> bool:
        """True when the job has allocations and none of them has ended or must end. Creates no rows."""
        counts = self._tables.allocs.job_counts((namespace, job_id))
        return counts is not None and counts.live == sum(counts.versions.values())

    def restarting(self, key: JobKey, now_ns: int) -> list[str]:
        """Ids of a job's running allocations with a task that is being restarted, or has just crashed."""
        return self._tables.allocs.restarts.of_job(key, now_ns)

    def is_restarting(self, alloc: Allocation, now_ns: int) -> bool:
        """Whether `restarting` lists the allocation."""
        return self._tables.allocs.restarts.is_restarting(alloc, now_ns)

    def restarted(self, key: JobKey) -> Collection[str]:
        """Ids of a job's running allocations that have crashed, or are being restarted. Do not keep them."""
        return self._tables.allocs.restarts.ever(key)

    def grants(self, key: JobKey) -> Mapping[str, Grant]:
        """A job's recent permissions to stop or restart, by allocation id."""
        row = self._tables.disruptions.get(key)
        return row.grants if row is not None else {}

    def versions_in_use(self, namespace: str, job_id: str) -> list[int]:
        """Job versions that stored allocations refer to."""
        counts = self._tables.allocs.job_counts((namespace, job_id))
        return sorted(counts.versions) if counts else []

    def resolve_prefix(self, table: str, prefix: str) -> list[str]:
        """Ids of a table's rows that begin with the prefix, sorted, without duplicates."""
        return ids_with_prefix(self._tables, table, prefix)


def decode_entry(data: bytes) -> c.Command:
    """The command in a log entry's bytes.

    Raises: InvalidInput, when it is of a later version, or not an entry.
    """
    try:
        envelope = decode_strict(data, c.Envelope)
    except InvalidInput as error:
        schema = _schema_of(data)
        if schema is not None and schema > SCHEMA:
            raise InvalidInput(
                f"the log entry has schema {schema}, this version of encamp reads up to {SCHEMA}; "
                "start the version that wrote it, or a newer one",
                schema=schema,
            ) from error
        raise
    if envelope.schema > SCHEMA:
        raise InvalidInput(
            f"the log entry has schema {envelope.schema}, this version of encamp reads up to {SCHEMA}; "
            "start the version that wrote it, or a newer one",
            schema=envelope.schema,
        )
    return envelope.command


def _schema_of(data: bytes) -> int | None:
    try:
        entry: Any = decode(data, object)
    except InvalidInput:
        return None
    schema = entry.get("Schema") if isinstance(entry, dict) else None
    return schema if isinstance(schema, int) else None


_IDS: dict[str, Callable[[Tables], list[str]]] = {
    "jobs": lambda tables: [job.id for job in tables.jobs.values()],
    "nodes": lambda tables: [node.id for node in tables.nodes.values()],
    "evals": lambda tables: [evaluation.id for evaluation in tables.evals.values()],
    "deployments": lambda tables: [row.id for row in tables.deployments.rows.values()],
}


def ids_with_prefix(tables: Tables, table: str, prefix: str) -> list[str]:
    """Ids of a table's rows that begin with the prefix, sorted, without duplicates."""
    if table == "allocs":
        return tables.allocs.with_prefix(prefix)
    check(table in _IDS, "ids of this table have no prefix", table=table)
    return sorted({each for each in _IDS[table](tables) if each.startswith(prefix)})


class Variables:
    """A view of the tables. Do not keep it."""

    def __init__(self, tables: Tables) -> None:
        self._tables = tables

    def get(self, namespace: str, path: str) -> SealedVariable | None:
        return self._tables.variables.get((namespace, path))

    def below(self, prefix: str, namespace: str | None = None) -> list[SealedVariable]:
        """The variables whose paths begin with the prefix, by namespace and path; None: of all namespaces."""
        matching = (
            variable
            for variable in self._tables.variables.values()
            if variable.path.startswith(prefix) and namespace in (None, variable.namespace)
        )
        return sorted(matching, key=lambda variable: variable.key)

    def index(self, namespace: str, path: str) -> int:
        """Index of the last change of a variable. For one that does not exist, of the last change of any."""
        variable = self.get(namespace, path)
        return (
            variable.modify_index if variable is not None else self._tables.table_indexes.get("variables", 0)
        )

    @property
    def root_keys(self) -> list[RootKey]:
        """All root keys, the newest first: this one encrypts."""
        rows = self._tables.root_keys.values()
        return sorted(rows, key=lambda key: (-key.create_time_ns, key.id))

    def has_root_key(self, key_id: str) -> bool:
        """Whether a root key still exists."""
        return key_id in self._tables.root_keys

    @property
    def arriving_root_keys(self) -> list[RootKey]:
        """The root keys in a backup that is being restored."""
        incoming = self._tables.incoming
        return incoming.root_keys if incoming is not None else []

    @property
    def root_keys_index(self) -> int:
        """Index of the last change of the root keys; 0: there are none yet."""
        return index_of(self._tables.root_keys.values())
