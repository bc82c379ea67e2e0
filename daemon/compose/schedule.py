"""Converts `x-encamp.cron`, which makes a service a scheduled run."""

from daemon.compose.lifetime import is_once
from daemon.compose.service import Service
from daemon.jobspec.writer import Writer
from daemon.model.base import NS_PER_S
from plugins.durations import format_duration

_CRON, _TIME_ZONE, _TIMEOUT = "x-encamp.cron", "x-encamp.time_zone", "x-encamp.timeout"


def is_scheduled(service: Service) -> bool:
    return service.get(_CRON) is not None


def check_schedule(service: Service, services: list[Service]) -> None:
    if not is_scheduled(service):
        if service.get(_TIME_ZONE) is not None:
            service.error(_TIME_ZONE, "time_zone is for a service with cron", 'add cron: "0 3 * * *"')
        return
    dependents = (other for other in services if service.name in other.get("depends_on", {}))
    if dependent := next(dependents, None):
        message = f'"{service.name}" runs by its schedule, so nothing can depend on it'
        dependent.error(f"depends_on.{service.name}", message)
    elif is_once(service, services):
        service.error(_CRON, "a service cannot have both cron and once", "make it two services")
    if service.replicas != 1:
        service.error(_CRON, "a service with cron has one replica", "give it a profile to switch it off")
    if service.group != service.name or any(other.group == service.name != other.name for other in services):
        service.error(_CRON, "a service with cron cannot share its network by network_mode")
    if service.get(_TIMEOUT, NS_PER_S) < NS_PER_S:
        service.error(_TIMEOUT, "timeout must be at least 1s", "leave it out to run without limit")


def write_schedule(out: Writer, service: Service) -> None:
    """The keys that take the place of `restart`, `depends_on` and `update`."""
    if timeout_ns := service.get(_TIMEOUT):
        out.set(service.at(_TIMEOUT), max_run_duration=format_duration(timeout_ns))
    with out.block("schedule", place=service.at(_CRON)):
        out.set(service.at(_CRON), cron=service.get(_CRON))
        out.set(service.at(_TIME_ZONE), time_zone=service.get(_TIME_ZONE))
