"""The shapes of servers, and of the settings that operators change. Pure."""

from typing import Any

from daemon.config.keys import split
from daemon.model.autopilot import AutopilotConfig
from daemon.model.scheduling.scheduler_config import PreemptionConfig, SchedulerConfig
from daemon.model.security.key import EnrolledKey
from daemon.model.security.variable import RootKey
from daemon.model.server import UNOPENED_ADDRESS, ServerHealth
from daemon.nomad_json.shapes import shape
from daemon.nomad_json.write import ZERO_TIME, time_text
from plugins.durations import format_duration

#: the index that is shown for settings that were never written. Nomad writes its defaults at its start, so clients
#: take 0 and 1 for stale. No write has this index: it belongs to the entries with which a cluster begins.
UNWRITTEN_INDEX = 2
#: encamp's gossip is not Serf, and speaks none of its versions.
SERF_VERSIONS = {f"{part}{bound}": 0 for part in ("Protocol", "Delegate") for bound in ("Min", "Max", "Cur")}


def _indexes(config: SchedulerConfig | AutopilotConfig, found: dict[str, Any]) -> None:
    found["CreateIndex"] = config.create_index or UNWRITTEN_INDEX
    found["ModifyIndex"] = config.modify_index or UNWRITTEN_INDEX


shape(SchedulerConfig, constants={"NodeLimitForFeasibilityChecks": 0}, finish=_indexes)
shape(PreemptionConfig, keys={"sysbatch_scheduler_enabled": "SysBatchSchedulerEnabled"})
shape(
    AutopilotConfig,
    durations=tuple(name for name in AutopilotConfig.__struct_fields__ if name.endswith("_ns")),
    constants=dict.fromkeys(
        ("EnableRedundancyZones", "DisableUpgradeMigration", "EnableCustomUpgrades"), False
    ),
    finish=_indexes,
)
shape(EnrolledKey, times=("enrolled_at_ns", "revoked_at_ns"))


def _address(server: ServerHealth) -> str:
    return server.address if server.address and "/" not in server.address else UNOPENED_ADDRESS


def member_json(server: ServerHealth, region: str) -> dict[str, Any]:
    """A server as a member of the gossip. Its address is that of its RPC, by which servers of encamp are joined."""
    host, port = split(_address(server))
    region = server.region or region
    tags = {
        "role": "nomad",
        "region": region,
        "dc": server.datacenter,
        "build": server.version,
        "id": server.id,
    }
    status = server.gossip or server.status
    return {
        "Name": f"{server.name}.{region}",
        "Addr": host,
        "Port": int(port or 0),
        "Status": status if status in ("failed", "left") else "alive",
        **SERF_VERSIONS,
        "Tags": tags | {"rpc_addr": host, "port": port or "0", "raft_vsn": "3", "vsn": "1"},
    }


def peer_json(server: ServerHealth) -> dict[str, Any]:
    """A server in the Raft configuration."""
    return {
        "ID": server.id,
        "Node": server.name,
        "Address": _address(server),
        "Leader": server.leader,
        "Voter": server.voter,
        "RaftProtocol": "3",
    }


def health_json(server: ServerHealth) -> dict[str, Any]:
    """A server as the autopilot sees it."""
    return {
        "ID": server.id,
        "Name": server.name,
        "Address": _address(server),
        "SerfStatus": server.gossip or server.status,
        "Version": server.version,
        "Leader": server.leader,
        "LastContact": format_duration(server.last_contact_ns),
        "LastTerm": max(0, server.last_term),
        "LastIndex": server.last_index,
        "Healthy": server.healthy,
        "Voter": server.voter,
        "StableSince": time_text(server.stable_since_ns) or ZERO_TIME,
    }


def root_key_json(key: RootKey, *, is_active: bool) -> dict[str, Any]:
    """A root key without anything secret."""
    return {
        "KeyID": key.id,
        "Algorithm": "aes256-gcm",
        "CreateTime": key.create_time_ns,
        "CreateIndex": key.modify_index,
        "ModifyIndex": key.modify_index,
        "State": "active" if is_active else "inactive",
        "PublishTime": key.signs_from_ns,
    }
