"""While nodes of two versions work together, work goes only to those that act on all that it asks for."""

import pytest

from daemon.model.enums import EvalStatus
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.levels import ATTRIBUTE, newest, newest_level
from daemon.scheduler.explain.explain import explain_metric
from tests.support.fleetkit import MiniWorld, make_group, make_job, make_node, make_task
from tests.support.newer import newer


@pytest.fixture(params=[(Task, "kill_signal"), (TaskGroup, "shutdown_delay_ns"), (Job, "all_at_once")])
def asking(request):
    """A job with a block that came with level 7: of a task, of a group, or of the whole job."""
    struct, field = request.param
    task = make_task(kill_signal="SIGINT" if struct is Task else "")
    group = make_group("web", count=2, tasks=(task,), shutdown_delay_ns=int(struct is TaskGroup))
    with newer(struct, field, 7):
        yield make_job(group, all_at_once=struct is Job)


def old_node(name="old"):
    return make_node(name, attributes={ATTRIBUTE: "6"})


def test_only_nodes_that_know_a_block_get_its_work(asking):
    world = MiniWorld([old_node(), make_node("new", attributes={ATTRIBUTE: "7"}), old_node("old2")])
    # what is remembered of a job that is like it but for the block does not count
    world.run(make_job(make_group("web", count=3)))
    assert {alloc.node_id for alloc in world.allocs.values()} != {"node-new"}
    world.allocs.clear()
    world.run(asking)
    assert {alloc.node_id for alloc in world.allocs.values()} == {"node-new"}


def test_a_newer_field_that_is_not_used_does_not_raise_the_level():
    job = make_job(make_group("web", tasks=(make_task(kill_signal="SIGINT"),)))
    with newer(Task, "kill_signal", 6), newer(Task, "user", 7):
        assert newest_level(job) == 6


def test_a_job_without_it_goes_anywhere(asking):
    world = MiniWorld([old_node()])
    world.run(make_job(make_group("web")))
    assert len(world.allocs) == 1


def test_the_reason_names_the_block_and_the_agent(asking):
    attempt = MiniWorld([old_node()]).run(asking)
    [blocked] = [each for each in attempt.new_evals if each.status == EvalStatus.BLOCKED]
    words = "\n".join(explain_metric(asking, blocked.failed_tg_allocs["web"]))
    place = newest(asking).place.removeprefix("task_groups.web.")
    assert f"agent is too old to support {place}" in words and 'upgrade encamp on node "old"' in words


def test_only_what_is_set_counts():
    job = make_job(make_group("web", tasks=(make_task("server"),)))
    with newer(Task, "kill_signal", 7):
        assert newest(job).level == 1
        asking = make_job(make_group("web", tasks=(make_task("server", kill_signal="SIGINT"),)))
        assert newest(asking) == (7, "task_groups.web.tasks.server.kill_signal")
