"""Aliases while a replacement starts first."""

from types import SimpleNamespace as Fake

import pytest

from daemon.model.resources import Network, Segment
from daemon.node.dns.aliases import Aliases
from tests.support.serverkit import make_job


@pytest.mark.parametrize("segments", [(), (Segment(name="default"),)])
@pytest.mark.parametrize("has_taken_over", [False, True])
async def test_an_alias_leads_to_the_old_allocation_until_it_is_stopped(segments, has_taken_over):
    job = make_job(colocate=True, group={"networks": (Network(aliases=("web",), segments=segments),)})

    def runner(name, overlaps, is_leaving):
        placed = Fake(
            job=job,
            group=job.task_groups[0],
            alloc=Fake(id=name, overlaps=overlaps),
            network=Fake(address=name, bridge_address="", name_server="", namespace=""),
        )
        return Fake(placed=placed, is_leaving=is_leaving, done=Fake(is_set=bool))

    aliases = Aliases(lambda: [runner("old", "", has_taken_over), runner("new", "old", False)], None)
    assert await aliases.find(aliases.of_jobs("new"), "web", {}) == ["new" if has_taken_over else "old"]
