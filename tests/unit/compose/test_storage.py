"""Where the data of a project goes."""

import os

import pytest
from msgspec.structs import replace

from daemon.cli.apply.folder import Folder
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.console import Console
from daemon.compose.facts import ClusterFacts, Registered
from daemon.jobspec.diagnostics import render
from daemon.jobspec.updates import is_destructive
from daemon.model.defaults import canonicalize
from tests.support.compose_projects import one, read, write


def project(mounts, rest=""):
    return one(f"volumes: {mounts}", f"name: p\n{rest}")


@pytest.mark.parametrize(
    ("files", "existing", "volumes", "words"),
    [
        ("", [], ["p.data"], ""),
        ("--- data/.gitkeep\n", [], ["p.data"], ""),
        ("--- data/file\nx\n", [], ["p.data..seeded"], "is copied into the volume"),
        ("--- data/file\nx\n", ["p.data"], ["p.data"], "is now the volume"),
    ],
)
def test_a_relative_folder_is_a_volume_if_it_is_empty_or_was_one_before(
    tmp_path, files, existing, volumes, words
):
    result = read(
        tmp_path, project("[./data:/data]", files), lambda *_: ClusterFacts(volumes=frozenset(existing))
    )
    assert list(result.plan.volumes) == volumes
    about_data = [warning.summary for warning in result.warnings if "./data" in warning.summary]
    assert [words in summary for summary in about_data] == ([True] if words else [])


def test_no_two_folders_share_a_volume(tmp_path):
    paths = ["./a/b", "./a.b", "./a-b", "../a/b", "./a b", "./a/anonymous"]
    names = read(tmp_path, project([f"{each}:/{at}" for at, each in enumerate(paths)])).plan.volumes
    assert len(names) == len(paths) and "p.a.anonymous" not in names


def test_a_path_inside_another_shares_its_volume_or_is_refused_if_it_has_its_own(tmp_path):
    text = project("[./data:/a, ./data/b:/b]")
    mounts = read(tmp_path, text).job.task_groups[0].tasks[0].volume_mounts
    assert [(each.volume, each.subpath) for each in mounts] == [("p.data", ""), ("p.data", "b")]
    deployed = ClusterFacts(volumes=frozenset({"p.data.b"}))
    assert "is inside" in render(read(tmp_path, text, lambda *_: deployed).errors)


@pytest.mark.parametrize(
    ("setting", "volumes", "expected"),
    [
        ("", [], "p..folder"),
        ("in_place: false", [], "p.data"),
        ("", ["p.app.anonymous"], "p.data"),
        ("in_place: false", ["p..folder"], "p..folder"),
    ],
)
def test_only_a_new_project_is_mounted_in_place(tmp_path, setting, volumes, expected):
    deployed = ClusterFacts(volumes=frozenset(volumes), find_node=lambda *_: "node")
    result = read(tmp_path, project("[./data:/a]", f"x-encamp: {{{setting}}}"), lambda *_: deployed)
    assert list(result.plan.volumes) == [expected]


def test_a_purged_project_does_not_leave_its_data_for_a_directory(tmp_path):
    text = project("[./data:/a]", "x-encamp: {directory: /srv/p}")
    assert "-discard" in render(
        read(tmp_path, text, lambda *_: ClusterFacts(volumes=frozenset({"p.data"}))).errors
    )


def test_equal_warnings_are_counted_and_those_about_data_come_first(tmp_path):
    mounts = ["/a:/a:z", "/a:/b:z", "/a:/c:z", "./data:/data"]
    warnings = read(tmp_path, project(mounts, "--- data/file\nx\n")).warnings
    assert "is copied into the volume" in warnings[0].summary
    assert [each.detail for each in warnings[1:]] == ["and at 2 other places"]


@pytest.mark.parametrize("mount", ["./files", "../a-shared"])
def test_apply_takes_no_upload_for_a_declaration(tmp_path, mount):
    write(tmp_path / "p", project([f"{mount}:/files"], f"x-encamp: {{directory: {tmp_path}/p}}"))
    write(tmp_path / "p" / mount / "uploaded", one(""))
    resources = Folder(tmp_path, Settings(), Console(Settings().color), {}, "global").read()
    assert [each.key.name for each in resources] == ["p"]


@pytest.mark.parametrize(
    ("mount", "rest", "path", "stays"),
    [
        ("/srv/a:/a", "", "/srv/a", True),
        ("/srv/a:/a:ro", "", "/srv/a", False),
        ("/var/run/docker.sock:/a", "", "/var/run/docker.sock", False),
        ("./a:/a", "x-encamp: {directory: /srv/p}", "/srv/p/a", True),
        ("~/a:/a", "--- .env\nHOME=/home/me\n", "/home/me/a", True),
    ],
)
def test_a_writable_host_path_keeps_its_group_on_the_node(tmp_path, mount, rest, path, stays):
    result = read(tmp_path, project([mount], rest))
    assert result.plan.host_paths == {path} and result.job.task_groups[0].sticky_node == stays


@pytest.mark.parametrize("existing", [[], ["p.a.anonymous"]])
def test_a_service_that_changes_its_group_is_told_where_its_data_stays(tmp_path, existing):
    text = "name: p\nservices: {vpn: {image: v}, a: {image: a%s}}\n"
    deployed = ClusterFacts(job=read(tmp_path, text % "").job, volumes=frozenset(existing))
    result = read(tmp_path, text % ", network_mode: 'service:vpn'", lambda *_: deployed)
    assert ("p.a.anonymous" in render(result.errors)) == bool(existing)


@pytest.mark.parametrize("is_vacant", [True, False])
@pytest.mark.parametrize(
    ("services", "is_purged"),
    [
        ("b: {image: a}", False),
        ("b: {image: a}", True),
        ("a: {image: a, x-encamp: {stateless: true}}", False),
        ("a: {image: a, network_mode: 'service:vpn'}", False),
    ],
)
def test_only_anonymous_volumes_that_may_have_data_hold_back_a_change(
    tmp_path, services, is_purged, is_vacant
):
    text = "name: p\nservices: {vpn: {image: v}, %s}\n"
    deployed = ClusterFacts(
        job=None if is_purged else read(tmp_path, text % "a: {image: a}").job,
        volumes=frozenset({"p.a.anonymous"}),
        owners={"p.a.anonymous": "p"},
        is_vacant={"p.a.anonymous": is_vacant}.__getitem__,
    )
    result = read(tmp_path, text % services, lambda *_: deployed)
    assert ("p.a.anonymous" in render(result.errors)) != is_vacant
    assert (result.job is not None) == is_vacant


def test_an_anonymous_volume_with_nocopy_stays_empty(tmp_path):
    job = read(tmp_path, project("[{type: volume, target: /a, volume: {nocopy: true}}]")).job
    assert "'no_copy': True" in str(job.task_groups[0].tasks[0].config["mount"])


def test_the_image_of_a_dependency_is_built_first(tmp_path):
    text = (
        "name: p\nservices: {a: {build: ., depends_on: [b]}, b: {image: b, depends_on: [c]}, c: {build: .}}\n"
    )
    assert [each.image for each in read(tmp_path, text).plan.builds] == ["p-c", "p-a"]


@pytest.mark.parametrize("first", [1, 2])
def test_replicas_restart_in_turn_for_a_secret_and_scaling_replaces_none(tmp_path, first):
    text = "services: {app: {image: app, scale: %d, secrets: [key]}}\nsecrets: {key: {external: true}}"
    before = read(tmp_path, text % first).job
    after = read(tmp_path, text % 3, lambda *_: ClusterFacts(job=before)).job
    [template] = after.group("app").tasks[0].templates
    assert template.rolling
    assert not is_destructive(before, after, "app")


def with_copies(folder, text):
    """Its job as 0.4 has deployed it: each allocation has its own copy of a writable path."""
    stateless = text.replace(
        "volumes: [./conf:/conf]\n", "volumes: [./conf:/conf]\n    x-encamp: {stateless: true}\n"
    )
    return canonicalize(
        read(folder, stateless.replace("/conf]}", "/conf], x-encamp: {stateless: true}}")).job
    )


def test_a_migration_never_runs_before_the_copy_of_its_application_is_merged(tmp_path):
    rest = "  migration: {image: 'm:%d', volumes: [./conf:/conf]}\nname: p\n--- conf/db\n"
    text = one("volumes: [./conf:/conf]\ndepends_on: [migration]", rest)
    old = with_copies(tmp_path, text % 1)
    assert "job stop p" in render(read(tmp_path, text % 2, lambda *_: ClusterFacts(job=old)).errors)
    assert not read(tmp_path, text % 2, lambda *_: ClusterFacts(job=replace(old, stop=True))).errors


@pytest.mark.parametrize("is_purged", [False, True])
@pytest.mark.parametrize(("declared", "is_refused"), [("{}", True), ("{name: p-db-data}", False)])
def test_two_projects_share_a_volume_only_on_purpose(tmp_path, is_purged, declared, is_refused):
    other = read(tmp_path, project("[data:/a]", "volumes: {data: {}}").replace("name: p", "name: p-db")).job

    owners = {"p-db-data": "p-db"} if is_purged else {}
    find_job = ({} if is_purged else {"p-db": other}).get
    cluster = ClusterFacts(volumes=frozenset({"p-db-data"}), owners=owners, find_job=find_job)

    result = read(tmp_path, project("[db-data:/a]", f"volumes: {{db-data: {declared}}}"), lambda *_: cluster)
    assert ('belongs to the project "p-db"' in render(result.errors)) == is_refused


@pytest.mark.parametrize(
    ("before", "after", "is_refused"),
    [
        ("[data:/a]", "[]", True),
        ("[data:/a]", "[data:/b]", True),
        ("[/srv/a:/a]", "[]", True),
        ("[/a]", "[/b]", True),
        ("[/srv/a/b:/a/b]", "[/srv/other:/a]", True),
        ("[/srv/a/b:/a/b]", "[/srv/a:/a]", False),
        ("['data:/a:ro', /run/docker.sock:/s]", "[]", False),
    ],
)
def test_a_service_does_not_start_without_the_data_of_a_removed_mount(tmp_path, before, after, is_refused):
    deployed = ClusterFacts(job=read(tmp_path, project(before, "volumes: {data: {}}")).job)
    text = project(after, "volumes: {data: {}}")
    assert ("add -discard" in render(read(tmp_path, text, lambda *_: deployed).errors)) == is_refused
    assert read(tmp_path, text, lambda *_: deployed, discards=True).job is not None


def test_a_volume_inside_a_former_copy_stays_through_updates(tmp_path):
    def run(job, *volumes):
        text = project(f"[./conf:/conf, ./conf/db:/db, '/dev/null:/v{len(volumes)}']", "--- conf/a\nx\n")
        deployed = ClusterFacts(job=job, volumes=frozenset(volumes))
        return canonicalize(read(tmp_path, text, lambda *_: deployed).job)

    first = run(with_copies(tmp_path, project("[./conf:/conf]", "--- conf/a\nx\n")), "p.conf.db")
    for job in (first, run(first, "p.conf.db", "p.conf..seeded")):
        mounts = {mount.destination: mount.volume for mount in job.task_groups[0].tasks[0].volume_mounts}
        assert mounts == {"/conf": "p.conf..seeded", "/db": "p.conf.db"}


def test_an_absolute_path_in_the_folder_is_a_part_of_its_volume(tmp_path):
    deployed = ClusterFacts(find_node=lambda *_: "node")
    job = read(tmp_path, project(f"[./conf:/conf, {tmp_path}/data:/data]"), lambda *_: deployed).job
    assert [mount.subpath for mount in job.task_groups[0].tasks[0].volume_mounts] == ["conf", "data"]


def test_a_new_file_in_a_folder_that_is_a_volume_is_refused(tmp_path):
    job = canonicalize(read(tmp_path, project("[./data:/data]")).job)
    deployed = ClusterFacts(job=job, volumes=frozenset({"p.data"}))
    text = project("[./data:/data, ./data/cfg:/cfg:ro]", "--- data/cfg\nx\n")
    assert "would not reach the service" in render(read(tmp_path, text, lambda *_: deployed).errors)


def test_a_link_that_becomes_a_copy_causes_a_warning(tmp_path):
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf/link").symlink_to("a")
    result = read(tmp_path, project("[./conf:/conf]", "--- conf/a\nx\n"))
    assert "link becomes a copy" in render(result.warnings)


def test_a_project_with_backups_does_not_leave_its_registered_folder(tmp_path):
    registered = {"p..folder": Registered("node", "/srv/old")}
    deployed = ClusterFacts(volumes=frozenset(registered), registered=registered)
    text = project("[./data:/a]", "x-encamp: {directory: /srv/new, backup: {target: nas}}")
    assert "backups would still read /srv/old" in render(read(tmp_path, text, lambda *_: deployed).errors)


@pytest.mark.parametrize(
    ("setting", "cluster", "expected"),
    [
        ("", {}, "p..folder"),
        ("in_place: false", {}, "p.data"),
        ("", {"find_node": lambda *_: ""}, "p.data"),
        ("", {"may_register": lambda: False}, "p.data"),
        ("", {"registered": {"all": Registered("node", "/")}}, "p.data"),
    ],
)
def test_an_adoption_leaves_folders_in_place_if_it_can_and_else_copies_them(
    tmp_path, setting, cluster, expected
):
    deployed = ClusterFacts(**{"find_node": lambda *_: "node"} | cluster)
    text = project("[./data:/a]", f"x-encamp: {{{setting}}}\n--- data/file\n")
    assert list(read(tmp_path, text, lambda *_: deployed, adopts=True).plan.volumes) == [expected]


@pytest.mark.parametrize(("mount", "setting"), [("./data:/a:ro", ""), ("./data:/a", "directory: /srv/p")])
def test_the_way_back_from_an_adopted_folder_works(tmp_path, mount, setting):
    text = project("[./data:/a]", "--- data/file\n")
    stopped = replace(read(tmp_path, text, adopts=True).job, stop=True)
    deployed = ClusterFacts(job=stopped, volumes=frozenset({"p.data"}))
    assert "`encamp volume delete p.data`" in render(read(tmp_path, text, lambda *_: deployed).warnings)
    text = project([mount], f"x-encamp: {{{setting}}}")
    result = read(tmp_path, text, lambda *_: ClusterFacts(job=stopped), discards=True)
    assert result.job is not None and not result.plan.volumes


@pytest.mark.parametrize(
    ("content", "volume"), [("", "p.data"), ("x" * 600_000, "p.data..seeded")], ids=["adopted", "uploaded"]
)
def test_a_folder_that_has_become_a_volume_is_mentioned_again_only_after_an_edit(tmp_path, content, volume):
    job = read(tmp_path, project("[./data:/a]", f"--- data/sub/file\n{content}"), adopts=not content).job
    edited = tmp_path / "data/sub/file"
    submitted_ns = edited.stat().st_mtime_ns + 10**9
    deployed = ClusterFacts(job=replace(job, submit_time_ns=submitted_ns), volumes=frozenset({volume}))
    assert not read(tmp_path, project("[./data:/a]"), lambda *_: deployed).warnings
    os.utime(edited, ns=(0, submitted_ns + 10**9))
    assert volume in render(read(tmp_path, project("[./data:/a]"), lambda *_: deployed).warnings)


def test_the_warning_about_a_new_volume_says_how_a_folder_stays(tmp_path):
    files = "--- data/file\nx\n"
    assert "node allow -in-place" in render(read(tmp_path, project("[./data:/a]", files)).warnings)


@pytest.mark.parametrize(
    ("declared", "is_refused"), [("{name: rows}", True), ("{name: rows, external: true}", False)]
)
def test_a_second_copy_of_a_project_writes_to_its_volume_only_on_purpose(tmp_path, declared, is_refused):
    text = one("volumes: ['data:/data']", f"volumes: {{data: {declared}}}")
    production = read(tmp_path / "production", text).job
    facts = ClusterFacts(
        volumes=frozenset({"rows"}), owners={"rows": "production"}, find_job=lambda name: production
    )
    staging = read(tmp_path / "staging", text, lambda namespace, name: facts)
    assert ('belongs to the project "production"' in str(staging.diagnostics)) == is_refused
    assert (staging.job is None) == is_refused
