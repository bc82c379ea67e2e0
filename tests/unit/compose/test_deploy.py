"""What a Compose file means for the order of an update, and for a release that fails."""

import pytest
from msgspec.structs import replace

from daemon.compose.facts import ClusterFacts
from daemon.jobspec.diagnostics import render
from daemon.model.defaults import canonicalize
from daemon.model.policies import MINUTE
from daemon.model.releases.migrations import has_healthy_deadline
from daemon.model.releases.pins import ImagePin
from daemon.model.releases.start_order import starts_first
from tests.support.compose_projects import one, read

ROUTED = "expose: [80]\nx-encamp: {route: app.example.com}\n"
STATELESS = "expose: [80]\nx-encamp: {route: app.example.com, stateless: true}\n"
PLAIN_IMAGE, WITH_VOLUME = ImagePin(), ImagePin(volumes=("/data",))


def group_of(folder, keys):
    text = one(f"restart: always\n{keys}", "volumes: {data: }")
    result = read(folder, text, lambda *_: ClusterFacts())
    assert result.job is not None, render(result.diagnostics)
    return canonicalize(result.job).task_groups[0]


def pinned(group, pin):
    return replace(group, tasks=tuple(replace(task, image_pin=pin) for task in group.tasks))


def update_config(setting):
    return f"deploy: {{update_config: {{{setting}}}}}\n"


@pytest.mark.parametrize(
    ("keys", "old_pin", "new_pin", "expected"),
    [
        (ROUTED, PLAIN_IMAGE, PLAIN_IMAGE, True),
        (ROUTED + "volumes: ['data:/data:ro']", WITH_VOLUME, WITH_VOLUME, True),
        (ROUTED + "tmpfs: /data", WITH_VOLUME, WITH_VOLUME, True),
        (STATELESS, None, WITH_VOLUME, True),
        (ROUTED + "volumes: ['data:/data']\n" + update_config("order: start-first"), None, None, True),
        ("", PLAIN_IMAGE, PLAIN_IMAGE, False),
        (ROUTED, WITH_VOLUME, PLAIN_IMAGE, False),
        (ROUTED, PLAIN_IMAGE, WITH_VOLUME, False),
        (ROUTED, None, PLAIN_IMAGE, False),
        (ROUTED + "volumes: ['data:/data']", PLAIN_IMAGE, PLAIN_IMAGE, False),
        (ROUTED + "volumes: ['/srv/data:/data']", PLAIN_IMAGE, PLAIN_IMAGE, False),
        (ROUTED + "volumes: ['/data']", PLAIN_IMAGE, PLAIN_IMAGE, False),
        (ROUTED + "devices: ['/dev/ttyUSB0']", PLAIN_IMAGE, PLAIN_IMAGE, False),
        (ROUTED + "ports: ['8080:80']", PLAIN_IMAGE, PLAIN_IMAGE, False),
        (
            ROUTED + "ports: ['8080:80']\n" + update_config("order: start-first"),
            PLAIN_IMAGE,
            PLAIN_IMAGE,
            False,
        ),
        (ROUTED + update_config("order: stop-first"), PLAIN_IMAGE, PLAIN_IMAGE, False),
    ],
)
def test_which_services_start_first(tmp_path, keys, old_pin, new_pin, expected):
    group = group_of(tmp_path, keys)
    assert starts_first(pinned(group, new_pin), [pinned(group, old_pin)]) is expected


@pytest.mark.parametrize(
    ("keys", "reverts", "protects_data"),
    [
        ("", True, True),
        (update_config("failure_action: pause"), False, True),
        (update_config("failure_action: rollback"), True, False),
        ("x-encamp: {once: true}", True, True),
    ],
)
def test_what_follows_a_failed_release(tmp_path, keys, reverts, protects_data):
    rules = group_of(tmp_path, keys).update
    assert (rules.probation_ns, rules.auto_revert, rules.protect_data) == (2 * MINUTE, reverts, protects_data)


def test_a_migration_has_a_deadline_only_with_a_timeout(tmp_path):
    assert not has_healthy_deadline(group_of(tmp_path, "x-encamp: {once: true}"))
    limited = group_of(tmp_path, "x-encamp: {once: true, timeout: 5m}")
    assert has_healthy_deadline(limited) and limited.update.healthy_deadline_ns == 5 * MINUTE


@pytest.mark.parametrize(
    ("settings", "words"),
    [("timeout: 5m", "a service that runs once"), ("once: true, timeout: 0s", "at least 1s")],
)
def test_a_wrong_timeout_is_refused(tmp_path, settings, words):
    result = read(tmp_path, one(f"x-encamp: {{{settings}}}"))
    assert result.job is None and words in render(result.diagnostics)


def test_a_service_starts_when_its_dependency_passes_its_check(tmp_path):
    text = """
services:
  db: {image: db, healthcheck: {test: "true"}}
  migrate: {image: app, x-encamp: {once: true}, depends_on: {db: {condition: service_healthy}}}
  web: {image: app, depends_on: {db: {condition: service_healthy}}}
  worker: {image: app, depends_on: [db]}
"""
    result = read(tmp_path, text, lambda *_: ClusterFacts())
    assert result.job is not None, render(result.diagnostics)
    groups = [group for group in result.job.task_groups if group.depends_on]
    assert {group.name for group in groups if group.depends_on[0].skip_min_healthy_time} == {"web"}


CHECKED = "healthcheck: {test: [CMD, ok]}"


@pytest.mark.parametrize(
    ("lines", "level", "starts_ahead"),
    [
        ([CHECKED], 7, True),
        (["x-encamp: {route: {host: shop.example.com, port: 80}}"], 7, True),
        ([CHECKED], 6, False),
        (["restart: always"], 7, False),
        (["healthcheck: {test: [NONE]}"], 7, False),
        ([CHECKED, "ports: ['127.0.0.1:80:80']"], 7, False),
        *(
            ([CHECKED, f"deploy: {{update_config: {{{pace}}}}}"], 7, False)
            for pace in ("delay: 5s", "monitor: 5s", "parallelism: 1", "order: stop-first")
        ),
    ],
)
def test_replicas_start_ahead_if_they_show_readiness_and_the_file_sets_no_pace(
    tmp_path, lines, level, starts_ahead
):
    text = "services:\n  web:\n    image: web\n" + "".join(f"    {line}\n" for line in lines)
    result = read(tmp_path, text, lambda *_: ClusterFacts(common_level=level))
    assert canonicalize(result.job).task_groups[0].update.start_ahead is starts_ahead
