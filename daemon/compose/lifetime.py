"""Whether a service runs once, may end or keeps running, and how it is restarted."""

import re

from daemon.compose.service import Service
from daemon.jobspec.writer import Writer
from daemon.model.base import NS_PER_S
from plugins.durations import format_duration

CONDITIONS = {
    "service_started": "started",
    "service_healthy": "healthy",
    "service_completed_successfully": "complete",
}
_NO = ("no", "none", "false")


def is_once(service: Service, services: list[Service]) -> bool:
    awaited = (each.get("depends_on", {}).get(service.name) or {} for each in services)
    return service.get("x-encamp.once") or any(
        CONDITIONS.get(each.get("condition", "")) == "complete" for each in awaited
    )


def restart_policy(service: Service, *, once: bool) -> str:
    """The restart policy in the form of `restart`; "": none."""
    policy = service.get("deploy.restart_policy", {})
    return str(service.get("restart", policy.get("condition", "any" if policy else "no" if once else "")))


def may_end(service: Service) -> bool:
    return restart_policy(service, once=False).partition(":")[0] in ("on-failure", *_NO)


def write_restart(out: Writer, service: Service, *, once: bool) -> None:
    """A service that says nothing gets the defaults of a job, which keep it running."""
    policy = service.get("deploy.restart_policy", {})
    word, _, limit = restart_policy(service, once=once).partition(":")
    attempts = int(limit) if re.fullmatch(r"[0-9]{1,9}", limit) else policy.get("max_attempts")
    if word in _NO:
        attempts = 0
    elif word not in ("always", "unless-stopped", "on-failure", "any"):
        if word:
            service.error(
                "restart",
                f'there is no restart policy "{word}"',
                "use no, always, on-failure or unless-stopped",
            )
        return
    with out.block("restart", place=service.at("restart")):
        delay_ns = policy.get("delay") or NS_PER_S
        if attempts is None:
            out.set(
                mode="delay",
                attempts=10,
                delay=format_duration(delay_ns),
                interval=format_duration(30 * delay_ns),
            )
        else:
            out.set(mode="fail", attempts=attempts, delay=format_duration(delay_ns) if attempts else None)
    if attempts is not None and service.group == service.name:
        with out.block("reschedule", place=service.at("restart")):
            out.set(attempts=0, unlimited=False)
