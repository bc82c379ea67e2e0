"""The stored files of a Compose project: which version has which, who gets them, and when they go."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.base import encode
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.model.releases.project_files import FILES_BYTES_MAX, ProjectFile, ProjectFiles
from daemon.state.job_versions import VERSIONS_KEPT
from tests.support.aclkit import ask, token_for
from tests.unit.server.admission.test_env_steps import cluster, project

__all__ = ["cluster"]


def with_file(content, code="1", path=".env", values=None):
    job = project(values or {}, env={"CODE": code})
    files = ProjectFiles(files=(ProjectFile(path=path, content=content),) if content else ())
    return replace(job, enclosure=replace(job.enclosure, files=files))


async def stored(kit, version=-1):
    answer = await kit.call(api.JOB_FILES, api.JobFilesRequest(id="web", version=version))
    return answer.files.files[0].content


async def test_each_version_has_its_files_until_the_purge(cluster, kit):
    await cluster.release(with_file(b"first"))
    await cluster.release(with_file(b"hunter2", "2"))
    assert (await stored(kit, 0), await stored(kit)) == (b"first", b"hunter2")
    rows = list(cluster.state.table("encrypted_values").values())
    state = encode([rows, await cluster.job()])
    assert not any(text in state for text in (b"hunter2", b"aHVudGVyMg"))
    await cluster.revert(0)
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    assert await stored(kit) == b"first"
    await kit.run(replace(await cluster.job(), stop=False))
    assert await stored(kit) == b"first" and cluster.stored_count() == 2
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web", purge=True, no_shutdown_delay=True))
    assert cluster.stored_count() == 0


async def test_another_comment_replaces_the_files_and_makes_no_version(cluster, kit):
    await cluster.release(with_file(b"first"))
    before = await cluster.job()
    await kit.run(with_file(b"second"))
    await kit.run(project({}, env={"CODE": "1"}))
    after = await cluster.job()
    assert (after.version, after.job_modify_index, after.stable) == (0, before.job_modify_index, True)
    assert await stored(kit) == b"second" and cluster.stored_count() == 1
    await kit.run(with_file(b""))
    with pytest.raises(NotFound, match="512 KB"):
        await stored(kit)
    assert cluster.stored_count() == 0


async def test_files_go_with_their_versions_and_outlast_their_root_key(cluster, kit):
    for number in range(3 * VERSIONS_KEPT):
        job = with_file(b"%d" % number, str(number))
        await kit.run(replace(job, task_groups=(replace(job.task_groups[0], count=0),)))
    versions = cluster.state.job_versions("default", "web")
    assert cluster.stored_count() == len(versions) < 3 * VERSIONS_KEPT
    [first] = cluster.state.variables.root_keys
    await kit.server.leader.key_rotation.rotate()
    table = cluster.state.table("encrypted_values")
    await kit.until("the new key", lambda: all(row.secret.key_id != first.id for row in table.values()))
    await kit.server.leader.key_rotation.remove(first.id)
    for version in versions:
        assert await stored(kit, version.version) == b"%d" % version.version


async def test_a_version_from_a_job_file_has_none_and_cannot_name_another_value(cluster, kit):
    await kit.run(with_file(b"first", values={"A": "secret"}))
    [value_id] = (await cluster.job()).tasks[0].encrypted_ids.values()
    await kit.run(replace(project({}, unset=("A",)), files_id=value_id))
    with pytest.raises(NotFound, match="those that have files: 0"):
        await stored(kit)


@pytest.mark.parametrize(("path", "size"), [("../a", 1), ("a/../../b", 1), ("", 1), ("a", FILES_BYTES_MAX)])
async def test_invalid_files_are_refused(cluster, kit, path, size):
    with pytest.raises(InvalidInput):
        await kit.run(with_file(b"x" * size, path=path))
    assert cluster.stored_count() == 0


async def test_only_who_may_read_all_variables_of_the_job_gets_them(guarded):
    await guarded.run(with_file(b"first"))
    rules = """namespace "default" {
      capabilities = ["submit-job", "read-job"]
      variables {
        path "%s" { capabilities = ["read"] }
      }
    }"""
    for name, path in (("a", "other"), ("b", "nomad/jobs/web"), ("c", "nomad/jobs/web/*")):
        with pytest.raises(PermissionDenied):
            await ask(guarded, api.JOB_FILES, await token_for(guarded, name, rules % path), id="web")
    reader = await token_for(guarded, "d", rules.replace('"submit-job", ', "") % "nomad/jobs/web*")
    assert (await ask(guarded, api.JOB_FILES, reader, id="web")).files.files[0].content == b"first"


async def test_a_key_that_may_only_read_gets_none(cluster, kit):
    await kit.run(with_file(b"first"))
    with pytest.raises(PermissionDenied):
        await kit.dispatcher.call(
            api.JOB_FILES.name, encode(api.JobFilesRequest(id="web")), Caller(Role.READER)
        )
