"""The table of a project's mounts, and its translation for jobs that have none."""

import pytest
from msgspec.structs import replace

from daemon.compose.facts import ClusterFacts
from daemon.jobspec.diagnostics import render
from daemon.jobspec.diff import diff_jobs
from daemon.jobspec.updates import is_destructive
from daemon.model.defaults import canonicalize
from daemon.model.storage.job_mounts import mounts_of
from daemon.state.job_versions import same_spec
from tests.support.compose_projects import PROJECTS, one, read

SHARE = "volumes: {nas: {driver_opts: {type: nfs, device: ':/a'}}}"
MOUNTING = {name: text for name, text in PROJECTS.items() if "volumes" in text or "configs" in text} | {
    "share": one("volumes: [nas:/a, 'nas:/b:ro']", SHARE),
    "copy": one("volumes: [./a:/a]\nx-encamp: {stateless: true}", "--- a/b\nc\n"),
    "in_place": one("volumes: [./a:/a, '.:/b:ro']", "x-encamp: {directory: /srv/p, backup: {target: t}}"),
    "bind": one("volumes: [{type: bind, source: /srv/a/, target: /a, bind: {create_host_path: false}}]"),
}


@pytest.mark.parametrize("name", MOUNTING)
def test_a_job_without_a_table_is_the_same_project(tmp_path, name):
    job = canonicalize(read(tmp_path, MOUNTING[name]).job)
    older = replace(job, mounts=None)
    assert job.mounts and set(mounts_of(older)) == set(job.mounts)
    assert same_spec(older, job) and diff_jobs(older, job).type == "None"
    assert not any(is_destructive(older, job, group.name) for group in job.task_groups)


@pytest.mark.parametrize("has_table", [True, False])
@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        ("/srv/a:/a", "/srv/b:/a", "has /srv/a at /a, and would get /srv/b"),
        ("/srv/a:/a", "/srv/a/:/a:ro", ""),
        ("/a", "data:/a", 'has an anonymous volume at /a, and would get the volume "p-data"'),
        ("/run/a.sock:/a", "/run/b.sock:/a", ""),
    ],
)
def test_another_source_at_a_target_is_refused(tmp_path, has_table, old, new, words):
    rest = "name: p\nvolumes: {data: }"
    job = canonicalize(read(tmp_path, one(f"volumes: ['{old}']", rest)).job)
    deployed = ClusterFacts(job=job if has_table else replace(job, mounts=None))
    result = read(tmp_path, one(f"volumes: ['{new}']", rest), lambda *_: deployed)
    assert words in render(result.errors) and bool(words) == bool(result.errors)
