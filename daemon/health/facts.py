"""What is known about a cluster, and what the rules that judge it have in common. Pure."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Literal

from daemon.api.diagnosis import Diagnosis
from daemon.api.ingress import RouteStatus
from daemon.api.node_list import NodeStub
from daemon.api.private_network import NetworkStatusResponse
from daemon.api.rebalance import UnmetSpreadsResponse
from daemon.model.base import NS_PER_S
from daemon.model.monitoring.alert import Alert
from daemon.model.monitoring.crashes import Crashes
from daemon.model.server import ServerHealth
from daemon.model.storage.backup import BackupRepository, BackupTarget
from daemon.model.storage.snapshots import BackupWriter
from daemon.model.storage.volume import DynamicVolume
from daemon.model.wording import span

#: a note is a choice that the operator may have made on purpose.
Level = Literal["ok", "note", "warning", "critical"]
LEVELS: tuple[Level, ...] = ("ok", "note", "warning", "critical")
Found = Iterator[tuple[Level, str, str]]
HOUR_NS = 3600 * NS_PER_S
DAY_NS = 24 * HOUR_NS
LISTED_MAX = 20
AGENT_LOG = "the agent's log there (`journalctl -u encamp`)"


@dataclass(frozen=True)
class Examined:
    """One agent. `ahead_s`: its clock against that of the command's machine."""

    name: str
    is_server: bool
    said: Diagnosis
    ahead_s: float = 0.0

    @property
    def keeps_crashing(self) -> bool:
        return bool(self.said.crashes.looping_for_ns(self.said.wall_ns))


@dataclass
class Facts:
    """What is known about a cluster, or about a part of it."""

    now_ns: int
    servers: Sequence[ServerHealth] = ()
    has_leader: bool = True
    nodes: Sequence[NodeStub] = ()
    #: the leader first.
    agents: list[Examined] = field(default_factory=list)
    #: name of an agent -> why it could not be examined.
    silent: dict[str, str] = field(default_factory=dict)
    #: those of the agent on the command's machine, if no examined agent explains why there is no leader.
    local_crashes: Crashes = field(default_factory=Crashes)
    #: ready nodes that were not asked.
    skipped: int = 0
    ca_expires_ns: int = 0
    targets: Sequence[BackupTarget] = ()
    repositories: Sequence[BackupRepository] = ()
    writer: BackupWriter | None = None
    volumes: Sequence[DynamicVolume] = ()
    #: name -> why it fails, or "". None: not known.
    notifiers: dict[str, str] | None = None
    routes: Sequence[RouteStatus] = ()
    #: the names of the approved ones, if there are routes.
    ingress_nodes: Sequence[str] = ()
    spreads: UnmetSpreadsResponse = field(default_factory=UnmetSpreadsResponse)
    #: None: not known.
    private_network: NetworkStatusResponse | None = None
    #: None: not known.
    alerts: Sequence[Alert] | None = None
    #: whose clock the `ahead_s` of the agents refers to, if they are to be compared with that and not with the first.
    reference_clock: str = ""

    def ago(self, time_ns: int) -> str:
        return f"{span(max(0, self.now_ns - time_ns) / NS_PER_S)} old"
