"""`depends_on`: what must hold before a group gets new allocations. Pure."""

from daemon.model.base import Wire

CONDITIONS = ("started", "healthy", "complete")


class Dependency(Wire, frozen=True, kw_only=True):
    """A condition on another group, or on a job of the same namespace."""

    #: "": this job.
    job: str = ""
    #: "": all groups of the job.
    group: str = ""
    #: "": `complete` for a group that ends, else `healthy`.
    condition: str = ""
    #: 0: no limit.
    timeout_ns: int = 0
    #: an update that replaces the other group replaces this one, too.
    restart: bool = False
    #: a group with checks is `healthy` as soon as they pass.
    skip_min_healthy_time: bool = False
