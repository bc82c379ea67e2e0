"""What the `backup` key of a project covers, and what it says about the rest."""

import json
import shlex

import pytest
from msgspec.structs import replace

from daemon.cli.compose.provisions import needed
from daemon.compose.facts import ClusterFacts, Registered
from daemon.jobspec.diagnostics import render
from daemon.jobspec.volume_file import read_volume
from daemon.model.releases.pins import ImagePin
from daemon.model.storage.backup_policy import NO_BACKUP, BackupPolicy, default_policy
from tests.support.compose_projects import one, read

BACKUP = "name: p\nx-encamp: {backup: {target: nas, cron: '0 3 * * *', keep: {daily: 7}}}"
NODE_ID = "3c9e0000-0000-4000-8000-000000000000"


@pytest.mark.parametrize(
    ("mounts", "of_image", "exists", "is_backed_up"),
    [
        ("[]", (), False, False),
        ("[]", ("/data",), False, True),
        ("['/srv/a:/data:ro']", ("/data",), False, False),
        ("[/data]", (), False, True),
        ("[]", None, False, True),
        ("[]", (), True, True),
    ],
)
def test_only_a_service_that_may_have_anonymous_volumes_gets_a_volume_for_them(
    tmp_path, mounts, of_image, exists, is_backed_up
):
    deployed = ClusterFacts(volumes=frozenset(["p.app.anonymous"] * exists))
    result = read(tmp_path, one(f"volumes: {mounts}", BACKUP), lambda *_: deployed)
    pin = None if of_image is None else ImagePin(image="app:1", contents={"amd64": "a"}, volumes=of_image)
    job = result.job.with_tasks(lambda _, task: replace(task, image_pin=pin))
    targets = {volume.key.name: volume.spec.backup.target for volume in needed(job, result.plan)}
    assert targets == ({"p.app.anonymous": "nas"} if is_backed_up else {})


def warnings(folder, node_ids=(NODE_ID,), **registered):
    deployed = ClusterFacts(registered=registered, running_nodes=lambda: frozenset(node_ids))
    result = read(folder, one("volumes: ['/mnt/data/pictures:/a']", BACKUP), lambda *_: deployed)
    return [warning for warning in result.diagnostics if "not backed up" in warning.summary]


def test_the_advice_for_a_host_path_is_a_complete_volume_file(tmp_path):
    [warning] = warnings(tmp_path)
    text = shlex.split(warning.suggestion.partition(": echo ")[2])[0]
    volume, problems = read_volume(text.encode(), "file", new_id=NODE_ID, register=True)
    assert not problems and (volume.node_id, volume.host_path) == (NODE_ID, "/mnt/data/pictures")
    assert (volume.backup.target, volume.backup.keep, volume.backup.freezes) == ("nas", {"daily": 7}, True)


@pytest.mark.parametrize(
    ("volume", "advice"),
    [
        (Registered(NODE_ID, "/mnt/data/pictures", has_backup=True), ""),
        (Registered(NODE_ID, "/mnt/data", has_backup=True), ""),
        (Registered(NODE_ID, "/mnt/data/pictures"), "volume register -id pics -"),
        (Registered(NODE_ID, "/mnt/data/pictures/2020", has_backup=True), "volume register -\n"),
        (Registered("other", "/mnt/data/pictures", has_backup=True), "volume register -\n"),
        (Registered(NODE_ID, "/mnt/data/pictures", True, has_backup=True), "another directory"),
    ],
)
def test_the_refusal_ends_when_a_volume_backs_the_path_up(tmp_path, volume, advice):
    text = render(warnings(tmp_path, pics=volume))
    assert advice in text and bool(text) == bool(advice)
    assert all(each.is_error for each in warnings(tmp_path, pics=volume))


@pytest.mark.parametrize(
    ("mount", "excluded", "is_accepted"),
    [
        ("/srv/cache/a:/a", "/srv/cache", True),
        ("/srv/caches:/a", "/srv/cache", False),
        ("/srv/b:/a:ro", "", True),
    ],
)
def test_a_backup_misses_no_writable_path_unless_it_excludes_that(tmp_path, mount, excluded, is_accepted):
    settings = f"name: p\nx-encamp: {{backup: {{target: nas, exclude: [{excluded}]}}}}"
    result = read(tmp_path, one(f"volumes: ['{mount}']", settings), lambda *_: ClusterFacts())
    assert (result.job is not None) == is_accepted


def test_a_volume_of_one_node_does_not_end_the_warning_for_a_project_that_may_run_on_another(tmp_path):
    volume = Registered(NODE_ID, "/mnt/data", has_backup=True)
    assert "only if the project runs on node 3c9e0000" in render(warnings(tmp_path, (), pics=volume))


@pytest.mark.parametrize(
    ("key", "stored", "owner", "level", "stops", "falls_back"),
    [
        ("", {}, "p", 7, False, False),
        ("", {"stop_tasks": True}, "p", 7, False, True),
        ("", {"stops_if_unfrozen": True}, "p", 7, False, True),
        ("", {"stop_tasks": True}, "another", 7, False, False),
        ("stop_tasks: false", {"stop_tasks": True}, "p", 7, False, False),
        ("stop_tasks: true", {}, "p", 7, True, False),
        ("", {}, "p", 6, True, False),
    ],
)
def test_a_backup_freezes_and_only_a_project_that_had_a_stop_falls_back_to_it(
    tmp_path, key, stored, owner, level, stops, falls_back
):
    deployed = ClusterFacts(backups={"v": BackupPolicy(**stored)}, owners={"v": owner}, feature_level=level)
    text = one("", f"name: p\nx-encamp: {{backup: {{target: nas, {key}}}}}")
    policy = read(tmp_path, text, lambda *_: deployed).plan.backup
    assert (policy.stop_tasks, policy.stops_if_unfrozen) == (stops, falls_back)


@pytest.mark.parametrize(
    ("setting", "stored", "expected"),
    [
        ("", None, None),
        ("backup: false", None, NO_BACKUP),
        ("", default_policy("nas"), None),
        ("backup: false", default_policy("nas"), replace(default_policy("nas"), cron="")),
        ("backup: false", BackupPolicy(target="nas", cron="@daily"), None),
    ],
)
def test_false_opts_out_of_the_default_but_not_of_a_volume_file(tmp_path, setting, stored, expected):
    facts = (
        ClusterFacts(volumes=frozenset(["p-data"]), backups={"p-data": stored}) if stored else ClusterFacts()
    )
    top = f"name: p\nvolumes: {{data: }}\nx-encamp: {{{setting}}}"
    result = read(tmp_path, one("volumes: ['data:/data']", top), lambda *_: facts)
    volumes = needed(result.job, result.plan, is_pinned_later=True)
    assert [volume.spec.backup for volume in volumes] == [expected]


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ({}, None),
        ({"max_freeze": "30s"}, 30 * 10**9),
        ({"max_freeze": "0s"}, "from 1s to 60s"),
        ({"max_freeze": "2m"}, "from 1s to 60s"),
        ({"max_freeze": "long"}, "duration"),
        ({"max_freeze": "30s", "stop_tasks": True}, "nothing is frozen"),
    ],
)
def test_both_kinds_of_file_bound_a_freeze_alike(tmp_path, keys, expected):
    block = {"target": "nas"} | keys
    project = read(tmp_path, one("", f"x-encamp: {{backup: {json.dumps(block)}}}"), lambda *_: ClusterFacts())
    file = json.dumps({"name": "v", "backup": block}).encode()
    volume, diagnostics = read_volume(file, "v.json", new_id=NODE_ID, register=False)
    if isinstance(expected, str):
        assert expected in render(project.diagnostics) and expected in render(diagnostics)
        assert project.job is None and volume is None
    else:
        assert project.plan.backup.max_freeze_ns == volume.backup.max_freeze_ns == expected
