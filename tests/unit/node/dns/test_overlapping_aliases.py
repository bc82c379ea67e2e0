"""Which of several allocations an alias leads to."""

from types import SimpleNamespace as Fake

import pytest

from daemon.model.resources import Network, Segment
from daemon.node.dns.aliases import Aliases
from tests.support.serverkit import make_job

with_and_without_segments = pytest.mark.parametrize("segments", [(), (Segment(name="default"),)])


def runner(segments, name, overlaps="", is_leaving=False, is_failing=False):
    job = make_job(colocate=True, group={"networks": (Network(aliases=("web",), segments=segments),)})
    placed = Fake(
        job=job,
        group=job.task_groups[0],
        alloc=Fake(id=name, overlaps=overlaps),
        network=Fake(address=name, bridge_address="", name_server="", namespace=""),
    )
    return Fake(placed=placed, is_leaving=is_leaving, is_failing=is_failing, done=Fake(is_set=bool))


@with_and_without_segments
@pytest.mark.parametrize(("failing", "named"), [("", ["a", "b"]), ("a", ["b"]), ("ab", ["a", "b"])])
async def test_a_failing_replica_is_named_only_if_there_is_no_other(segments, failing, named):
    aliases = Aliases(lambda: [runner(segments, name, is_failing=name in failing) for name in "ab"], None)
    assert await aliases.find(aliases.of_jobs("a"), "web", {}) == named


@with_and_without_segments
@pytest.mark.parametrize("has_taken_over", [False, True])
async def test_an_alias_leads_to_the_old_allocation_until_it_is_stopped(segments, has_taken_over):
    runners = [runner(segments, "old", is_leaving=has_taken_over), runner(segments, "new", overlaps="old")]
    aliases = Aliases(lambda: runners, None)
    assert await aliases.find(aliases.of_jobs("new"), "web", {}) == ["new" if has_taken_over else "old"]
