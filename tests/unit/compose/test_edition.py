"""An existing project keeps its rules until it opts in."""

import pytest
from msgspec.structs import replace

from daemon.compose.edition import META, Deployed
from daemon.jobspec.diagnostics import render
from daemon.model.defaults import canonicalize
from daemon.model.job import Job
from daemon.model.levels import newest_level
from tests.support.compose_projects import PROJECTS, one, read

OLD, NEW = Job(id="a"), Job(id="a", meta={META: "2"})
TOGETHER = Job(id="a", meta={META: "2"}, colocate=True)
THIRD = Job(id="a", meta={META: "3"})


@pytest.mark.parametrize(
    ("deployed", "named", "edition", "words"),
    [
        (Deployed(None, 4), "", "2", "even after the exit code 0"),
        (Deployed(NEW, 4), "", "2", ""),
        (Deployed(OLD, 4), "", "1", "x-encamp: {edition: 2}"),
        (Deployed(OLD, 4), "edition: 2", "2", "even after the exit code 0"),
        (Deployed(NEW, 4), "edition: 1", "1", "differs from Compose"),
        (Deployed(None, 3), "", "1", "upgrade all agents"),
        (Deployed(None, 4, is_hidden=True), "", None, "grant read-job"),
        (Deployed(None, 4, is_hidden=True), "edition: 2", "2", ""),
        (Deployed(None, 4), "edition: 4", None, "no edition 4"),
        (Deployed(None, 6, common_level=6), "", "2", "even after the exit code 0"),
        (Deployed(None, 6, common_level=6), "spread: true", "2", "even after the exit code 0"),
        (Deployed(None, 6, common_level=6, has_private_network=True), "spread: true", "3", "the exit code 0"),
        (Deployed(None, 6, common_level=6, has_private_network=True), "", "2", "even after the exit code 0"),
        (Deployed(NEW, 6, common_level=6, has_private_network=True), "spread: true", "2", ""),
        (Deployed(TOGETHER, 6, has_private_network=True), "spread: true", None, "add `edition: 3`"),
        (Deployed(TOGETHER, 6, has_private_network=True), "spread: true, edition: 2", "2", ""),
        (Deployed(TOGETHER, 6), "spread: true", "2", ""),
        (
            Deployed(None, 6, common_level=5, has_private_network=True),
            "spread: true",
            None,
            "add `edition: 3`",
        ),
        (Deployed(NEW, 6, common_level=6), "edition: 3", "3", ""),
        (Deployed(NEW, 6, common_level=5), "edition: 3", None, "finish the upgrade"),
        (Deployed(THIRD, 6, common_level=5), "", "3", ""),
        (Deployed(THIRD, 6, common_level=6), "edition: 2", "2", ""),
        (Deployed(Job(id="a", meta={META: "4"}), 7), "", None, "upgrade the command"),
    ],
)
def test_the_file_decides_and_else_the_cluster(tmp_path, deployed, named, edition, words):
    result = read(tmp_path, one("", f"x-encamp: {{{named}}}"), lambda *_: deployed)
    assert (result.job and result.job.meta.get(META, "1")) == edition
    assert words in render(result.diagnostics) and bool(words) == bool(result.diagnostics)


@pytest.mark.parametrize(
    ("deployed", "edition", "is_warned"),
    [
        (Deployed(None, 6, common_level=6), "3", False),
        (Deployed(None, 6, common_level=5), "2", True),
        (Deployed(NEW, 6, common_level=6), "2", False),
    ],
)
def test_a_default_edition_is_for_new_projects_of_a_cluster_that_supports_it(
    tmp_path, deployed, edition, is_warned
):
    result = read(tmp_path, one("restart: always"), lambda *_: deployed, default_edition=3)
    assert result.job.meta[META] == edition
    assert ("not all agents support edition 3" in render(result.warnings)) is is_warned


@pytest.mark.parametrize(
    ("deployed", "named", "asks"),
    [
        (Deployed(THIRD, 6), "edition: 2", True),
        (Deployed(None, 6, is_hidden=True), "edition: 2", True),
        (Deployed(THIRD, 6), "", False),
        (Deployed(NEW, 6), "edition: 2", False),
    ],
)
def test_only_a_file_that_names_a_lower_edition_asks_the_servers_for_it(tmp_path, deployed, named, asks):
    job = read(tmp_path, one("", f"x-encamp: {{{named}}}"), lambda *_: deployed).job
    assert (job.enclosure is not None and job.enclosure.lowers_edition) is asks


def test_edition_3_finds_all_data_where_edition_2_has_left_it(tmp_path):
    def storage(job):
        groups = [
            (group.volumes, group.keep_anonymous_volumes, group.sticky_node) for group in job.task_groups
        ]
        tasks = [task for group in job.task_groups for task in group.tasks]
        return groups, [
            (task.volume_mounts, task.config.get("mount"), task.config.get("volumes")) for task in tasks
        ]

    for name, text in PROJECTS.items():
        new_cluster = Deployed(None, 6, common_level=6)
        second = read(tmp_path / name, text, lambda *_, known=new_cluster: known)
        job = canonicalize(second.job)
        running = new_cluster._replace(
            job=replace(job, meta={META: "3"}), volumes=frozenset(second.needs.volumes)
        )
        third = read(tmp_path / name, text, lambda *_, known=running: known)
        assert third.job.meta[META] == "3", name
        assert storage(third.job) == storage(second.job), name


def test_edition_1_needs_nothing_that_the_last_release_lacks(tmp_path):
    for name, text in PROJECTS.items():
        job = read(tmp_path / name, text, lambda *_: Deployed(OLD, 3)).job
        assert newest_level(job) <= 3 and "char.dollar" not in repr(job), name
        assert not any({"cpus", "pull_policy"} & each.tasks[0].config.keys() for each in job.task_groups), (
            name
        )


def test_the_service_of_a_profile_stops_only_if_profiles_are_named(tmp_path):
    text = "services: {a: {image: 'a:1'}, b: {image: 'b:1', profiles: [%s]}}"
    job = canonicalize(read(tmp_path, text % "").job)
    result = read(tmp_path, text % "x", lambda *_: Deployed(job, 5))
    assert [group.name for group in result.job.task_groups] == ["a", "b"]
    result = read(tmp_path, text % "x" + "\n--- .env\nCOMPOSE_PROFILES=", lambda *_: Deployed(job, 5))
    assert [group.name for group in result.job.task_groups] == ["a"]
    assert 'stops the service "b"' in render(result.warnings)


def test_an_absolute_path_to_a_folder_that_becomes_a_volume_is_named(tmp_path):
    text = "services: {a: {image: 'a:1', volumes: ['./data:/data', '%s:/same']}}"
    for path, is_named in ((tmp_path / "data/x", True), (tmp_path, True), ("/", False)):
        assert ("does not show what" in render(read(tmp_path, text % path).warnings)) is is_named


@pytest.mark.parametrize(
    ("top", "default", "is_warned"), [("", 3, True), ("", 2, False), ("x-encamp: {edition: 2}", 3, False)]
)
def test_deploy_says_what_a_project_of_edition_2_lacks(tmp_path, top, default, is_warned):
    result = read(tmp_path, one("restart: always", top), lambda *_: Deployed(NEW, 6), default_edition=default)
    assert ("keeps edition 2" in render(result.warnings)) is is_warned
