"""A notifier whose receiver fails at times: every lasting condition is reported once, and so is its end."""

import asyncio

from daemon.api import catalog as api
from daemon.model.monitoring.alert import Notifier
from daemon.model.resources import Resources
from tests.sim.receiver import URL, Receiver
from tests.support.serverkit import make_job


def alerts(cluster):
    """Besides what the faults cause, one job never fits, and another is blocked until it is stopped."""
    world, users, random = cluster.world, cluster.users, cluster.world.stream("alerts")
    receiver = Receiver(world)

    async def receive(order):
        await asyncio.sleep(random.uniform(0, 2))
        is_faulty = world.loop.time() < cluster.plan.virtual_s
        if is_faulty and random.random() < 0.3:
            return "refused"
        await receiver.receive(order)
        return "the response was lost" if is_faulty and random.random() < 0.3 else ""

    def unreported(state):
        """At rest, all machines work, and each service that lacks a process has an alert."""
        problems = [f"the end of {id_} is not reported" for id_ in receiver.firing if "/down/" in id_]
        mended = state.job("default", "mended")
        if "job/default/mended" in receiver.firing and (mended is None or mended.stop):
            problems.append("the end of job mended is not reported")
        for job in state.jobs():
            if job.type != "service" or job.stop or f"job/default/{job.id}" in receiver.firing:
                continue
            if len(world.running(job.id)) < job.task_groups[0].count:
                problems.append(f"nobody was told that {job.id} lacks instances")
        return problems

    world.notify = receive
    cluster.unsettled = unreported
    spec = Notifier(name="ops", url=URL, after_ns=5 * 10**9)
    world.at(3.0, users.submit, api.NotifierPutRequest(notifier=spec), api.NOTIFIER_PUT)
    for id_ in ("huge", "mended"):
        job = make_job(id_, task={"resources": Resources(cpu=100, memory_mb=100_000)})
        world.at(3.0, users.submit, api.JobRegisterRequest(job=job))
    world.at(
        0.6 * cluster.plan.virtual_s, users.submit, api.JobDeregisterRequest(id="mended"), api.JOB_DEREGISTER
    )
    return ("job/default/huge firing",)
