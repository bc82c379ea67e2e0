"""Where commands create host volumes, and what they say about those that exist."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.storage.volume import DynamicVolume
from tests.support.cli.records import make_job, running

OLD = DynamicVolume(id="a" * 36, name="pg", node_id="b" * 36)


@pytest.fixture(autouse=True)
def volumes(agent):
    def put(request):
        rows.append(replace(request.volume, state="ready"))
        return api.Empty()

    rows = [OLD]
    agent.on(api.SERVER_MEMBERS, api.SERVER_MEMBERS.response(feature_level=4))
    agent.on(api.VOLUME_PUT, put)
    agent.on(api.VOLUME_LIST, lambda _: api.VolumeListResponse(volumes=tuple(rows)))
    agent.on(api.VOLUME_GET, lambda _: api.VolumeResponse(volume=rows[-1]))
    return rows


@pytest.mark.parametrize("name", ["pg", "other"])
def test_a_second_volume_of_one_name_causes_a_warning(encamp, tmp_path, name):
    (file := tmp_path / "v.hcl").write_text(f'name = "{name}"')
    result = encamp("volume", "create", str(file))
    assert result.code == 0 and ("node bbbbbbbb has another volume" in result.err) == (name == "pg")


def test_the_first_volume_of_a_running_project_is_created_on_its_node(agent, encamp, tmp_path, volumes):
    allocs = running(node_id="left", desired_status="stop"), running(node_id="home")
    agent.on(api.ALLOC_LIST, api.AllocListResponse(allocations=allocs))
    agent.on(api.IMAGE_HOSTS, api.ImageHostsResponse())
    agent.on(api.ACL_CHECK, api.CheckResponse())
    agent.on(api.JOB_VALIDATE, api.JobValidateResponse())
    agent.on(api.FEATURES, api.Features())
    agent.on(api.JOB_GET, api.JobResponse(job=make_job(meta={"compose_edition": "3"})))
    agent.on(api.JOB_PLAN, api.JobPlanResponse())
    agent.on(api.JOB_REGISTER, api.JobRegisterResponse())
    (file := tmp_path / "compose.yaml").write_text(
        "services: {a: {image: a, volumes: ['v:/v']}}\nvolumes: {v: }"
    )
    result = encamp("job", "run", "-detach", str(file))
    assert result.code == 0 and volumes[-1].node_id == "home", result
