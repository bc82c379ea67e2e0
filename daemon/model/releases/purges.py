"""FullPurge: the deletion of a job with its launches, its values and its volumes. Pure.

Theory: one log entry stops the job, and records which volumes the user has confirmed. When no task is left, a second
one removes the job and tells the nodes to delete those volumes. So the work needs no client, and a deployment finds
either all of the job's data, and cancels the purge, or none of it.
"""

from daemon.model.base import NS_PER_S, Wire

#: how long the record of an ended purge stays, so that a repeated command learns the result.
RECORD_KEPT_NS = 24 * 3600 * NS_PER_S


class FullPurge(Wire, frozen=True, kw_only=True):
    namespace: str
    job_id: str
    volume_ids: tuple[str, ...] = ()
    no_shutdown_delay: bool = False
    #: a time of day, at which the job was removed; 0: it is still stopping.
    removed_ns: int = 0

    @property
    def key(self) -> tuple[str, str]:
        return self.namespace, self.job_id
