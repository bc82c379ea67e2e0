"""Rollout: one region's part in the deployment of a multiregion job. Pure."""

from enum import StrEnum

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.job import Job, JobSource
from daemon.model.releases.multiregion import Multiregion


class Phase(StrEnum):
    """How far a region is."""

    #: it has accepted the version, and waits for its turn to register it.
    PENDING = "pending"
    RUNNING = "running"
    #: it has deployed the version, and waits for the other regions.
    BLOCKED = "blocked"
    SUCCESSFUL = "successful"
    FAILED = "failed"


class General(Wire, frozen=True, kw_only=True):
    """What a multiregion job says itself, where its regions may say something else."""

    datacenters: tuple[str, ...] = ()
    node_pool: str = ""
    meta: dict[str, str] = {}
    #: the groups whose count is 0.
    unsized: tuple[str, ...] = ()

    @classmethod
    def of(cls, job: Job) -> General:
        """From a job as it was submitted."""
        unsized = tuple(each.name for each in job.task_groups if not each.count)
        return cls(datacenters=job.datacenters, node_pool=job.node_pool, meta=job.meta, unsized=unsized)


class Rollout(Wire, frozen=True, kw_only=True):
    """The latest submission of a multiregion job. It has the same `id` in all regions."""

    id: str
    namespace: str
    job_id: str
    multiregion: Multiregion
    general: General | None = None
    phase: Phase = Phase.PENDING
    #: what it waits for, or why it has failed.
    description: str = ""
    #: while it is pending: what will be registered.
    job: Job | None = None
    source: JobSource | None = None
    #: from then on; -1: it was never registered.
    job_version: int = -1
    submit_time_ns: int = 0
    create_index: int = 0
    modify_index: int = 0

    @property
    def key(self) -> tuple[str, str]:
        """The key of the job."""
        return self.namespace, self.job_id

    @property
    def is_open(self) -> bool:
        """True while its phase may change."""
        return self.phase not in (Phase.SUCCESSFUL, Phase.FAILED)

    def ended(self, phase: Phase, description: str) -> Rollout:
        """A copy of the rollout in a final phase."""
        return replace(self, phase=phase, description=description, job=None, source=None)


def for_region(job: Job, region: str) -> Job:
    """A multiregion job as it runs in this region; for a region that is not listed, as in the first one."""
    assert job.multiregion is not None
    regions = job.multiregion.regions
    own = next((each for each in regions if each.name == region), regions[0] if regions else None)
    if own is None:
        return job
    return replace(
        job,
        region=region,
        datacenters=own.datacenters or job.datacenters,
        node_pool=own.node_pool or job.node_pool,
        meta=job.meta | own.meta,
        task_groups=tuple(replace(each, count=each.count or own.count or 0) for each in job.task_groups),
    )


def for_all_regions(job: Job, last: Rollout | None) -> Job:
    """The reverse of `for_region`: a job that was read from one region, without that region's own values."""
    own = next((each for each in last.multiregion.regions if each.name == job.region), None) if last else None
    if last is None or last.general is None or own is None:
        return job
    general = last.general
    meta = {key: value for key, value in job.meta.items() if own.meta.get(key) != value}
    meta |= {key: general.meta[key] for key in job.meta.keys() - meta.keys() if key in general.meta}
    return replace(
        job,
        region="global",
        datacenters=general.datacenters if job.datacenters == own.datacenters else job.datacenters,
        node_pool=general.node_pool if job.node_pool == own.node_pool else job.node_pool,
        meta=dict(sorted(meta.items())),
        task_groups=tuple(
            replace(each, count=0) if each.name in general.unsized and each.count == own.count else each
            for each in job.task_groups
        ),
    )
