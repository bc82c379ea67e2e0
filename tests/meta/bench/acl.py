"""acl: what tokens, policies and a quota cost."""

import asyncio
import random
import statistics
import time

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.scopes import Namespace
from daemon.rpc.dispatch import Call
from daemon.server.auth.authorize import find_and_authorize
from tests.meta.bench import c1m, small
from tests.meta.bench.list import make_job, median_ms
from tests.meta.bench.placing import cluster, fleet_size, register_jobs, windowed
from tests.meta.bench.report import Figure
from tests.support.aclkit import WITH_ACLS, everything_in, new_token, put_policy, token_for
from tests.support.serverkit import Kit

TOKENS, POLICIES, JOBS, TEAMS = 10_000, 500, 10_000, 10


def run(scale: float) -> list[Figure]:
    """Measure."""
    return [asyncio.run(each(scale)) for each in (check, page, of_small, of_c1m)]


async def check(scale: float) -> Figure:
    """From a token's secret to the decision about one request, inside a server."""
    kit, chance = await Kit(WITH_ACLS).start(), random.Random(1)
    state = kit.server.context.state
    await kit.until("the feature level", lambda: state.feature_level > 1)
    policies = max(3, round(POLICIES * scale))
    for number in range(policies):
        await put_policy(
            kit, f"p{number}", f'{everything_in(f"team{number}-*")}\nnamespace "*" {{ policy = "read" }}'
        )
    requests = []

    async def create(_: object) -> None:
        own = chance.sample(range(policies), 3)
        token = await new_token(kit, *(f"p{each}" for each in own))
        requests.append(
            api.JobDeregisterRequest(id="web", namespace=f"team{own[0]}-prod", token=token.secret_id)
        )

    await create(None)
    await windowed(range(round(TOKENS * scale)), create)
    caller, rounds = Caller(Role.GUEST), []
    for _ in range(6):
        chance.shuffle(requests)
        start = time.perf_counter()
        for request in requests:
            call = Call(api.JOB_DEREGISTER, caller)
            await kit.server.acl.identify(request, call)
            find_and_authorize(state, request, call)
        rounds.append((time.perf_counter() - start) / len(requests) * 1e6)
    await kit.close()
    return Figure(
        name="acl.check",
        value=statistics.median(rounds[1:]),
        unit="microseconds",
        better="lower",
        includes=f"hash, lookup, expiry and rule of a request; {len(requests):,} tokens in random order, each with "
        f"its own 3 of {policies} policies with patterns",
        phases={"the first use of a token after a policy has changed (microseconds)": rounds[0]},
    )


async def page(scale: float) -> Figure:
    """The jobs of one team, asked for in all namespaces."""
    jobs = [make_job(number) for number in range(max(TEAMS, round(JOBS * scale)))]
    async with cluster(1, has_teams=True) as running:
        client = running.client
        for team in range(TEAMS):
            await client.call(api.NAMESPACE_PUT, api.NamespacePutRequest(spec=Namespace(name=f"team{team}")))
        await register_jobs(
            client, [replace(job, namespace=f"team{at % TEAMS}") for at, job in enumerate(jobs)]
        )
        token = await token_for(client, "last", everything_in(f"team{TEAMS - 1}"))
        await running.quiet()
        request = api.JobListRequest(namespace="*", per_page=1000, token=token.secret_id)
        found = len((await client.call(api.JOB_LIST, request)).jobs)
        taken_ms = await median_ms(lambda: client.call(api.JOB_LIST, request))
    includes = f"Job.List of all namespaces with a team's token, over ZeroMQ: {found:,} of {len(jobs):,} jobs"
    return Figure(name="acl.page", value=taken_ms, unit="ms", better="lower", includes=includes)


async def of_small(scale: float) -> Figure:
    return await _loss("small", lambda has_teams: small.evaluations(scale, has_teams=has_teams))


async def of_c1m(scale: float) -> Figure:
    jobs, fleet = max(1, round(c1m.JOBS * scale)), fleet_size(c1m.NODES, scale)
    return await _loss("c1m", lambda has_teams: c1m.placements("c1m", jobs, 1, fleet, has_teams=has_teams))


async def _loss(name: str, measure) -> Figure:
    """In the order off, on, on, off, so that a machine that gets slower favours neither."""
    order = (False, True, True, False)
    values = [(await measure(has_teams)).value for has_teams in order]
    return Figure(
        name=f"acl.{name}",
        value=100 * (1 - (values[1] + values[2]) / (values[0] + values[3])),
        unit="% slower",
        better="lower",
        includes=f"{name} with ACLs, a token on every job and a quota that is never reached, against {name} without",
        phases={
            f"run {at + 1}, {'with' if order[at] else 'without'}": value for at, value in enumerate(values)
        },
    )
