"""Periodic jobs, and clocks that a test sets."""

from daemon.model.base import NS_PER_S
from daemon.model.enums import JobType
from daemon.model.job import Job
from daemon.model.policies import PeriodicConfig
from daemon.server.clock import Clock
from tests.support.serverkit import Kit, make_job
from tests.support.virtual_time import monotonic, time_ns


class Time:
    """The clocks of the running loop, and what they were set by."""

    def __init__(self) -> None:
        #: the wall clock is wrong by so much.
        self.ahead_s = 0.0
        #: that has gone by besides.
        self.passed_s = 0.0

    def wall_s(self) -> float:
        return time_ns() / 1e9 + self.passed_s + self.ahead_s

    def clock(self) -> Clock:
        return Clock(lambda: int(self.wall_s() * NS_PER_S), lambda: monotonic() + self.passed_s)


def cron(id_: str = "cron", spec: str = "* * * * *", **changes: object) -> Job:
    config = PeriodicConfig(specs=(spec,), **changes)  # type: ignore[arg-type]
    return make_job(id_, type=JobType.BATCH, periodic=config)


def children(kit: Kit, parent: str) -> list[Job]:
    found = kit.server.context.state.jobs_from(children=True)
    return [job for _, job, _ in found if job.parent_id == parent]
