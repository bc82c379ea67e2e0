"""The route with which a browser does what the commands do before a rollback or a revert. Only in encamp."""

import asyncio
from contextlib import suppress

from daemon.api import prefetch
from daemon.api.jobs import JOB_VERSIONS
from daemon.api.pins import IMAGE_HOSTS, IMAGE_PREPARE, ImageHost, ImageProgress, ImageWish, TaskImage
from daemon.http.exchange import Exchange
from daemon.http.route import route
from daemon.model.base import decode
from daemon.model.errors import NotFound, PermissionDenied
from daemon.model.job import Job
from daemon.model.releases.pins import ImagePin

#: the node limits the time of a pull more closely.
_PULL_S = 3600.0


@route(IMAGE_PREPARE, "PUT /v1/encamp/job/{id}/fetch-images")
async def fetch_images(exchange: Exchange) -> None:
    """Let a job's nodes get the images of its `JobVersion`. It fails if a node that responds cannot get one."""
    version = exchange.member("JobVersion", int) or 0
    versions = (await exchange.look_up(JOB_VERSIONS, **exchange.path)).versions
    earlier = next((job for job in versions if job.version == version), None)
    if earlier is None:
        raise NotFound(f"version {version} is not kept; `encamp job history` lists the versions")
    if not earlier.has_pins:
        return
    try:
        request = exchange.request(IMAGE_HOSTS, job=earlier)
        hosts = await exchange.client.call(IMAGE_HOSTS, request, timeout_s=prefetch.HOSTS_S)
    except PermissionDenied:
        return  # a token may have revert-job alone
    for known, pin in prefetch.pins_of_revert(earlier, hosts.tasks):
        for host in prefetch.hosts_to_fetch(known, pin):
            if problem := await _fetch(exchange, earlier, known, host, pin):
                raise prefetch.refusal(earlier, known, f"on node {host.name}: {problem}")


async def _fetch(exchange: Exchange, job: Job, known: TaskImage, host: ImageHost, pin: ImagePin) -> str:
    """Why the node has no such image; "" if it has, or cannot be asked."""
    wish = ImageWish(task=known.task, pin=pin)
    with suppress(TimeoutError, *prefetch.AWAY):
        async with (
            asyncio.timeout(_PULL_S),
            exchange.stream(IMAGE_PREPARE, job=job, group=known.group, node_id=host.id, wish=wish) as stream,
        ):
            while (frame := await stream.recv()) is not None:
                if problem := decode(frame, ImageProgress).problem:
                    return problem
    return ""
