"""Messages with which `encamp cluster status` examines single agents. Pure."""

from typing import Any, ClassVar

from daemon.api.access import InCluster, Servers, Target
from daemon.api.base import Answer, IdQuery, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.monitoring.crashes import Crashes
from daemon.model.monitoring.fault import Fault


class DiagnoseRequest(Query, frozen=True, kw_only=True):
    """`listeners`: the `host:port` to which the agent shall try to connect."""

    listeners: tuple[str, ...] = ()


class Disk(Wire, frozen=True, kw_only=True):
    """A file system, by one of the directories that the agent uses on it. `problem`: why that cannot be used."""

    path: str
    #: the other directories on it.
    others: tuple[str, ...] = ()
    device: int = 0
    free_bytes: int = 0
    total_bytes: int = 0
    free_inodes: int = 0
    total_inodes: int = 0
    problem: str = ""


class HostNote(Wire, frozen=True, kw_only=True):
    """A setting of a machine that its operator may want to change."""

    text: str
    advice: str
    commands: tuple[str, ...] = ()

    @property
    def remedy(self) -> str:
        return "\n    ".join([self.advice, *self.commands])


class Diagnosis(Answer, frozen=True, kw_only=True):
    """What only an agent itself knows. Times are by its own clock, and 0 stands for none."""

    newer: ClassVar[dict[str, int]] = dict.fromkeys(
        ("faults", "crashes", "log_problem", "discarded_entry", "exempt_jobs"), 7
    )

    wall_ns: int = 0
    disk_free_bytes: int = 0
    disk_total_bytes: int = 0
    #: that disk again, which has the data_dir, and then those of allocations, volumes and images.
    disks: tuple[Disk, ...] = ()
    host_notes: tuple[HostNote, ...] = ()
    crashes: Crashes = Crashes()
    #: the internal loops that keep failing, with their last errors.
    failing_loops: dict[str, str] = {}
    #: the work for single objects that keeps failing. Of a server, only for the leader.
    faults: tuple[Fault, ...] = ()
    #: of a server, only for the leader: when each token that expires was last presented, by accessor.
    token_use: dict[str, int] = {}
    #: the listeners that it has not reached, with the reasons.
    unreachable: dict[str, str] = {}
    certificate_expires_ns: int = 0
    certificate_is_automatic: bool = False
    #: why the HTTP API has no listener, or no current certificate.
    http_problem: str = ""
    writes_snapshots: bool = False
    newest_snapshot_ns: int = 0
    snapshot_problem: str = ""
    #: only of the leader: the uploads that no server has completely, as `NAMESPACE/NAME (ID)`.
    lost_uploads: tuple[str, ...] = ()
    #: of a server: why it cannot copy blobs that another server has.
    upload_problem: str = ""
    #: of a server: why its log accepts or applies no entries.
    log_problem: str = ""
    #: of a server: the error of an entry that it has discarded a short time ago.
    discarded_entry: str = ""
    #: of a server: the jobs that predate some limits of their restricted namespaces, as `JOB@NAMESPACE`.
    exempt_jobs: tuple[str, ...] = ()
    #: of a server: the settings that all servers must share, by their dotted keys.
    settings: dict[str, Any] = {}


# fmt: off
SERVER_DIAGNOSE = Operation(
    "Server.Diagnose", IdQuery, Diagnosis, Kind.READ, needs=InCluster("agent:read"), http=None)
NODE_DIAGNOSE = Operation(
    "Node.Diagnose", IdQuery, Diagnosis, Kind.READ, served_by="node",
    needs=InCluster("node:read", of=Target("node")), http=None)
AGENT_DIAGNOSE = Operation(
    "Agent.Diagnose", DiagnoseRequest, Diagnosis, Kind.READ, served_by="agent", needs=Servers(), http=None)
