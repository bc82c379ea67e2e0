"""The logs that nodes keep after their allocations have ended, and what the servers know of them. Pure."""

from daemon.model.base import NS_PER_S, Wire

RETENTION_NS = 7 * 24 * 3600 * NS_PER_S
#: the key of the row that stands for all that happened after a snapshot, in the cluster that was lost.
AFTER_SNAPSHOT = ("", "")


class ArchivedLogs(Wire, frozen=True, kw_only=True):
    """The logs of one terminated allocation."""

    alloc_id: str
    namespace: str
    job_id: str
    #: the periodic or parameterized job of a launch; otherwise the job itself.
    top_job_id: str
    group: str
    create_index: int
    #: by its node's clock.
    ended_ns: int
    #: the task and "stdout" or "stderr" of each log that is not empty.
    streams: tuple[tuple[str, str], ...] = ()

    @property
    def key(self) -> tuple[str, str]:
        return self.namespace, self.top_job_id


class JobLogs(Wire, frozen=True, kw_only=True):
    """Which archived logs belong to a job and its launches. The row outlasts garbage collection, but no purge."""

    namespace: str
    job_id: str
    #: older allocations are those of a purged job, or of a deleted namespace, with the same name.
    first_index: int
    #: the latest purged launches.
    purged: tuple[str, ...] = ()
    #: node id -> when the servers have last forgotten an allocation there.
    nodes: dict[str, int] = {}
    #: not 0: a restore has taken away its namespace, which had this create_index. Nodes keep the logs, but
    #: nobody reads them, unless another restore brings that namespace back.
    lost_namespace_index: int = 0
    modify_time_ns: int = 0

    @property
    def key(self) -> tuple[str, str]:
        return self.namespace, self.job_id

    def includes(self, logs: ArchivedLogs) -> bool:
        return (
            logs.key == self.key and logs.create_index >= self.first_index and logs.job_id not in self.purged
        )
