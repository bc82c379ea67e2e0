"""Services of a node's allocations: when they stand, under which address, and what their checks lead to."""

import asyncio
from contextlib import asynccontextmanager, closing, suppress

import pytest
from msgspec.structs import replace

from daemon.model.alloc import AllocHealth
from daemon.model.networking.service import Check, CheckRestart, Health, Service
from daemon.model.policies import SECOND, Lifecycle, UpdateStrategy
from daemon.model.resources import AllocatedPort, AllocatedResources, AllocatedShared, AllocatedTask
from daemon.node.services import probe
from daemon.node.services.probes import Probe
from tests.support.nodekit import Server, make_job, make_task, running, until

TICK_NS = SECOND // 20
QUICK = UpdateStrategy(min_healthy_time_ns=SECOND // 20, healthy_deadline_ns=20 * SECOND)


class Web:
    """An HTTP server that answers as the test wants, and keeps what it is sent."""

    def __init__(self):
        self.status, self.body = 200, b"fine"
        self.requests = []
        self.port = 0
        #: path -> (status, location).
        self.redirects = {}

    async def answer(self, reader, writer):
        # a check that is stopped leaves in the middle of its request
        with closing(writer), suppress(asyncio.IncompleteReadError, ConnectionError):
            await self._answer(reader, writer)

    async def _answer(self, reader, writer):
        request = await reader.readuntil(b"\r\n\r\n")
        self.requests.append(request.decode())
        status, location = self.redirects.get(request.split()[1].decode(), (self.status, ""))
        head = f"HTTP/1.1 {status} X\r\nLocation: {location}\r\nContent-Length: {len(self.body)}\r\n\r\n"
        writer.write(head.encode() + self.body)
        await writer.drain()


@pytest.fixture
async def web():
    web = Web()
    server = await asyncio.start_server(web.answer, "127.0.0.1", 0)
    web.port = server.sockets[0].getsockname()[1]
    yield web
    server.close()


def http(**facts):
    facts = {"type": "http", "path": "/health", "interval_ns": TICK_NS, "timeout_ns": SECOND, **facts}
    return Check(name=facts.pop("name", "c"), **facts)


def ports(job, port, to=0):
    """Resources with one port, `http`."""
    return AllocatedResources(
        tasks={task.name: AllocatedTask(cpu_shares=100, memory_mb=64) for task in job.task_groups[0].tasks},
        shared=AllocatedShared(ports=(AllocatedPort(label="http", value=port, to=to, host_ip="127.0.0.1"),)),
    )


@asynccontextmanager
async def placed(tmp_path, job, port=8080, **facts):
    server = Server()
    async with running(tmp_path, server) as agent:
        alloc = server.place(job, allocated_resources=ports(job, port), **facts)
        yield server, agent, alloc


def names(server, alloc):
    return sorted(each.service_name for each in server.services.get(alloc, ()))


async def test_a_group_service_stands_before_the_tasks_and_a_task_service_with_its_task(tmp_path):
    first = make_task("first", config={"run_for": "300ms"}, lifecycle=Lifecycle(hook="prestart"))
    job = make_job(
        first, make_task(services=(Service(name="of-task"),)), services=(Service(name="of-group"),)
    )
    async with placed(tmp_path, job) as (server, _agent, alloc):
        await until(lambda: names(server, alloc) == ["of-group"])
        await until(lambda: names(server, alloc) == ["of-group", "of-task"])


async def test_a_stop_takes_them_away_before_the_delays(tmp_path):
    delay_ns = 3 * SECOND // 10
    task = make_task(services=(Service(name="of-task"),), shutdown_delay_ns=delay_ns)
    job = make_job(task, services=(Service(name="of-group"),), shutdown_delay_ns=delay_ns)
    async with placed(tmp_path, job) as (server, agent, alloc):
        await until(lambda: names(server, alloc) == ["of-group", "of-task"])
        server.stop(alloc)
        phases = []
        await until(lambda: names(server, alloc) == ["of-task"])
        phases.append(agent.runners[alloc].core.record.phase)
        await until(lambda: names(server, alloc) == [])
        phases.append(agent.runners[alloc].core.tasks["web"].record.phase)
        assert phases == ["delaying", "delaying"], "the task still runs"


async def test_address_tags_and_meta_are_those_of_the_allocation(tmp_path):
    service = Service(
        name="web-${NOMAD_ALLOC_INDEX}",
        port_label="http",
        tags=("at=${node.datacenter}",),
        meta={"job": "${NOMAD_JOB_NAME}"},
    )
    number = Service(name="number", port_label="9000")
    fixed = Service(name="fixed", port_label="http", address="10.1.2.3")
    job = make_job(services=(service, number, fixed))
    async with placed(tmp_path, job, port=23456) as (server, _agent, alloc):
        found = {each.service_name: each for each in await until(lambda: server.services.get(alloc))}
    web = found["web-0"]
    assert (web.address, web.port, web.tags, web.meta) == ("127.0.0.1", 23456, ("at=dc1",), {"job": "job"})
    assert web.id == f"_nomad-task-{alloc}-group-group-web-0-http"
    assert found["number"].port == 9000 and found["number"].address, "a number gets the node's address"
    assert (found["fixed"].address, found["fixed"].port) == ("10.1.2.3", 23456)


@pytest.mark.parametrize("own", [("next",), ()])
async def test_a_canary_has_its_own_tags_until_it_is_promoted(tmp_path, own):
    job = make_job(services=(Service(name="web", tags=("live",), canary_tags=own),))
    health = AllocHealth(healthy=None, canary=True)
    async with placed(tmp_path, job, deployment_status=health) as (server, _agent, alloc):
        found = await until(lambda: server.services.get(alloc))
        assert found[0].tags == (own or ("live",))
        server.change(alloc, deployment_status=AllocHealth(healthy=True, canary=False))
        await until(lambda: server.services[alloc][0].tags == ("live",))
        assert server.allocs[alloc].task_states["web"].restarts == 0


async def test_changed_tags_arrive_without_a_restart(tmp_path):
    job = make_job(services=(Service(name="web", tags=("old",)),))
    async with placed(tmp_path, job) as (server, _agent, alloc):
        await until(lambda: server.services.get(alloc))
        newer = replace(make_job(services=(Service(name="web", tags=("new",)),)), version=1)
        server.jobs[newer.namespace, newer.id, 1] = newer
        server.change(alloc, job_version=1)
        await until(lambda: server.services[alloc][0].tags == ("new",))
        assert server.allocs[alloc].task_states["web"].restarts == 0


async def test_a_task_without_an_address_of_its_own_runs_without_the_service_and_says_so(tmp_path):
    service = Service(name="lonely", port_label="http", address_mode="driver")
    job = make_job(make_task(services=(service,)))
    async with placed(tmp_path, job) as (server, _agent, alloc):
        found = await server.status(alloc, "running")
        await until(
            lambda: any("lonely" in e.display_message for e in server.allocs[alloc].task_states["web"].events)
        )
        assert found and server.services[alloc] == ()


async def test_a_restarted_agent_keeps_what_the_checks_have_said(tmp_path, web):
    slow = http(interval_ns=SECOND // 5)
    job = make_job(services=(Service(name="web", port_label="http", checks=(slow,)),))
    server = Server()
    async with running(tmp_path, server) as agent:
        alloc = server.place(job, allocated_resources=ports(job, web.port))
        await until(lambda: server.services.get(alloc) and server.services[alloc][0].status == Health.PASSING)
        before = server.services[alloc]
        await until(lambda: agent.runners[alloc].core.record.checks)
        await agent.stop(kill_tasks=False)
        server.services.clear()
    async with running(tmp_path, server):
        assert await until(lambda: server.services.get(alloc)) == before


async def test_a_rollout_waits_for_the_checks_and_says_what_they_got(tmp_path, web):
    web.status, web.body = 503, b"no database"
    deadline = UpdateStrategy(min_healthy_time_ns=SECOND // 20, healthy_deadline_ns=SECOND)
    job = make_job(services=(Service(name="web", port_label="http", checks=(http(),)),), update=deadline)
    async with placed(tmp_path, job, port=web.port, deployment_id="d") as (server, _agent, alloc):
        await until(lambda: (h := server.allocs[alloc].deployment_status) and h.healthy is False)
        events = server.allocs[alloc].task_states["web"].events
        assert 'check "c" of service "web" fails: HTTP status 503: no database' in events[-1].display_message
        assert server.services[alloc][0].status == Health.FAILING, "it is listed all the same"


async def test_checks_that_pass_make_an_allocation_healthy(tmp_path, web):
    web.status = 201
    checks = (http(), Check(name="t", type="tcp", interval_ns=TICK_NS, timeout_ns=SECOND))
    job = make_job(services=(Service(name="web", port_label="http", checks=checks),), update=QUICK)
    async with placed(tmp_path, job, port=web.port, deployment_id="d") as (server, agent, alloc):
        await until(lambda: (h := server.allocs[alloc].deployment_status) and h.healthy)
        results = {each[0].check.name: each for each in agent.runners[alloc].checks.results()}
        assert (results["c"][2].code, results["c"][2].output) == (201, "fine")


async def test_a_good_allocation_is_healthy_after_its_first_check_and_the_minimum_healthy_time(tmp_path, web):
    minimum = UpdateStrategy(min_healthy_time_ns=6 * SECOND // 10, healthy_deadline_ns=20 * SECOND)
    check = http(interval_ns=4 * SECOND // 10)
    job = make_job(services=(Service(name="web", port_label="http", checks=(check,)),), update=minimum)
    async with placed(tmp_path, job, port=web.port, deployment_id="d") as (server, _agent, alloc):
        health = await until(lambda: (h := server.allocs[alloc].deployment_status) and h.healthy and h)
        started_ns = server.allocs[alloc].task_states["web"].started_at_ns
        # the first check, then the minimum, and no round more than that
        assert 6 * SECOND // 10 <= health.timestamp_ns - started_ns <= 3 * SECOND


@pytest.mark.parametrize("rules", ["ignore", "task_states"])
async def test_failures_that_a_rollout_ignores(tmp_path, web, rules):
    web.status = 503
    check = http(on_update="ignore" if rules == "ignore" else "require_healthy")
    update = UpdateStrategy(
        health_check="task_states" if rules == "task_states" else "checks",
        min_healthy_time_ns=SECOND // 20,
        healthy_deadline_ns=20 * SECOND,
    )
    job = make_job(services=(Service(name="web", port_label="http", checks=(check,)),), update=update)
    async with placed(tmp_path, job, port=web.port, deployment_id="d") as (server, _agent, alloc):
        await until(lambda: (h := server.allocs[alloc].deployment_status) and h.healthy)


async def test_headers_of_a_check_are_sent_and_host_is_the_virtual_one(tmp_path, web):
    header = {"X-A": ("1", "2"), "Host": ("shop.example",)}
    check = http(header=header, method="POST", body="ping")
    job = make_job(services=(Service(name="web", port_label="http", checks=(check,)),))
    async with placed(tmp_path, job, port=web.port):
        request = (await until(lambda: web.requests))[0]
    assert request.startswith("POST /health HTTP/1.1\r\n") and request.count("Host: ") == 1
    assert "Host: shop.example" in request and "X-A: 1" in request and "X-A: 2" in request


async def test_too_many_failures_restart_all_tasks_of_the_group_as_the_restart_policy_allows(tmp_path, web):
    check = http(check_restart=CheckRestart(limit=3, grace_ns=0))
    service = Service(name="web", port_label="http", checks=(check,))
    job = make_job(make_task("a"), make_task("b"), services=(service,))
    async with placed(tmp_path, job, port=web.port) as (server, _agent, alloc):
        await until(lambda: server.services.get(alloc) and server.services[alloc][0].status == Health.PASSING)
        web.status = 500
        await until(lambda: all(state.restarts for state in server.allocs[alloc].task_states.values()))
        told = [event.display_message for event in server.allocs[alloc].task_states["b"].events]
        assert any('check "c"' in each for each in told), told
        # it stays bad, and two restarts are all that the policy allows
        await server.status(alloc, "failed")


async def test_the_service_of_a_task_restarts_its_task_only_and_failures_in_the_grace_do_not_count(
    tmp_path, web
):
    web.status = 500
    grace_ns = 3 * SECOND // 10
    check = http(check_restart=CheckRestart(limit=1, grace_ns=grace_ns))
    bad = make_task("bad", services=(Service(name="web", port_label="http", checks=(check,)),))
    async with placed(tmp_path, make_job(bad, make_task("good")), port=web.port) as (server, _agent, alloc):
        state = await until(lambda: (s := server.allocs[alloc].task_states.get("bad")) and s.restarts and s)
        assert state.last_restart_ns - state.started_at_ns >= 0
        assert server.allocs[alloc].task_states["good"].restarts == 0
        first = next(e for e in state.events if e.type == "Started")
        asked = next(e for e in state.events if 'check "c"' in e.display_message)
        assert asked.time_ns - first.time_ns >= grace_ns


async def test_a_limit_of_zero_restarts_nothing(tmp_path, web):
    web.status = 500
    check = http(check_restart=CheckRestart(limit=0, grace_ns=0))
    job = make_job(services=(Service(name="web", port_label="http", checks=(check,)),))
    async with placed(tmp_path, job, port=web.port) as (server, _agent, alloc):
        await until(lambda: len(web.requests) > 5)
        assert server.allocs[alloc].task_states["web"].restarts == 0


async def test_an_update_in_place_keeps_the_checks_as_they_are(tmp_path, web):
    job = make_job(
        services=(Service(name="web", port_label="http", checks=(http(interval_ns=SECOND // 5),)),)
    )
    async with placed(tmp_path, job, port=web.port) as (server, agent, alloc):
        await until(lambda: web.requests)
        for _ in range(5):
            server.change(alloc, deployment_id="")
            await until(lambda: agent.runners[alloc].placed.alloc == server.allocs[alloc] or True)
        tasks = agent._machine.prober._running[alloc]
        assert len(tasks) == 1


async def test_checks_that_look_the_same_have_results_of_their_own(tmp_path, web):
    duplicates = (http(name="same"), http(name="same", path="/other"))
    services = tuple(Service(name=name, port_label="http", checks=duplicates) for name in ("a", "b"))
    async with placed(tmp_path, make_job(services=services), port=web.port) as (_server, agent, alloc):
        runner = await until(lambda: agent.runners.get(alloc))
        await until(lambda: sum(row[2] is not None for row in runner.checks.results()) == 4)


async def test_one_name_on_three_ports_is_three_instances(tmp_path):
    services = tuple(Service(name="web", port_label=label) for label in ("http", "9000", "9001"))
    async with placed(tmp_path, make_job(services=services)) as (server, _agent, alloc):
        found = await until(lambda: server.services.get(alloc))
    assert [(each.service_name, each.port) for each in found] == [("web", 8080), ("web", 9000), ("web", 9001)]


async def test_an_endpoint_that_does_not_answer_fails_in_time(tmp_path):
    async def silent(reader, writer):
        await reader.read()
        await reader.read()
        writer.close()

    listener = await asyncio.start_server(silent, "127.0.0.1", 0)
    port = listener.sockets[0].getsockname()[1]
    job = make_job(
        services=(Service(name="web", port_label="http", checks=(http(timeout_ns=SECOND // 10),)),)
    )
    async with placed(tmp_path, job, port=port) as (server, agent, alloc):
        await until(lambda: server.services.get(alloc) and server.services[alloc][0].status == Health.FAILING)
        assert "no response within 0.1 s" in agent.runners[alloc].checks.why_not()
    listener.close()


def update(server, alloc, *services, **facts):
    newer = replace(make_job(services=services, **facts), version=1)
    server.jobs[newer.namespace, newer.id, 1] = newer
    server.change(alloc, job_version=1)


#: it does not run within a test.
LATE = {"interval_ns": 3600 * SECOND}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ((http(),), {"checks": (http(**LATE),)}),
        ((http(),), {"checks": (http(name="other", **LATE),)}),
        ((http(),), {"checks": (http(), http(name="second", **LATE))}),
        ((), {"checks": (http(**LATE),)}),
        ((http(),), {"checks": (http(**LATE),), "port_label": "9000"}),
    ],
    ids=["edited", "renamed", "a second one", "the first one", "another port"],
)
async def test_an_update_of_the_checks_does_not_unlist_a_healthy_instance(tmp_path, web, before, after):
    old = Service(name="web", port_label="http", checks=before)
    async with placed(tmp_path, make_job(services=(old,)), port=web.port) as (server, _agent, alloc):
        await until(lambda: server.services.get(alloc) and server.services[alloc][0].is_usable)
        fresh = Service(name="fresh", port_label="http", checks=(http(**LATE),))
        update(server, alloc, replace(old, **after), fresh)
        await until(lambda: len(server.services[alloc]) == 2)
        assert [each.is_usable for each in server.services[alloc]] == [True, False]


async def test_an_edited_check_that_fails_unlists_the_instance(tmp_path, web):
    old = Service(name="web", port_label="http", checks=(http(),))
    async with placed(tmp_path, make_job(services=(old,)), port=web.port) as (server, _agent, alloc):
        await until(lambda: server.services.get(alloc) and server.services[alloc][0].is_usable)
        web.redirects["/wrong"] = (404, "")
        update(server, alloc, replace(old, checks=(http(path="/wrong"),)))
        await until(lambda: server.services[alloc][0].status == Health.FAILING)


async def test_the_checks_end_when_an_update_removes_the_last_service(tmp_path, web):
    job = make_job(services=(Service(name="web", port_label="http", checks=(http(),)),))
    async with placed(tmp_path, job, port=web.port) as (server, agent, alloc):
        await until(lambda: web.requests)
        update(server, alloc)
        await until(lambda: alloc not in agent._machine.prober._running)


async def test_variables_are_filled_into_all_texts_of_a_service(tmp_path, web):
    check = http(name="of ${NOMAD_JOB_ID}", method="${NOMAD_META_verb}", protocol="${NOMAD_META_scheme}")
    service = Service(name="web", port_label="http", meta={"${NOMAD_JOB_ID}": "x"}, checks=(check,))
    job = make_job(services=(service,), meta={"verb": "post", "scheme": "HTTP"})
    async with placed(tmp_path, job, port=web.port) as (server, agent, alloc):
        await until(lambda: web.requests and server.services.get(alloc))
        assert web.requests[0].startswith("POST /health ") and server.services[alloc][0].meta == {"job": "x"}
        assert agent.runners[alloc].checks.results()[0][0].check.name == "of job"


async def probed(web, path="/health", **facts):
    made = Probe(type="http", host="127.0.0.1", port=web.port, interval_s=1, timeout_s=30, path=path, **facts)
    result = await probe.run(made)
    return result.good, result.code, [each.partition(" HTTP/")[0] for each in web.requests]


@pytest.mark.parametrize(
    ("status", "location", "expected"),
    [
        (301, "/health/", (False, 503, ["POST /health", "GET /health/"])),
        (308, "größe?a b", (False, 503, ["POST /health", "POST /gr%C3%B6%C3%9Fe?a%20b"])),
        (302, "http://127.0.0.1:PORT/x", (False, 503, ["POST /health", "GET /x"])),
        (302, "http://shop.example/x", (False, 503, ["POST /health", "GET /x"])),
        (302, "https://login.example/", (True, 302, ["POST /health"])),
        (302, "", (True, 302, ["POST /health"])),
        (307, "/health", (False, 307, 11 * ["POST /health"])),
        (302, "http://127.0.0.1:port/", (False, 0, ["POST /health"])),
    ],
)
async def test_redirects_are_followed_on_the_same_host(web, status, location, expected):
    web.status, web.redirects["/health"] = 503, (status, location.replace("PORT", str(web.port)))
    assert await probed(web, method="POST", header=(("Host", "shop.example"),)) == expected


async def test_a_redirect_to_https_on_a_plain_port_is_explained():
    async def respond(reader, writer):
        with closing(writer):
            await reader.read(4096)
            writer.write(f"HTTP/1.1 301 X\r\nLocation: https://127.0.0.1:{port}/\r\n\r\n".encode())

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        result = await probe.run(
            Probe(type="http", host="127.0.0.1", port=port, interval_s=1, timeout_s=30, path="/")
        )
    assert not result.good
    assert "redirects to HTTPS" in result.output


async def test_what_cannot_be_sent_in_a_path_is_encoded_once(web):
    found = await probed(web, "/a b/größe/%2F?q=a&b=[1]", header=(("X-Name", "Jürgen"),))
    assert found == (True, 200, ["GET /a%20b/gr%C3%B6%C3%9Fe/%2F?q=a&b=[1]"])


@pytest.mark.parametrize(
    ("script", "status", "output"),
    [
        ({"exit_code": 0}, Health.PASSING, "exit code 0"),
        ({"exit_code": 1, "stdout_string": "x" * 5000 + "end"}, Health.WARNING, "x" * 4093 + "end"),
        ({"exit_code": 2}, Health.FAILING, "exit code 2"),
        ({"run_for": "1h"}, Health.FAILING, "the script did not finish within 0.05 s"),
    ],
    ids=["passes", "warns", "fails", "hangs"],
)
async def test_a_script_runs_in_the_named_task(tmp_path, script, status, output):
    timeout_ns = TICK_NS if "run_for" in script else 30 * SECOND
    check = http(type="script", command="test", task_name="db", timeout_ns=timeout_ns)
    db = make_task("db", config={"run_for": "1h", "exec_command": script})
    job = make_job(make_task(), db, services=(Service(name="db", checks=(check,)),))
    async with placed(tmp_path, job) as (server, agent, alloc):
        await until(lambda: [each.status for each in server.services.get(alloc, ())] == [status])
        assert server.services[alloc][0].is_usable == (status != Health.FAILING)
        assert agent.runners[alloc].checks.results()[0][2].output == output
