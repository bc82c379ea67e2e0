"""A run of the plan `compose`: a first deployment, a release in trouble, and a good one that must repair everything.

Theory: consecutive seeds go through all pairs of a trouble and a failure. The project's settings and the moment of the
failure are drawn. Half of the failures come just before the trouble's deadline.
"""

import asyncio
import dataclasses

from tests.sim.compose.developer import USUAL_S, Developer
from tests.sim.compose.failures import FAILURES
from tests.sim.compose.project import NAME, Project
from tests.sim.compose.troubles import TROUBLES
from tests.sim.guarantees.observer import Observer
from tests.sim.mixed.scenario import INSTALL_S, add_proxies


def seed_of(trouble, failure):
    """The first seed with these two functions."""
    return [each.tell for each in TROUBLES].index(trouble) + len(TROUBLES) * FAILURES.index(failure)


def compose(cluster):
    world = cluster.world
    turn, number = divmod(world.seed, len(TROUBLES))
    trouble, failure = TROUBLES[number], FAILURES[turn % len(FAILURES)]
    random = world.stream("compose")
    project = _draw_project(random, trouble.settings)
    world.note("ACTION", trouble.tell.__name__, "with", failure.__name__, "in", project)
    add_proxies(cluster, [])
    user = Developer(Observer(cluster, [NAME]), project)

    async def fail():
        earliest_s = random.choice((0, trouble.deadline_s - 15))
        await asyncio.sleep(random.uniform(earliest_s, trouble.deadline_s))
        await failure(user, random)

    async def main():
        await user.begin()
        user.checker.must_serve = project.starts_first
        await asyncio.gather(trouble.tell(user), fail())
        await _repair(user)
        cluster.is_busy = False
        await asyncio.Event().wait()

    cluster.is_busy = True
    world.at(INSTALL_S, world.machine("developer").boot, main)
    return ()


def _draw_project(random, settings):
    drawn = Project(
        is_spread=random.random() < 0.5,
        replicas=random.choice((1, 1, 2)),
        has_uploads=random.random() < 0.5,
        order=random.choice(("", "", "start-first", "stop-first")),
        failure_action=random.choice(("", "", "rollback", "pause")),
    )
    return dataclasses.replace(drawn, **settings)


async def _repair(user):
    """Whatever has happened, a good release succeeds."""
    await user.ship()
    if await user.outcome(2 * USUAL_S) != "successful":
        user.world.violated("a good release has failed, after all faults had ended")
    await user.expect_running(user.release, despite_upheaval=True)
