"""Where commands create host volumes, and what they say about those that exist."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.levels import LEVEL
from daemon.model.storage.backup import BackupRepository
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


@pytest.mark.parametrize(
    ("block", "cron", "keeps_backup"),
    [
        ("", None, True),
        ("backup { enabled = false }", None, False),
        ('backup { target = "nas" }', "0 3 * * *", False),
        ('backup {\ntarget = "nas"\ncron = ""\n}', "0 3 * * *", False),
        ('backup {\ntarget = "nas"\ncron = "never"\n}', "", False),
    ],
)
def test_backups_end_only_if_the_file_says_so(agent, encamp, tmp_path, block, cron, keeps_backup):
    requests = []
    agent.on(api.VOLUME_PUT, lambda request: requests.append(request) or api.Empty())
    (file := tmp_path / "v.hcl").write_text(f'name = "pg"\n{block}')
    assert encamp("volume", "create", "-id", "pg", str(file)).code == 0
    [request] = requests
    assert (request.volume.backup and request.volume.backup.cron, request.keeps_backup) == (
        cron,
        keeps_backup,
    )


@pytest.mark.parametrize(
    ("plugin_id", "snapshots", "options", "is_deleted"),
    [
        ("mkdir", {}, (), False),
        ("mkdir", {}, ("-yes",), True),
        ("mkdir", {"a": 1}, (), True),
        ("", {}, (), True),
    ],
)
def test_the_only_copy_is_deleted_only_after_a_confirmation(
    agent, encamp, plugin_id, snapshots, options, is_deleted
):
    deleted = []
    repository = BackupRepository(target="nas", folder="pg", snapshots=snapshots)
    agent.on(
        api.VOLUME_GET, api.VolumeResponse(volume=replace(OLD, plugin_id=plugin_id), repository=repository)
    )
    agent.on(api.VOLUME_DELETE, lambda request: deleted.append(request.id) or api.Empty())
    result = encamp("volume", "delete", "-type", "host", "-detach", *options, "pg")
    assert (bool(deleted), "add -yes" in result.err) == (is_deleted, not is_deleted)


def test_the_first_volume_of_a_running_project_is_created_on_its_node(agent, encamp, tmp_path, volumes):
    allocs = running(node_id="left", desired_status="stop"), running(node_id="home")
    agent.on(api.ALLOC_LIST, api.AllocListResponse(allocations=allocs))
    agent.on(api.IMAGE_HOSTS, api.ImageHostsResponse())
    agent.on(api.ACL_CHECK, api.CheckResponse())
    agent.on(api.JOB_VALIDATE, api.JobValidateResponse())
    agent.on(api.FEATURES, api.Features())
    agent.on(api.SERVER_MEMBERS, api.MembersResponse(region="global", feature_level=LEVEL))
    agent.on(api.JOB_GET, api.JobResponse(job=make_job(meta={"compose_edition": "3"})))
    agent.on(api.JOB_PLAN, api.JobPlanResponse())
    agent.on(api.JOB_REGISTER, api.JobRegisterResponse())
    (file := tmp_path / "compose.yaml").write_text(
        "services: {a: {image: a, volumes: ['v:/v']}}\nvolumes: {v: }"
    )
    result = encamp("job", "run", "-detach", str(file))
    assert result.code == 0 and volumes[-1].node_id == "home", result
