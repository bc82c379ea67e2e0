"""Tables: all rows of the state, with the indexes that must change with them. Pure.

Theory: rows are frozen, and a change replaces them. `Tables` has no rules: the modules in daemon/state/apply decide
what may change, and write through a `Draft`. A snapshot contains exactly what `freeze` returns; the rest is rebuilt
from it.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

from daemon.api.acl import POLICIES, ROLES, TOKENS
from daemon.api.alerts import NOTIFIERS
from daemon.api.login import AUTH_METHODS, BINDING_RULES
from daemon.api.namespaces import NAMESPACES
from daemon.api.node_pools import NODE_POOLS
from daemon.api.quotas import QUOTAS
from daemon.api.resource import Resource
from daemon.api.resources import PLAIN_RESOURCES
from daemon.model.autopilot import AutopilotConfig
from daemon.model.job import EnvOverride, Job, JobSource
from daemon.model.monitoring.alert import LostNode, Reported, Silence, StoredNotifier, Uptime
from daemon.model.monitoring.failure import JobFailures
from daemon.model.monitoring.log_archive import JobLogs
from daemon.model.monitoring.usage import FormerNodes
from daemon.model.networking.ingress import FailingRoutes, HostCertificate, IngressSettings, ServedPages
from daemon.model.networking.intention import Intention
from daemon.model.networking.maintenance import JobPages
from daemon.model.networking.private_network import EnabledNetwork, Member
from daemon.model.networking.service import ServiceInstance
from daemon.model.node import Node, RemovedNode
from daemon.model.patching import Patching
from daemon.model.releases.deployment import Deployment
from daemon.model.releases.encrypted_env import EncryptedValue
from daemon.model.releases.env_overrides import WaitingEnv
from daemon.model.releases.history import ReleaseHistory
from daemon.model.releases.purges import FullPurge
from daemon.model.releases.rehearsal import JobRehearsals
from daemon.model.releases.rollout import Rollout
from daemon.model.runs.launch import Launches
from daemon.model.scheduling.disruption import JobDisruptions
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.quota import QuotaUsed, StoredQuota
from daemon.model.scheduling.rebalance import AutoRebalance, Rebalance
from daemon.model.scheduling.scaling import JobScaling
from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.model.scopes import DeletedNamespace, Namespace, NodePool
from daemon.model.security.acl import AclRole, Bootstrapped, ParsedPolicy, SealedToken
from daemon.model.security.authority import Authority
from daemon.model.security.join_token import JoinToken
from daemon.model.security.key import EnrolledKey
from daemon.model.security.login import BindingRule, SealedAuthMethod
from daemon.model.security.registry_login import SealedRegistryLogin
from daemon.model.security.variable import RootKey, SealedVariable
from daemon.model.security.vault import VaultGrant
from daemon.model.server import AuthorityRecord, ServerRecord
from daemon.model.storage.backup import BackupRepository
from daemon.model.storage.csi import ControllerCall, CSIAttachment, CSIVolume
from daemon.model.storage.database import Database
from daemon.model.storage.snapshots import BackupWriter
from daemon.model.storage.upload import TaskResult, Upload
from daemon.model.storage.volume import DynamicVolume, JobBindings, ReservedRoom, VolumeClaim
from daemon.model.summary import JobSummary
from daemon.model.write import Written
from daemon.state.allocs.node_codes import GONE, NodeCodes
from daemon.state.allocs.rows import ConditionPatch, Patch, Row, StoredBlock
from daemon.state.allocs.table import AllocTable, JobKey
from daemon.state.calendar import Calendar
from daemon.state.csi_table import VolumeNodeTable
from daemon.state.deployments import DeploymentTable
from daemon.state.job_index import JobIndex
from daemon.state.key_table import KeyTable
from daemon.state.service_table import ServiceTable
from daemon.state.table import ID_SHARDS, Table, id_shard, name_shard, one_shard
from daemon.state.token_table import TokenTable
from daemon.state.write_table import WriteTable

#: inserts a row of a snapshot. It gets the tables as an argument: with a reference cycle, a replaced state would stay
#: in memory.
Load = Callable[["Tables", Any], object]
#: number of shards and shard function: for few rows, for keys made of names, and for UUIDs.
_FEW, _NAMES, _IDS = (1, one_shard), (64, name_shard), (ID_SHARDS, id_shard)


class Stored(NamedTuple):
    """How the rows of a table are written to a snapshot and read from it."""

    rows: Table[Any, Any]
    row_type: Any
    #: None: the reader loads all rows at once, at the end.
    load: Load | None
    #: (key, row) -> what is written.
    dump: Callable[[Any, Any], Any]


class Arriving(Protocol):
    """A backup that is being restored; snapshots that are taken meanwhile must contain these fields."""

    id: str
    parts: list[bytes]

    @property
    def root_keys(self) -> list[RootKey]:
        """The keys that its variables need, as far as they have arrived."""
        ...

    @property
    def tokens(self) -> list[SealedToken]: ...


@dataclass(frozen=True, slots=True)
class Membership:
    """The members of the consensus, in its own encoding, and the place in the log that set them."""

    index: int = 0
    members: bytes = b""


def _job_key(row: Any) -> JobKey:
    return row.namespace, row.job_id


class JobEvals:
    """Evaluations of one job."""

    __slots__ = ("ids", "open")

    def __init__(self) -> None:
        self.ids: dict[str, None] = {}
        #: evaluations that have not ended.
        self.open: set[str] = set()


class Tables:
    """Rows and indexes."""

    def __init__(self) -> None:
        self.index = 0
        #: indexes are places in the log plus this number, which grows when a state replaces another.
        self.shift = 0
        #: index at which this state replaced a lost or an earlier one; 0: it never did.
        self.restored_index = 0
        self.incoming: Arriving | None = None
        self.time_ns = 0
        self.calendar = Calendar()
        self.cluster_id = ""
        self.membership = Membership()
        #: the newest schema of entries that every server can read.
        self.feature_level = 1
        #: mapped ports are private by default. Only a new cluster gets that, because an upgrade must close nothing.
        self.guards_ports = False
        self.scheduler_config = SchedulerConfig()
        self.autopilot = AutopilotConfig()
        #: topic -> index of its last change.
        self.table_indexes: dict[str, int] = {}
        self.job_index = JobIndex()
        self.codes = NodeCodes()
        self._job_evals: dict[JobKey, JobEvals] = {}
        #: all tables by their names in snapshots, in the order in which they are written.
        self.stored: dict[str, Stored] = {}
        self._declare_tables()
        self._declare_work_tables()

    def _declare_tables(self) -> None:
        """Name, row type, key and topic of each table. Snapshots, drafts and blocking queries follow from them."""
        table, of, indexed = self._table, self._table_of, self._indexed
        # fmt: off
        self.servers = table("servers", ServerRecord, lambda row: row.id, "cluster", _FEW)
        self.copied_from = table("copied_from", AuthorityRecord, lambda row: "", "cluster", _FEW)
        self.namespaces = of(NAMESPACES, Namespace)
        self.deleted_namespaces = table(
            "deleted_namespaces", DeletedNamespace, lambda row: row.name, "settings", _FEW)
        self.node_pools = of(NODE_POOLS, NodePool)
        self.quotas = of(QUOTAS, StoredQuota)
        self.quota_usage = table("quota_usage", QuotaUsed, lambda row: row.name, "quota_usage", _FEW)
        self.policies = of(POLICIES, ParsedPolicy)
        self.roles = of(ROLES, AclRole)
        self.tokens = TokenTable()
        indexed(TOKENS.table, SealedToken, self.tokens, TOKENS.topic,
                lambda tables, row: tables.tokens.put(row.accessor_id, row))
        self.bootstrapped = table("acl_bootstrap", Bootstrapped, lambda row: "", "tokens", _FEW)
        self.auth_methods = of(AUTH_METHODS, SealedAuthMethod)
        self.binding_rules = of(BINDING_RULES, BindingRule)
        self.vault_grants = table("vault_grants", VaultGrant, lambda row: row.key, "policies", _FEW)
        self.authorities = table("authorities", Authority, lambda row: row.name, "authorities", _FEW)
        self.join_tokens = table("join_tokens", JoinToken, lambda row: row.id, "keys", _FEW)
        self.csi_volumes = table("csi_volumes", CSIVolume, lambda row: "/".join(row.key), "csi", _FEW)
        self.csi_attachments: VolumeNodeTable[CSIAttachment] = VolumeNodeTable()
        indexed("csi_attachments", CSIAttachment, self.csi_attachments, "csi",
                lambda tables, row: tables.csi_attachments.put((*row.key, row.node_id), row))
        self.csi_calls: VolumeNodeTable[ControllerCall] = VolumeNodeTable()
        indexed("csi_calls", ControllerCall, self.csi_calls, "csi",
                lambda tables, row: tables.csi_calls.put((*row.key, row.node_id), row))
        self.backup_repositories = table("backup_repositories", BackupRepository, lambda row: row.key, "volumes", _FEW)
        self.backup_writer = table("backup_writer", BackupWriter, lambda row: "", "volumes", _FEW)
        self.notifiers = of(NOTIFIERS, StoredNotifier)
        self.reported = table("reported", Reported, lambda row: (row.notifier, row.alert.id), "alerts")
        self.silences = table("silences", Silence, lambda row: row.key, "alerts", _FEW)
        self.lost_nodes = table("lost_nodes", LostNode, lambda row: row.id, "alerts", _FEW)
        self.removed_nodes = table("removed_nodes", RemovedNode, lambda row: row.id, "keys", _FEW)
        self.failing_routes = table("failing_routes", FailingRoutes, _job_key, "jobs", _FEW)
        self.served_pages = table("served_pages", ServedPages, _job_key, "ingress", _FEW)
        self.job_pages = table("job_pages", JobPages, _job_key, "jobs", _FEW)
        self.uptime = table("uptime", Uptime, lambda row: "", "uptime", _FEW)
        self.ingress = table("ingress", IngressSettings, lambda row: "", "ingress", _FEW)
        self.network = table("network", EnabledNetwork, lambda row: "", "network", _FEW)
        self.network_members = table("network_members", Member, lambda row: row.peer.node_id, "network", _FEW)
        self.certificates = table("certificates", HostCertificate, lambda row: row.id, "ingress")
        self.registry_logins = table(
            "registry_logins", SealedRegistryLogin, lambda row: row.key, "registry_logins", _FEW)
        self.encrypted_values = table("encrypted_values", EncryptedValue, lambda row: row.key, "encrypted_values")
        self.waiting_env = table("waiting_env", WaitingEnv, lambda row: row.key, "encrypted_values", _FEW)
        self.databases = table("databases", Database, lambda row: row.key, "databases", _FEW)
        #: tables whose rows have a `secret` that a root key has encrypted.
        self.with_secrets: list[Table[str, Any]] = [
            self.tokens, self.auth_methods, self.authorities, self.csi_volumes, self.backup_repositories,
            self.notifiers, self.ingress, self.certificates, self.registry_logins, self.encrypted_values,
            self.databases]
        self.root_keys = table("root_keys", RootKey, lambda row: row.id, "variables", _FEW)
        self.variables = table("variables", SealedVariable, lambda row: row.key, "variables")
        self.intentions = table("intentions", Intention, lambda row: row.key, "intentions")
        self.uploads = table("uploads", Upload, lambda row: row.key, "uploads")
        self.results = table("results", TaskResult, lambda row: row.alloc_id, "results", _IDS)
        for resource in PLAIN_RESOURCES:
            of(resource, resource.row)
        # fmt: on

    def _declare_work_tables(self) -> None:
        """Jobs, nodes, and what refers to them."""
        table, indexed = self._table, self._indexed
        # fmt: off
        self.jobs = table("jobs", Job, lambda row: row.key, "jobs", load=Tables.put_job)
        #: earlier versions, newest first, without the latest.
        self.old_versions = table("old_versions", tuple[Job, ...], lambda row: row[0].key, "jobs")
        #: keys of the stopped jobs that are purged when their tasks have ended.
        self.purges = table("purges", tuple[str, str], lambda row: row, "jobs", _FEW)
        self.full_purges = table("full_purges", FullPurge, _job_key, "jobs", _FEW)
        self.summaries = table("summaries", JobSummary, _job_key, "summaries")
        self.rollouts = table("rollouts", Rollout, lambda row: row.key, "rollouts")
        self.launches = table("launches", Launches, _job_key, "launches")
        self.schedules = table("schedules", Launches, lambda row: row.schedule_key, "launches")
        self.rehearsals = table("rehearsals", JobRehearsals, _job_key, "rehearsals", _FEW)
        self.failures = table("failures", JobFailures, _job_key, "failures")
        self.job_logs = table("job_logs", JobLogs, _job_key, "failures")
        self.scaling = table("scaling", JobScaling, _job_key, "scaling")
        self.disruptions = table("disruptions", JobDisruptions, _job_key, "disruptions")
        self.rebalance = table("rebalance", Rebalance, lambda row: "", "rebalance", _FEW)
        self.auto_rebalance = table("auto_rebalance", AutoRebalance, lambda row: "", "rebalance", _FEW)
        self.patching = table("patching", Patching, lambda row: "", "nodes", _FEW)
        self.former_nodes = table("former_nodes", FormerNodes, _job_key, "former_nodes")
        self.volumes = table("volumes", DynamicVolume, lambda row: row.key, "volumes")
        self.reserved_room = table("reserved_room", ReservedRoom, lambda row: row.key, "volumes", _FEW)
        self.release_histories = table("release_histories", ReleaseHistory, _job_key, "jobs")
        self.bindings = table("bindings", JobBindings, _job_key, "volumes")
        #: claims of a job's sticky groups.
        self.claims = table("claims", tuple[VolumeClaim, ...], lambda row: _job_key(row[0]), "volumes")
        self.nodes = table("nodes", Node, lambda row: row.id, "nodes", _IDS, load=Tables.put_node)
        #: id -> name of the nodes whose agent is restarting.
        self.restarting_nodes: dict[str, str] = {}
        self.evals = table("evals", Evaluation, lambda row: row.id, "evals", _IDS, load=Tables.put_eval)
        #: version -> source, for each job. Sources do not contain their key, so it is written with them.
        self.sources: Table[JobKey, dict[int, JobSource]] = Table(*_NAMES)
        indexed("sources", tuple[JobKey, list[tuple[int, JobSource]]], self.sources, "jobs",
                lambda tables, row: tables.sources.put(row[0], dict(row[1])),
                dump=lambda key, row: (key, sorted(row.items())))
        self.deployments = DeploymentTable()
        indexed("deployments", Deployment, self.deployments.rows, "deployments",
                lambda tables, row: tables.deployments.put(row))
        self.keys = KeyTable()
        indexed("keys", EnrolledKey, self.keys.rows, "keys", lambda tables, row: tables.keys.put(row))
        self.services = ServiceTable(self.nodes)
        indexed("services", tuple[ServiceInstance, ...], self.services.rows, "services",
                lambda tables, row: tables.services.load(row, tables.index))
        self.writes = WriteTable()
        indexed("writes", Written, self.writes.rows, "cluster", None)
        self.allocs = AllocTable(self.codes)
        indexed("blocks", StoredBlock, self.allocs.blocks, "allocs", None)
        indexed("rows", Row, self.allocs.rows, "allocs", None)
        indexed("patches", Patch | ConditionPatch, self.allocs.patches, "allocs", None)
        # fmt: on

    def _table[V, K](
        self,
        name: str,
        row_type: type[V],
        key: Callable[[V], K],
        topic: str,
        shards: tuple[int, Any] = _NAMES,
        load: Load | None = None,
    ) -> Table[K, V]:
        """Declare a table. `load`: how a row of a snapshot is inserted, if other indexes must follow."""
        rows: Table[K, V] = Table(*shards)
        rows.key_of = key
        self._indexed(name, row_type, rows, topic, load or (lambda tables, row: rows.put(key(row), row)))
        return rows

    def _table_of[V](self, resource: Resource[Any], row_type: type[V]) -> Table[str, V]:
        """Declare the table of a resource. Its rows may have more fields than clients get."""
        return self._table(resource.table, row_type, resource.key_of, resource.topic, _FEW)

    def _indexed(self, name: str, row_type: Any, rows: Table[Any, Any], topic: str, load: Load | None,
                 dump: Callable[[Any, Any], Any] = lambda key, row: row) -> None:  # fmt: skip
        """Declare a table whose class keeps indexes beside its rows."""
        rows.name, rows.topic = name, topic
        self.stored[name] = Stored(rows, row_type, load, dump)

    def carry_over(self, old: Tables, *names: str) -> None:
        """Replace these tables by those of another state, for snapshots too."""
        for name in names:
            setattr(self, name, getattr(old, name))
            self.stored[name] = old.stored[name]

    def runs_of(self, parent: JobKey) -> list[Job]:
        """The runs of a job, the oldest first."""
        namespace, _ = parent
        runs = (self.jobs.get((namespace, run_id)) for run_id in self.job_index.run_ids.get(parent, ()))
        return sorted(filter(None, runs), key=lambda run: run.create_index)

    def versions(self, key: JobKey) -> tuple[Job, ...]:
        """The kept versions of a job, the newest first."""
        latest = self.jobs.get(key)
        return (latest, *(self.old_versions.get(key) or ())) if latest is not None else ()

    def version(self, key: JobKey, number: int) -> Job | None:
        for job in self.versions(key):
            if job.version == number:
                return job
        return None

    def put_job(self, job: Job) -> None:
        """Insert or replace the latest version."""
        self.job_index.changed(self.jobs.get(job.key), job)
        self.jobs.put(job.key, job)

    def env_overrides(self, key: JobKey) -> tuple[EnvOverride, ...]:
        """The overrides of a job, also if it does not exist yet."""
        if (job := self.jobs.get(key)) is not None:
            return job.env_overrides
        waiting = self.waiting_env.get(key)
        return waiting.overrides if waiting is not None else ()

    def versions_with_values(self, key: JobKey) -> tuple[Job, ...]:
        """Those whose encrypted values the next version can have: the kept ones, or what a purge has left."""
        waiting = self.waiting_env.get(key)
        return (waiting.purged,) if waiting is not None and waiting.purged is not None else self.versions(key)

    def pop_job(self, key: JobKey) -> None:
        self.job_index.changed(self.jobs.pop(key), None)

    def put_node(self, node: Node) -> None:
        """Insert or replace."""
        self.nodes.put(node.id, node)
        self.codes.set_epoch(node.id, node.epoch)
        if node.restart is not None and not node.lost:
            self.restarting_nodes[node.id] = node.name
        else:
            self.restarting_nodes.pop(node.id, None)

    def pop_node(self, node_id: str) -> None:
        self.nodes.pop(node_id)
        self.codes.set_epoch(node_id, GONE)
        self.restarting_nodes.pop(node_id, None)

    def put_eval(self, after: Evaluation) -> None:
        """Insert or replace. The job of an evaluation never changes."""
        self.evals.put(after.id, after)
        key = (after.namespace, after.job_id)
        found = self._job_evals.get(key)
        if found is None:
            found = self._job_evals[key] = JobEvals()
        found.ids[after.id] = None
        if after.terminal:
            found.open.discard(after.id)
        else:
            found.open.add(after.id)

    def pop_eval(self, evaluation: Evaluation) -> None:
        self.evals.pop(evaluation.id)
        key = (evaluation.namespace, evaluation.job_id)
        found = self._job_evals[key]
        del found.ids[evaluation.id]
        found.open.discard(evaluation.id)
        if not found.ids:
            del self._job_evals[key]

    def evals_of_job(self, key: JobKey) -> list[Evaluation]:
        """A job's evaluations, oldest first."""
        return self._oldest_first(self._job_evals[key].ids) if key in self._job_evals else []

    def open_evals(self, key: JobKey) -> list[Evaluation]:
        """Those that have not ended. A batch job has one that has ended for each of its allocations."""
        return self._oldest_first(self._job_evals[key].open) if key in self._job_evals else []

    def _oldest_first(self, eval_ids: Iterable[str]) -> list[Evaluation]:
        return sorted(filter(None, map(self.evals.get, eval_ids)), key=lambda row: (row.create_index, row.id))

    def eval_counts(self, key: JobKey) -> tuple[int, int]:
        """(all, not ended) evaluations of a job."""
        found = self._job_evals.get(key)
        return (len(found.ids), len(found.open)) if found is not None else (0, 0)


#: the names under which changes are reported, as `State.table_index` takes them.
TOPICS = tuple(sorted({each.rows.topic for each in Tables().stored.values()}))
