"""How a project's stored job, and keys for other rules, affect its conversion."""

import pytest
from msgspec.structs import replace

from daemon.compose.facts import ClusterFacts
from daemon.jobspec.diagnostics import render
from daemon.model.defaults import canonicalize
from daemon.model.policies import Constraint
from tests.support.compose_projects import one, read


@pytest.mark.parametrize("number", [2, 3])
def test_an_edition_that_the_last_manual_shows_has_no_effect(tmp_path, number):
    text = one("environment: [A=$TOKEN]", "x-encamp: {spread: true%s}")
    named = read(tmp_path, text % f", edition: {number}")
    assert named.job.task_groups == read(tmp_path, text % "").job.task_groups
    assert named.job.uses_private_network and "s3cret" not in named.source.source


@pytest.mark.parametrize("number", [0, 1, 4])
def test_any_other_edition_is_refused_with_the_upgrade_step(tmp_path, number):
    result = read(tmp_path, one("", f"x-encamp: {{edition: {number}}}"))
    assert result.job is None and "encamp help changelog" in render(result.errors)


@pytest.mark.parametrize(
    ("is_stopped", "discards", "is_refused"),
    [(False, False, True), (False, True, False), (True, False, False)],
)
def test_a_job_that_is_no_project_yet_does_not_lose_its_anonymous_volumes_unasked(
    tmp_path, is_stopped, discards, is_refused
):
    stored = replace(read(tmp_path, one("")).job, meta={}, stop=is_stopped)
    result = read(tmp_path, one(""), lambda *_: ClusterFacts(job=stored), discards=discards)
    assert (result.job is None, "add -discard" in render(result.errors)) == (is_refused, is_refused)


def test_an_unchanged_file_keeps_the_level_that_its_job_asks_of_nodes(tmp_path):
    job = read(tmp_path, one("")).job
    level = Constraint(l_target="${attr.encamp.feature_level}", operand=">=", r_target="6")
    stored = replace(job, constraints=(level,))
    assert not job.constraints
    assert read(tmp_path, one(""), lambda *_: ClusterFacts(job=stored)).job == stored


def test_the_service_of_a_profile_stops_only_if_profiles_are_named(tmp_path):
    text = "services: {a: {image: 'a:1'}, b: {image: 'b:1', profiles: [%s]}}"
    job = canonicalize(read(tmp_path, text % "").job)
    result = read(tmp_path, text % "x", lambda *_: ClusterFacts(job=job))
    assert [group.name for group in result.job.task_groups] == ["a", "b"]
    result = read(tmp_path, text % "x" + "\n--- .env\nCOMPOSE_PROFILES=", lambda *_: ClusterFacts(job=job))
    assert [group.name for group in result.job.task_groups] == ["a"]
    assert 'stops the service "b"' in render(result.warnings)


def test_an_absolute_path_to_a_folder_that_becomes_a_volume_is_named(tmp_path):
    text = "services: {a: {image: 'a:1', volumes: ['./data:/data', '%s:/same']}}"
    for path, is_named in ((tmp_path / "data/x", True), (tmp_path, True), ("/", False)):
        assert ("does not show what" in render(read(tmp_path, text % path).warnings)) is is_named
