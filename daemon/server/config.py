"""ServerConfig: the settings of the server role. Pure."""

from pathlib import Path
from typing import Any

import msgspec

from daemon.config.settings import AclSettings, AuditSettings, ServerSettings
from daemon.model.security.vault import VaultSettings
from daemon.server.load_shedding import Limits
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


class ServerConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The settings that the server role gets from the agent's configuration."""

    dev: bool = False
    #: None: keep nothing on disk (-dev).
    data_dir: Path | None
    region: str = "global"
    #: of this server, for people.
    name: str = ""
    datacenter: str = ""
    limits: Limits = Limits()
    server: ServerSettings = ServerSettings()
    acl: AclSettings = AclSettings()
    #: without ACLs, HTTP requests may do everything.
    is_http_open: bool = False
    #: with its path filled in.
    audit: AuditSettings = AuditSettings()
    #: paths of the variables that nodes may show as Consul's keys.
    public_kv_prefixes: tuple[str, ...] = ()
    #: the real Vaults by name; none: secrets are variables.
    vaults: dict[str, VaultSettings] = {}
    #: for servers that join; see daemon/config/generated.py.
    inherited: dict[str, Any] = {}
    not_inherited: tuple[str, ...] = ()
    #: seconds after which a worker that does not answer is replaced.
    hang_s: float = 30.0
    #: None: this server stays alone.
    cluster: ClusterConfig | None = None
    #: the newest schema of log entries that this version reads; tests make it older.
    feature_level: int = SCHEMA
    #: changes with each boot of the machine.
    boot_id: str = ""
