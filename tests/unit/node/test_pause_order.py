"""The order in which a pause stops the users of a volume."""

from types import SimpleNamespace

from daemon.node.ordering import first_at_shutdown, first_to_pause
from tests.support.compose_projects import read

PROJECT = """
name: p
services:
  api: {image: a, stop_grace_period: 20m, x-encamp: {route: {host: a.example.com, port: 80}}}
  worker: {image: a, stop_grace_period: 10m, depends_on: [db]}
  cache: {image: c}
  db: {image: d, stop_grace_period: 1m}
"""


def test_slow_writers_stop_first_and_routed_ones_last(tmp_path):
    job = read(tmp_path, PROJECT).job
    running = [SimpleNamespace(placed=SimpleNamespace(job=job, group=group)) for group in job.task_groups]
    order = []
    while running:
        [first] = first_to_pause(running)
        running.remove(first)
        order.append(first.placed.group.name)
    assert order == ["worker", "db", "cache", "api"]


def test_a_shutdown_leaves_all_else_running_until_a_worker_has_finished(tmp_path):
    jobs = [read(tmp_path, text).job for text in (PROJECT, "name: other\nservices: {site: {image: s}}")]
    placed = (SimpleNamespace(job=job, group=group) for job in jobs for group in job.task_groups)
    running = [SimpleNamespace(placed=each) for each in placed]
    [worker] = first_at_shutdown(running)
    assert worker.placed.group.name == "worker"
