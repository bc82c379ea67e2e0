"""A revert must not give a service of a Compose project other data."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.errors import InvalidInput
from daemon.model.job import COMPOSE_META, VolumeMount, VolumeRequest
from tests.support.serverkit import make_job


def mounting(source):
    volumes = {"data": VolumeRequest(name="data", source=source)}
    mounts = (VolumeMount(volume="data", destination="/data"),)
    return make_job(group={"volumes": volumes}, task={"volume_mounts": mounts})


async def test_a_project_is_not_reverted_to_another_volume(kit):
    for source in ("old", "new"):
        await kit.run(replace(mounting(source), meta={COMPOSE_META: "2"}))
    with pytest.raises(InvalidInput, match="would get other data at /data"):
        await kit.call(api.JOB_REVERT, api.JobRevertRequest(job_id="web", job_version=0))
