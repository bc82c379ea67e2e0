"""`x-encamp.cron`."""

import pytest

from daemon.model.runs.one_off import Schedule
from tests.support.compose_projects import one, read

CRON = "x-encamp: {cron: '0 3 * * *'}"


def test_a_service_with_cron_is_a_group_without_instances(tmp_path):
    keys = "restart: always\ndepends_on: [db]\nx-encamp: {cron: '@daily', time_zone: Asia/Tokyo, timeout: 1m}"
    group = read(tmp_path, one(keys, "  db: {image: db}\n")).job.group("app")
    assert (group.count, group.schedule) == (0, Schedule(cron="@daily", time_zone="Asia/Tokyo"))
    assert group.max_run_duration_ns == 60 * 10**9
    assert [dependency.group for dependency in group.depends_on] == ["db"]


@pytest.mark.parametrize(
    ("keys", "rest", "message"),
    [
        ("x-encamp: {cron: nightly}", "", "nightly"),
        ("x-encamp: {cron: ''}", "", "cron"),
        ("x-encamp: {cron: '@daily', time_zone: Mars}", "", "Mars"),
        ("x-encamp: {time_zone: UTC}", "", "with cron"),
        ("x-encamp: {cron: '@daily', once: true}", "", "cron and once"),
        ("x-encamp: {cron: '@daily', route: {host: a.example.com, port: 80}}", "", "route"),
        (f"{CRON}\nscale: 2", "", "one replica"),
        (CRON, "  web: {image: web, depends_on: [app]}\n", "nothing can depend on it"),
        (CRON, "  web: {image: web, network_mode: 'service:app'}\n", "share its network"),
    ],
)
def test_what_a_schedule_cannot_have_is_refused(tmp_path, keys, rest, message):
    result = read(tmp_path, one(keys, rest))
    assert result.job is None and any(message in problem.summary for problem in result.diagnostics)
