"""A service stays with what its containers write to a node's own disks."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus, JobType
from daemon.model.levels import ATTRIBUTE, LEVEL
from tests.support.serverkit import make_job
from tests.unit.server.endpoints.storage.test_volume_data import ATTRIBUTES, site

__all__ = ["site"]
WITH_DOCKER = ATTRIBUTES | {ATTRIBUTE: str(LEVEL), "driver.docker": "1"}


def writing(mount="/srv/data:/data", **group):
    job = make_job("db", count=1, group=group)
    return job.with_tasks(
        lambda _, task: replace(task, driver="docker", config={"image": "db:1", "volumes": [mount]})
    )


async def report_locality(site, name, locality):
    attributes = WITH_DOCKER | {"unique.storage.locality./srv/data": locality}
    site.nodes[name] = replace(site.nodes[name], attributes=attributes)
    await site.kit.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=site.nodes[name]))
    await asyncio.sleep(1)


async def start(site, job, locality):
    """Returns the name of its node, which says where the path is only when the job runs, as after an upgrade."""
    for name in site.nodes:
        drivers = {"docker": site.nodes[name].drivers["mock_driver"]}
        site.nodes[name] = replace(site.nodes[name], attributes=WITH_DOCKER, drivers=drivers)
        await site.kit.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=site.nodes[name]))
    await site.kit.run_and_settle(job)
    [home], [alloc] = site.places(), site.kit.live("db")
    await site.kit.report(site.nodes[home], alloc, ClientStatus.RUNNING, healthy=True)
    await report_locality(site, home, locality)
    assert [each.id for each in site.kit.live("db")] == [alloc.id]
    return home


@pytest.mark.parametrize(
    ("job", "locality", "stays"),
    [
        (writing(), "local", True),
        (writing(leaves_host_paths=True), "local", False),
        (writing(), "share", False),
        (writing(), "no-data", False),
        (writing("/srv/data:/data:ro"), "local", False),
        (replace(writing(), type=JobType.BATCH), "local", False),
    ],
)
async def test_only_local_data_waits_for_its_lost_node(site, job, locality, stays):
    await site.lose(await start(site, job, locality))
    assert bool(site.places()) != stays


async def test_a_drain_starts_it_nowhere_else(site):
    home = await start(site, writing(), "local")
    await site.call(api.NODE_DRAIN, node_id=site.nodes[home].id, drain_spec=api.DrainSpec(deadline_ns=-1))
    await asyncio.sleep(5)
    await site.settle()
    assert not site.places()


async def test_a_path_that_becomes_a_share_frees_it(site):
    home = await start(site, writing(), "local")
    await report_locality(site, home, "share")
    await site.lose(home)
    assert site.places()


async def test_a_release_lasts_until_the_next_allocation_has_started(site):
    home = await start(site, writing(), "local")
    await site.call(api.VOLUME_RELEASE, job_id="db")
    await site.kit.report(site.nodes[home], *site.kit.live("db"), ClientStatus.RUNNING, healthy=True)
    await site.lose(home)
    [next_home] = site.places()
    await report_locality(site, next_home, "local")
    await site.kit.report(site.nodes[next_home], *site.kit.live("db"), ClientStatus.RUNNING, healthy=True)
    await site.lose(next_home)
    assert not site.places()
