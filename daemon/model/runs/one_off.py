"""Runs: launches that run one group of their parent once, for `encamp once` or by the group's schedule. Pure.

docs/decisions/runs.md explains the design.
"""

from daemon.model.base import NS_PER_S, Wire
from daemon.model.policies import HOUR, PeriodicConfig

#: how long a run goes on without the client that it was started for.
CLIENT_GRACE_NS = 60 * NS_PER_S
DEFAULT_TIMEOUT_NS = 24 * HOUR


class Schedule(Wire, frozen=True, kw_only=True):
    """When a group of a service job runs. Such a group has a count of 0, so nothing else starts it."""

    cron: str = ""
    time_zone: str = "UTC"

    def __str__(self) -> str:
        return f"{self.cron} ({self.time_zone})"

    @property
    def periodic(self) -> PeriodicConfig:
        return PeriodicConfig(specs=(self.cron,), time_zone=self.time_zone, prohibit_overlap=True)


class RunSpec(Wire, frozen=True, kw_only=True):
    """What makes a launch a run."""

    #: the task whose end is the result.
    task: str
    #: the version of the parent from which it was derived.
    parent_version: int = 0
    #: a schedule or `job periodic force` has started it. Any other run is a one-off run.
    is_scheduled: bool = False
    #: its parent is colocated: it starts on that job's node and outside of its pauses, and ends when the job leaves.
    is_colocated: bool = False
    #: replaces the task's command, without interpolation; (): the task's own.
    command: tuple[str, ...] = ()
    #: those of the task's encrypted variables that the user has given. Nothing is interpolated with them.
    env_names: tuple[str, ...] = ()
    #: the task starts when a client has attached, which gets its streams in place of the logs.
    is_attached: bool = False
    tty: bool = False
    #: the volume with the anonymous volumes of the parent's group, if the run gets them.
    anonymous_volume: str = ""
    #: the volumes, folders and host paths of its task that exactly one instance writes. It writes them only on request.
    exclusive_data: tuple[str, ...] = ()
    #: for a parent that is not colocated: each of its aliases, with the services that it stands for.
    aliases: dict[str, tuple[str, ...]] = {}


class Home(Wire, frozen=True, kw_only=True):
    """Where a run of a colocated job may start."""

    node_id: str = ""
    #: nowhere for now, because the job is between two nodes, or a volume of it is offline.
    is_moving: bool = False
