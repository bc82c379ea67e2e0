"""What `job run` changes in a Compose project that the cluster knows already."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from daemon.cli.compose.updates import pull_first
from daemon.model.job import Job, Task, TaskGroup


@pytest.mark.parametrize("is_stopped", [False, True])
def test_only_a_stopped_project_repeats_its_migration(is_stopped):
    tasks = (Task(name="main", driver="docker", config={"image": "app:1"}),)
    web, migration = TaskGroup(name="web", tasks=tasks), TaskGroup(name="migration", tasks=tasks, once=True)
    job = Job(id="shop", task_groups=(web, migration))
    response = SimpleNamespace(
        job=replace(job, stop=is_stopped),
        feature_level=5,
        has_private_ports=False,
        has_private_network=False,
        common_level=5,
    )
    session = SimpleNamespace(call=lambda *_, **__: response, pages=lambda *_, **__: [])
    groups = pull_first(session, job).task_groups
    assert groups[0] == web
    assert (groups[1] != migration) == is_stopped
