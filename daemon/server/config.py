"""ServerConfig: the settings of the server role. Pure."""

from __future__ import annotations

from pathlib import Path

import msgspec

from daemon.config.settings import AuditSettings
from daemon.model.vault import VaultSettings
from daemon.rpc.timeouts import BEAT_S, EXPIRY_S, RESTART_GRACE_S
from daemon.server.admission import Limits
from daemon.server.gc.rules import Ages
from daemon.state.commands.base import SCHEMA


class ClusterConfig(msgspec.Struct, frozen=True, kw_only=True):
    """How a server finds the others, and how they find it."""

    name: str = ""
    datacenter: str = ""
    #: `host:port` for the other servers; a port that is 0 in the configuration is known only after binding.
    rpc_address: str = ""
    raft_address: str = ""
    #: RPC addresses of servers to join.
    retry_join: tuple[str, ...] = ()
    #: RPC addresses of servers of other regions.
    retry_join_wan: tuple[str, ...] = ()
    #: how many servers must have found each other before a cluster is founded; 0: never found one, only join.
    bootstrap_expect: int = 1


class BackupConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Backups that a server writes by itself."""

    directory: Path
    interval_s: float = 3600.0
    #: how many are kept.
    retain: int = 24


class AclConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Access control, and where its objects are written."""

    enabled: bool = False
    #: "": each region has its own namespaces, pools, policies and tokens.
    authoritative_region: str = ""
    token_min_expiration_ttl_s: float = 60.0
    token_max_expiration_ttl_s: float = 24 * 3600.0
    #: how long a token is kept after it has expired.
    token_gc_threshold_s: float = 3600.0


class Liveness(msgspec.Struct, frozen=True, kw_only=True):
    """How long nodes may be silent."""

    #: the interval of heartbeats in a small cluster, and the time by which one may be late.
    beat_s: float = BEAT_S
    grace_s: float = EXPIRY_S - BEAT_S
    #: the least time that a new leader gives every node to find it.
    failover_s: float = 0.0
    #: after an agent has stopped in an orderly way.
    restart_grace_s: float = RESTART_GRACE_S


class ServerConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The settings that the server role gets from the agent's configuration."""

    #: None: keep nothing on disk (-dev).
    data_dir: Path | None
    region: str = "global"
    #: of this server, for people.
    name: str = ""
    datacenter: str = ""
    workers: int = 1
    ages: Ages = Ages()
    collect_interval_s: float = 300.0
    #: every job may read all variables of its namespace.
    jobs_read_all_variables: bool = False
    job_max_priority: int = 100
    limits: Limits = Limits()
    acl: AclConfig = AclConfig()
    #: without ACLs, HTTP requests may do everything.
    is_http_open: bool = False
    #: with its path filled in.
    audit: AuditSettings = AuditSettings()
    #: "": the identities of tasks have no issuer.
    oidc_issuer: str = ""
    #: paths of the variables that nodes may show as Consul's keys.
    public_kv_prefixes: tuple[str, ...] = ()
    #: the real Vaults by name; none: secrets are variables.
    vaults: dict[str, VaultSettings] = {}
    #: seconds after which a worker that does not answer is replaced.
    hang_s: float = 30.0
    liveness: Liveness = Liveness()
    #: None: this server stays alone.
    cluster: ClusterConfig | None = None
    #: None: only operators make backups.
    backups: BackupConfig | None = None
    #: the newest schema of log entries that this version reads; tests make it older.
    feature_level: int = SCHEMA
