"""The jobs of the mixed plan. They are awkward in ordinary ways, and their deadlines are short."""

from dataclasses import dataclass

from msgspec.structs import replace

from daemon.model.enums import JobType
from daemon.model.job import Job, Task, TaskGroup, VolumeMount, VolumeRequest
from daemon.model.networking.route import NO_TLS, Route
from daemon.model.networking.service import Check, Service
from daemon.model.policies import (
    SECOND,
    STOP_FIRST,
    Lifecycle,
    MigrateStrategy,
    PeriodicConfig,
    ReschedulePolicy,
    RestartPolicy,
    Spread,
    UpdateStrategy,
)
from daemon.model.releases.dependency import Dependency
from daemon.model.resources import Network, Port, Resources
from daemon.model.scheduling.scaling import ScalingPolicy, ScalingTarget
from daemon.model.template import Template
from tests.sim.jobs import FOR_EVER
from tests.sim.tasks import VOLUMES_DIRECTORY

#: MHz and MB of a task. A node has room for two large ones, and for all small ones beside them.
SMALL = 100
LARGE = 3000
HEALTHY_DEADLINE_S = 30
#: a path that some versions give a route of its own.
ADMIN_PATH = "/admin"


@dataclass(frozen=True)
class Application:
    """A version of a service with a route and a check."""

    name: str
    count: int
    #: how long an instance needs before it responds.
    start_s: int
    #: how long its slowest requests last.
    request_s: int = 0
    size: int = SMALL
    #: each instance has its own volume of each of these names.
    volume_names: tuple[str, ...] = ()
    has_prestart: bool = False
    has_variable: bool = False
    is_autoscaled: bool = False
    depends_on: str = ""
    release: int = 0
    is_broken: bool = False
    canaries: int = 0
    max_parallel: int = 1
    auto_revert: bool = False
    auto_promote: bool = False
    order: str = STOP_FIRST
    starts_ahead: bool = False
    paths: tuple[str, ...] = ("/",)
    #: in place of those for `paths`.
    routes: tuple[Route, ...] = ()
    group: str = "group"
    #: "": it declares no check, and its port accepts connections from its start.
    check_path: str = "/health"
    health_check: str = "checks"
    deadline_s: int = HEALTHY_DEADLINE_S
    shutdown_delay_s: int = 0
    backup_cron: str = ""
    is_frozen_for_backups: bool = False

    @property
    def host(self):
        return f"{self.name}.example.com"

    @property
    def variable(self):
        return f"nomad/jobs/{self.name}"

    def volumes(self, index):
        """The volumes of the instance with this index."""
        return [f"{name}[{index % self.count}]" for name in self.volume_names]


APPLICATIONS = (
    Application("web", count=3, start_s=15, request_s=6, has_variable=True, starts_ahead=True),
    Application("api", count=2, start_s=4, has_prestart=True, depends_on="db"),
    Application("worker", count=2, start_s=2, is_autoscaled=True, starts_ahead=True),
    Application("db", count=1, start_s=4, size=LARGE, volume_names=("data", "wal"), has_variable=True),
    Application("kv", count=2, start_s=10, volume_names=("shard",)),
)


def service_job(app):
    pacing = {
        "min_healthy_time_ns": 3 * SECOND,
        "healthy_deadline_ns": app.deadline_s * SECOND,
        "order": app.order,
        "health_check": app.health_check,
    }
    update = UpdateStrategy(
        progress_deadline_ns=2 * app.deadline_s * SECOND,
        canary=app.canaries,
        max_parallel=app.max_parallel,
        auto_revert=app.auto_revert,
        auto_promote=app.auto_promote,
        start_ahead=app.starts_ahead,
        **pacing,
    )
    scaling = ScalingPolicy(min=2, max=4, encamp_target=ScalingTarget(cpu=50, down_after_ns=15 * SECOND))
    group = TaskGroup(
        name=app.group,
        count=app.count,
        shutdown_delay_ns=app.shutdown_delay_s * SECOND,
        tasks=_tasks(app),
        networks=(Network(dynamic_ports=(Port(label="http"),)),),
        services=(_service(app),),
        volumes={name: VolumeRequest(name=name, source=name, per_alloc=True) for name in app.volume_names},
        spreads=(Spread(attribute="${node.unique.name}", weight=100),),
        update=update,
        migrate=MigrateStrategy(**pacing),
        restart_policy=RestartPolicy(attempts=10, interval_ns=60 * SECOND, delay_ns=2 * SECOND),
        reschedule_policy=ReschedulePolicy(delay_ns=5 * SECOND, delay_function="constant"),
        scaling=scaling if app.is_autoscaled else None,
        depends_on=(Dependency(job=app.depends_on),) if app.depends_on else (),
    )
    return Job(id=app.name, task_groups=(group,))


def as_system_job(job):
    groups = (
        replace(group, count=min(group.count, 1), spreads=(), migrate=None, reschedule_policy=None)
        for group in job.task_groups
    )
    return replace(job, type=JobType.SYSTEM, task_groups=tuple(groups))


def competing_job(nodes):
    """It takes all room for large tasks, and waits for more."""
    group = TaskGroup(name="group", count=2 * nodes + 1, tasks=(_task("main", FOR_EVER, LARGE),))
    return Job(id="competitor", type=JobType.BATCH, task_groups=(group,))


def periodic_job():
    group = TaskGroup(name="group", tasks=(_task("main", "3s", SMALL),))
    schedule = PeriodicConfig(specs=("*/30 * * * * * *",))
    return Job(id="report", type=JobType.BATCH, periodic=schedule, task_groups=(group,))


def _service(app):
    check = Check(name="alive", type="http", path=app.check_path, interval_ns=2 * SECOND, timeout_ns=SECOND)
    routes = app.routes or tuple(Route(host=app.host, path=path, tls=NO_TLS) for path in app.paths)
    return Service(name=app.name, port_label="http", checks=(check,) if app.check_path else (), routes=routes)


def _tasks(app):
    env = {
        "RELEASE": str(app.release),
        "START_S": "inf" if app.is_broken else str(app.start_s),
        "REQUEST_S": str(app.request_s),
    }
    if not app.check_path:
        env["OPENS_PORT"] = "at once"
    mounts = tuple(
        VolumeMount(volume=name, destination=VOLUMES_DIRECTORY + name) for name in app.volume_names
    )
    templates = ()
    if app.has_variable:
        text = '{{ with nomadVar "' + app.variable + '" }}{{ .password }}{{ end }}'
        templates = (Template(data=text, destination="secrets/password", rolling=True),)
    main = _task("main", FOR_EVER, app.size, env=env, volume_mounts=mounts, templates=templates)
    if not app.has_prestart:
        return (main,)
    return (main, _task("prestart", "1s", SMALL, lifecycle=Lifecycle(hook="prestart")))


def _task(name, run_for, size, **fields):
    script = {"run_for": run_for, "kill_after": "1s"}
    resources = Resources(cpu=size, memory_mb=size)
    return Task(name=name, driver="mock_driver", config=script, resources=resources, **fields)
