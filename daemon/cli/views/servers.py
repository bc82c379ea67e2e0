"""Tables about the servers of a cluster. Pure."""

from collections.abc import Sequence

from daemon.cli.terminal.text import Cell, Report, Styled, boolean, pairs, short, status, table
from daemon.model.autopilot import AutopilotConfig
from daemon.model.server import ServerHealth
from plugins.durations import format_duration

_STYLE = {"alive": "green", "failed": "red"}


def members(servers: Sequence[ServerHealth], region: str, *, wan: bool = False, verbose: bool) -> Report:
    """The table of `server members`. `region`: that of servers that name none. `wan`: there are several."""
    header = ["Name", "Address", "Status", "Leader", "Version", "Datacenter"]
    rows: list[list[Cell]] = [
        [
            each.name,
            each.address,
            _status(each),
            boolean(each.leader),
            each.version,
            each.datacenter,
        ]
        for each in servers
    ]
    if wan or verbose:
        header.append("Region")
        rows = [[*row, each.region or region] for row, each in zip(rows, servers, strict=True)]
    if verbose:
        header += ["ID", "Raft Address", "Gossip"]
        rows = [
            [*row, each.id, each.raft_address, each.gossip] for row, each in zip(rows, servers, strict=True)
        ]
    return table(header, rows)


def peers(servers: Sequence[ServerHealth], *, verbose: bool) -> Report:
    """The table of `operator raft list-peers`."""
    rows: list[list[Cell]] = [
        [
            each.name,
            short(each.id, verbose),
            each.raft_address,
            "leader" if each.leader else "follower",
            boolean(each.voter),
            _status(each),
        ]
        for each in servers
    ]
    return table(["Node", "ID", "Address", "State", "Voter", "Status"], rows)


def health(servers: Sequence[ServerHealth], *, verbose: bool) -> Report:
    """The table of `operator autopilot health`."""
    rows: list[list[Cell]] = [
        [
            each.name,
            short(each.id, verbose),
            boolean(each.leader),
            boolean(each.voter),
            format_duration(each.last_contact_ns // 1_000_000 * 1_000_000)
            if each.last_contact_ns >= 0
            else "",
            str(each.last_index),
            status("healthy" if each.healthy else "unhealthy"),
        ]
        for each in servers
    ]
    header = ["Name", "ID", "Leader", "Voter", "Last Contact", "Last Index", "Health"]
    return table(header, rows)


def survivors(servers: Sequence[ServerHealth]) -> Report:
    """The servers with their status and last index, shown before one server continues alone."""
    rows: list[list[Cell]] = [
        [each.name, short(each.id), _status(each), str(each.last_index) if each.last_index else ""]
        for each in servers
    ]
    return table(["Name", "ID", "Status", "Index"], rows)


def autopilot(config: AutopilotConfig) -> Report:
    return pairs(
        [
            ("CleanupDeadServers", boolean(config.cleanup_dead_servers)),
            ("LastContactThreshold", format_duration(config.last_contact_threshold_ns)),
            ("MaxTrailingLogs", str(config.max_trailing_logs)),
            ("ServerStabilizationTime", format_duration(config.server_stabilization_time_ns)),
            ("ReplacedServerThreshold", format_duration(config.replaced_server_threshold_ns)),
            ("DeadServerLastContactThreshold", format_duration(config.dead_server_last_contact_threshold_ns)),
            ("MinQuorum", str(config.min_quorum)),
            ("ModifyIndex", str(config.modify_index)),
        ]
    )


def _status(server: ServerHealth) -> Cell:
    return Styled(server.status, _STYLE.get(server.status, ""))
