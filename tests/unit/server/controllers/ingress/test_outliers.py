"""When an ingress node stops sending requests to an instance that does not respond."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.ingress.outliers import Outliers
from daemon.ingress.table import Table
from daemon.model.networking.ingress import (
    FirstProbe,
    Frontend,
    IngressConfig,
    ProbeRequest,
    ProbeResult,
    Transport,
    Upstream,
)
from daemon.model.networking.route import Route

A, B = Upstream("10.0.0.1", 1), Upstream("10.0.0.2", 2)
NAMES = {A: "0a000001.route.encamp.:1", B: "0a000002.route.encamp.:2"}


class World:
    def __init__(self, scope):
        self.serve(A, B)
        self.silent = set()
        self.failure = ProbeResult.TIMED_OUT
        self.probes = 0
        self.outliers = Outliers(scope, lambda: self.table, self.probe)

    def serve(self, *instances, **settings):
        frontend = Frontend(route=Route(host="a.com", **settings), pool="p")
        self.table = Table(config=IngressConfig(frontends=(frontend,)), pools={"p": instances})

    async def probe(self, instance, *_):
        self.probes += 1
        if instance in self.silent:
            await asyncio.sleep(10)
            return self.failure
        return ProbeResult.RESPONDED

    async def ejected_after(self, seconds, **seen):
        names = {
            key: {NAMES[each] for each in seen.get(key, ())} for key in ("busy", "responded", "abandoned")
        }
        for _ in range(2 * seconds):
            self.outliers.observe(self.table.config.frontends, **names)
            await asyncio.sleep(0.5)
        return set(filter(self.outliers.is_ejected, NAMES))


@pytest.fixture
async def world():
    async with Scope("test") as scope:
        yield World(scope)


async def test_an_instance_that_is_still_starting_is_not_reported(world):
    world.serve(A)
    request = ProbeRequest(method="OPTIONS", target="/", host="a.com", scheme="http")
    first_probe = FirstProbe(id="a", instance=A, request=request, transport=Transport())
    world.table = replace(world.table, first_probes=(first_probe,))
    world.silent = {A}
    await world.ejected_after(100, abandoned=[A])
    assert not world.outliers.failed_probes()


@pytest.mark.parametrize("symptom", ["busy", "abandoned"])
async def test_a_silent_instance_is_ejected_reported_and_taken_back(world, symptom):
    world.silent = {A}
    assert await world.ejected_after(2, **{symptom: [A]}) == {A}
    assert not world.outliers.hanging()
    await world.ejected_after(31)
    assert world.outliers.hanging() == {"a.com": ("10.0.0.1:1",)}
    world.silent = set()
    assert not await world.ejected_after(12)


async def test_nothing_is_ejected_if_no_instance_responds_to_probes(world):
    world.silent = {A, B}
    assert not await world.ejected_after(60, busy=[A, B])
    assert world.outliers.failed_probes() == {"a.com": {"10.0.0.1:1": "timed-out", "10.0.0.2:2": "timed-out"}}


@pytest.mark.parametrize("result", [ProbeResult.TIMED_OUT, ProbeResult.REFUSED, ProbeResult.UNREACHABLE])
async def test_one_request_suffices_to_report_the_only_instance_until_it_responds(world, result):
    world.serve(A)
    world.silent, world.failure = {A}, result
    await world.ejected_after(2, busy=[A])
    assert not world.outliers.failed_probes()
    await world.ejected_after(31)
    assert world.outliers.failed_probes() == {"a.com": {"10.0.0.1:1": result}}
    world.silent = set()
    await world.ejected_after(12)
    assert not world.outliers.failed_probes()


async def test_an_instance_that_closes_the_connections_of_probes_does_not_hang(world):
    world.serve(A)
    world.silent, world.failure = {A}, ProbeResult.CLOSED
    await world.ejected_after(60, busy=[A])
    assert not world.outliers.failed_probes()


async def test_a_route_can_do_without_probes(world):
    world.serve(A, B, probe=False)
    await world.ejected_after(60, busy=[A], abandoned=[B])
    assert not world.probes


async def test_working_instances_get_no_probes_and_long_polls_few(world):
    assert not await world.ejected_after(60, busy=[A, B], responded=[A, B], abandoned=[A])
    assert not world.probes
    assert not await world.ejected_after(60, busy=[A])
    assert world.probes <= 6


async def test_a_response_or_the_end_of_the_instance_ends_the_ejection(world):
    world.silent = {A}
    assert await world.ejected_after(2, busy=[A])
    assert not await world.ejected_after(1, responded=[A])
    assert await world.ejected_after(2, busy=[A])
    world.serve(B)
    assert not await world.ejected_after(1)


async def test_a_short_stall_moves_no_sticky_client(world):
    world.serve(A, B, sticky="cookie")
    world.silent = {A}
    assert not await world.ejected_after(9, busy=[A])
    assert await world.ejected_after(3, busy=[A]) == {A}


async def test_an_instance_that_responds_only_to_probes_is_ejected_for_longer_and_longer(world):
    assert not await world.ejected_after(10, abandoned=[A, B])
    assert await world.ejected_after(2, abandoned=[A], responded=[B]) == {A}
    assert not await world.ejected_after(30, responded=[B])
    assert not world.outliers.hanging()
    await world.ejected_after(1, abandoned=[A])
    assert await world.ejected_after(55) == {A}
    assert world.outliers.hanging()
    assert not world.outliers.failed_probes(), "clients that leave raise no alert"
    assert not await world.ejected_after(6, responded=[A])
    assert not world.outliers.hanging()


async def test_a_url_that_is_slow_everywhere_ejects_nothing(world):
    await world.ejected_after(1, abandoned=[B], responded=[A])
    for slow, quick in [(A, B), (B, A)] * 20:
        assert not await world.ejected_after(3, abandoned=[slow], responded=[quick])


async def test_a_sticky_instance_is_ejected_after_many_timeouts_until_it_is_restarted(world):
    world.serve(A, B, sticky="cookie")
    assert not await world.ejected_after(4, abandoned=[A], responded=[B])
    assert await world.ejected_after(4, abandoned=[A], responded=[B]) == {A}
    world.serve(B, sticky="cookie")
    await world.ejected_after(1)
    world.serve(A, B, sticky="cookie")
    assert not await world.ejected_after(1)
