"""The plan of `apply`: warnings, namespaces that change, and batch jobs that the servers have forgotten."""

import pytest

from daemon.api import catalog as api
from tests.support.cli.two_regions import job_text, regions

__all__ = ["regions"]

BATCH = 'type = "batch"'


@pytest.fixture
def apply(encamp, regions, tmp_path):
    def call(*options, code=0, **files):
        for name, text in files.items():
            (tmp_path / name.replace("_", ".")).write_text(text)
        result = encamp("apply", "-yes", "-timeout=20s", *options, str(tmp_path))
        assert result.code == code, result
        return result.out + result.err

    return call


def collect(encamp, regions, name):
    regions.sleep(5)
    assert encamp("system", "gc").code == 0
    regions.sleep(5)
    assert regions.job(name) is None


def test_a_failure_is_quoted_and_outlasts_the_job(apply, encamp, regions):
    assert "port 443 is in use" in apply(code=1, bad_hcl=job_text("bad", BATCH, "failed"))
    collect(encamp, regions, "bad")
    said = apply(code=1)
    assert 'job "bad" is failed' in said and "0 to create" in said
    apply(bad_hcl=job_text("bad", BATCH, "complete"))
    collect(encamp, regions, "bad")
    assert 'job "bad" is complete' in apply()


def test_an_end_that_no_run_has_seen_is_not_called_complete(apply, encamp, regions):
    apply("-detach", bad_hcl=job_text("bad", BATCH, "failed"))
    collect(encamp, regions, "bad")
    assert "unknown result" in apply() and regions.job("bad") is None


def test_a_forgotten_job_runs_again_for_one_that_depends_on_it(apply, encamp, regions):
    first = job_text("first", BATCH, "complete")
    apply(a_hcl=first, b_hcl=job_text("second", BATCH + '\ndepends_on { job = "first" }', "complete"))
    collect(encamp, regions, "second")
    collect(encamp, regions, "first")
    apply("-check")
    assert "3 to create" in apply(web_hcl=job_text("web", 'depends_on { job = "second" }'))


def test_a_service_that_vanishes_is_not_complete(apply, regions):
    purge = api.JobDeregisterRequest(id="web", purge=True)
    regions.meanwhile = lambda: regions.call(api.JOB_DEREGISTER, purge)
    assert "is gone" in apply(code=1, web_hcl=job_text("web", 'datacenters = ["nowhere"]'))


@pytest.mark.parametrize("exists", [False, True])
def test_a_job_is_judged_by_what_its_namespace_will_be(apply, regions, exists):
    if exists:
        apply(team_namespace_hcl='name = "team"')
    limited = 'name = "team"\ncapabilities { enabled_task_drivers = ["docker"] }'
    files = {
        "a_hcl": job_text("a"),
        "b_hcl": job_text("b", 'namespace = "team"'),
        "c_hcl": job_text("c", 'namespace = "team"\nnode_pool = "typo"'),
    }
    said = apply(code=1, team_namespace_hcl=limited, **files)
    assert "refuse 2 objects" in said and "mock_driver" in said and "typo" in said and not regions.job("a")


def test_a_new_default_pool_moves_the_jobs_in_the_same_run(apply, regions):
    web = job_text("web", 'namespace = "team"')
    apply(team_namespace_hcl='name = "team"', big_pool_hcl='node_pool "big" {}', web_hcl=web)
    apply("-detach", team_namespace_hcl='name = "team"\nnode_pool_config { default = "big" }')
    assert regions.job("web", namespace="team").node_pool == "big"
    apply("-check")


def test_one_job_in_two_spellings_is_declared_twice(apply):
    assert "also declared" in apply(code=1, a_hcl=job_text("web"), b_hcl=job_text("web", 'region = "east"'))


def test_the_warnings_of_files_are_shown(apply):
    compose = 'services:\n  app:\n    image: busybox:1\n    environment: {PASSWORD: "${NOT_SET_ANYWHERE}"}\n'
    said = apply("-check", code=2, compose_yaml=compose, web_hcl=job_text("web").replace("job ", "job\u00a0"))
    assert "NOT_SET_ANYWHERE is not set" in said and "web.hcl:1:4: warning" in said


def test_an_included_compose_file_is_no_project_of_its_own(apply, regions):
    apply("-detach", db_compose_yaml="services: {db: {image: 'db:1'}}")
    said = apply(
        "-detach",
        "-prune",
        home_compose_yaml="include: [db.compose.yaml, web.compose.yaml]",
        web_compose_yaml="services: {web: {image: 'web:1'}}",
    )
    assert len(regions.job("home").task_groups) == 2 and regions.job("web") is None
    assert 'job "db" is not pruned' in said, "it may have the data"


def test_two_new_projects_do_not_get_the_same_volume(apply, regions):
    text = "{{name: {0}, services: {{a: {{image: 'a:1', volumes: ['{1}:/a']}}}}, volumes: {{{1}: {{}}}}}}"
    said = apply(
        "-detach",
        code=1,
        a_compose_yaml=text.format("app", "db-data"),
        b_compose_yaml=text.format("app-db", "data"),
    )
    assert 'has a volume "app-db-data" too' in said
    assert regions.job("app") is None
