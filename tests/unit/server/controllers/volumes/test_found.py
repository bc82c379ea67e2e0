"""After a restore of an older state, the nodes report the volumes that they have got since."""

import asyncio
import uuid

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.storage.volume import USUAL_CAPABILITIES, DynamicVolume, VolumeOutcome, outdated
from tests.unit.server.endpoints.storage.test_volume_data import NIGHTLY, using


@pytest.fixture(autouse=True)
def restored(site):
    site.state._tables.restored_index = site.state.index


def on_disk(**fields):
    id_ = str(uuid.uuid4())
    usual = {"name": "pg", "plugin_id": "mkdir", "capabilities": USUAL_CAPABILITIES, "host_path": f"/{id_}"}
    return DynamicVolume(id=id_, node_id="", **usual | fields)


async def report(site, node, volume):
    await site.as_node(site.nodes[node].id, api.NODE_REPORT_UNLISTED, volume=volume, listed_index=0)


async def test_a_volume_that_the_state_lacks_returns_without_its_backups(site):
    await report(site, "b", on_disk(backup=NIGHTLY))
    assert (await site.call(api.VOLUME_GET, id="pg")).volume.backup is None
    await site.kit.run_and_settle(using("pg"))
    assert (site.volumes(), site.places()) == ([("pg", "b", "ready")], ["b"])


async def test_a_namesake_is_only_a_copy_and_raises_an_alert(site):
    await site.volume()
    await site.kit.run_and_settle(using("pg"))
    await report(site, "b", on_disk())
    await asyncio.sleep(130)
    assert (site.volumes(), site.places()) == ([("pg", "a", "ready"), ("pg", "b", "found")], ["a"])
    summaries = [alert.summary for alert in (await site.call(api.ALERT_LIST)).alerts]
    assert "a node has a copy of the volume pg that the restored state did not know" in summaries


@pytest.mark.parametrize("way", ["b", "bc"])
async def test_a_volume_follows_its_data_when_the_old_nodes_say_where_it_went(site, way):
    await site.volume()
    await site.kit.run_and_settle(using("pg"))
    [volume] = site.state.volumes.all()
    place = ""
    for node in reversed(way):
        copy = on_disk(superseded_by=place)
        await report(site, node, copy)
        place = replace(copy, node_id=site.nodes[node].id).place
    outcome = VolumeOutcome(revision=volume.revision, error=outdated(place))
    await site.as_node(volume.node_id, api.NODE_REPORT_VOLUME, id=volume.id, outcome=outcome)
    await asyncio.sleep(5)
    await site.kit.end_stopped()
    await asyncio.sleep(5)
    assert [node for _, node, status in site.volumes() if status == "ready"] == [way[-1]]
    assert site.places() == [way[-1]]


@pytest.mark.parametrize(
    ("fields", "refusal"), [({"name": "../pg"}, InvalidInput), ({"namespace": "newer"}, Unavailable)]
)
async def test_a_volume_that_cannot_be_stored_is_refused(site, fields, refusal):
    with pytest.raises(refusal):
        await report(site, "a", on_disk(**fields))
    assert not site.volumes()
