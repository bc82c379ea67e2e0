"""A notifier whose receiver fails at times: every lasting condition is reported once, and so is its end."""

from __future__ import annotations

import asyncio

from daemon.api import catalog as api
from daemon.model.alert import Notifier
from daemon.model.resources import Resources
from daemon.server.job_health import counts_of, health_of
from tests.support.serverkit import make_job

_TROUBLED = ("failed", "blocked", "unhealthy", "degraded", "restarting")


def alerts(cluster):
    """Besides what the faults cause, one job never fits, and another is blocked until it is stopped."""
    world, users, random = cluster.world, cluster.users, cluster.world.stream("alerts")
    messages, firing = set(), {}

    async def receive(order):
        await asyncio.sleep(random.uniform(0, 2))
        is_faulty = world.loop.time() < cluster.plan.virtual_s
        if is_faulty and random.random() < 0.3:
            return "refused"
        if order["payload"]["id"] not in messages:
            messages.add(order["payload"]["id"])
            for each in order["payload"]["alerts"]:
                take(each)
        return "the response was lost" if is_faulty and random.random() < 0.3 else ""

    def take(alert):
        if alert["status"] == "resolved" and not firing.pop(alert["id"], None):
            world.violated(f"{alert['id']} was resolved, but not firing")
        if alert["status"] == "firing":
            if alert["id"] in firing:
                world.violated(f"{alert['id']} was reported twice")
            firing[alert["id"]] = alert
        world.saw(f"{alert['id']} {alert['status']}")

    def unreported(state):
        """Judged without the controller's rules, and without the cache of healths."""
        found = []
        if "job/default/mended" in firing and getattr(state.job("default", "mended"), "stop", True):
            found.append("the end of job mended is not reported")
        for job in state.jobs():
            health = health_of(state, job, counts_of(state, job, state.summary(*job.key), state.time_ns))
            is_own = not (job.parent_id or job.periodic or job.parameterized_job)
            if is_own and health in _TROUBLED and f"job/{job.namespace}/{job.id}" not in firing:
                found.append(f"nobody was told that {job.id} is {health}")
        down = {each["node"] for each in firing.values() if "/down/" in each["id"]}
        return found + [
            f"the news about {each.name} is wrong" for each in state.nodes() if each.lost != (each.id in down)
        ]

    world.notify, cluster.unreported = receive, unreported
    spec = Notifier(name="ops", url="http://receiver.invalid", after_ns=5 * 10**9)
    world.at(3.0, users.submit, api.NotifierPutRequest(notifier=spec), api.NOTIFIER_PUT)
    for id_ in ("huge", "mended"):
        job = make_job(id_, task={"resources": Resources(cpu=100, memory_mb=100_000)})
        world.at(3.0, users.submit, api.JobRegisterRequest(job=job))
    world.at(
        0.6 * cluster.plan.virtual_s, users.submit, api.JobDeregisterRequest(id="mended"), api.JOB_DEREGISTER
    )
    return ("job/default/huge firing",)
