"""Jobs that the simulated users submit: several shapes, all with short delays, so that a cluster can come to rest."""

from zlib import crc32

from msgspec.structs import replace

from daemon.model.enums import JobType
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.networking.service import Check, CheckRestart, Service
from daemon.model.policies import (
    SECOND,
    DisconnectStrategy,
    MigrateStrategy,
    ReschedulePolicy,
    RestartPolicy,
    UpdateStrategy,
)
from daemon.model.resources import Network, Port, Resources

FOR_EVER = "9000h"
SHAPES = ("plain", "plain", "wide", "port", "canary", "batch", "system", "patient", "flaky")


def make_job(random, id_, mark):
    """A job of the shape that its id names; `mark` tells its versions apart, `random` draws what else changes."""
    shape = id_.partition("-")[0]
    type_ = JobType(shape) if shape in ("batch", "system") else JobType.SERVICE
    group = TaskGroup(
        name="group",
        count={"wide": random.randrange(6, 16), "system": 1}.get(shape, random.randrange(1, 5)),
        tasks=(_task(random, shape, mark),),
        networks=_networks(shape),
        services=_services(id_, shape, mark),
        restart_policy=RestartPolicy(attempts=1, interval_ns=30 * SECOND, delay_ns=SECOND, mode="fail"),
        reschedule_policy=_reschedule(type_),
        update=_update(random, shape) if type_ != JobType.BATCH else None,
        migrate=MigrateStrategy(max_parallel=2, min_healthy_time_ns=SECOND, healthy_deadline_ns=10 * SECOND)
        if type_ == JobType.SERVICE
        else None,
        disconnect=DisconnectStrategy(lost_after_ns=15 * SECOND) if shape == "patient" else None,
    )
    priority = random.choice((30, 50, 50, 70))
    return Job(id=id_, type=type_, priority=priority, task_groups=(group,), meta={"mark": mark})


def make_checked(random, path):
    """A job whose check asks for a path. A version whose check fails is taken back."""
    job = make_job(random, "checked-0", path)
    [group] = job.task_groups
    check = Check(
        name="alive",
        type="http",
        path=path,
        interval_ns=2 * SECOND,
        timeout_ns=SECOND,
        check_restart=CheckRestart(limit=3, grace_ns=SECOND),
    )
    group = replace(
        group,
        services=(Service(name="checked", port_label="80", checks=(check,)),),
        update=replace(group.update, auto_revert=True),
    )
    return replace(job, task_groups=(group,))


def _task(random, shape, mark):
    script = {"run_for": FOR_EVER}
    if shape == "batch":
        script = {"run_for": f"{random.randrange(1, 8)}s", "exit_code": int(random.random() < 0.1)}
    if shape == "flaky":
        script = {"run_for": f"{random.randrange(2, 40)}s", "exit_code": 1}
    if random.random() < 0.2:
        script["kill_after"] = "2s"
    cpu = 100 if shape in ("wide", "system") else random.choice((200, 500, 900))
    env = {"MARK": mark} if random.random() < 0.5 else {}
    return Task(
        name="task", driver="mock_driver", config=script, env=env, resources=Resources(cpu=cpu, memory_mb=cpu)
    )


def _services(id_, shape, mark):
    if shape == "patient":
        # most versions edit the check, which is an update in place
        timeout_ns = (1 + crc32(mark.encode()) % 3) * SECOND
        check = Check(name="alive", type="tcp", interval_ns=2 * SECOND, timeout_ns=timeout_ns)
        return (Service(name=id_, port_label="80", checks=(check,)),)
    return (Service(name=id_, port_label="api"),) if shape == "wide" else ()


def _networks(shape):
    if shape == "port":
        return (Network(reserved_ports=(Port(label="http", value=8080),)),)
    return (Network(dynamic_ports=(Port(label="api"),)),) if shape == "wide" else ()


def _reschedule(type_):
    if type_ == JobType.SYSTEM:
        return None
    return ReschedulePolicy(delay_ns=5 * SECOND, delay_function="constant", unlimited=True)


def _update(random, shape):
    return UpdateStrategy(
        stagger_ns=SECOND,
        max_parallel=random.randrange(1, 4),
        min_healthy_time_ns=SECOND,
        healthy_deadline_ns=8 * SECOND,
        progress_deadline_ns=20 * SECOND,
        canary=1 if shape == "canary" else 0,
        auto_promote=shape == "canary",
        auto_revert=shape != "register" and random.random() < 0.2,
    )
