"""What a node checks after it has expanded a service, and where the checks of a restricted job may connect."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.jobspec.validate import errors, validate_job
from daemon.model.networking.connect import Connect, SidecarProxy, SidecarService, Upstream
from daemon.model.networking.service import Check, Health, Service
from daemon.model.resources import Network, Port
from daemon.node.connect.routing import member_of
from daemon.node.drivers.remote import RemoteDriver
from daemon.node.env.interpolate import Interpolator, NodeFacts
from daemon.node.runner.taskconfig import NodeView, Placed
from daemon.node.services.expanded import fault_of
from daemon.node.services.registrations import registrations_of
from tests.support import serverkit
from tests.support.nodekit import Server, make_job, make_task, running, until
from tests.unit.node.runner.hooks.test_services import Web, http, names, placed, ports

X = "${X}"
FACTS = NodeFacts(id="n", name="n")
BRIDGE = Network(mode="bridge", dynamic_ports=(Port(label="http"), Port(label="connect-proxy-s")))


def checked(**check):
    fields = {"type": "http", "path": "/", "interval_ns": 10**9, "timeout_ns": 10**9, **check}
    return {"checks": (Check(**fields),)}


def sidecar(**proxy):
    return {"connect": Connect(sidecar_service=SidecarService(port="http", proxy=SidecarProxy(**proxy)))}


def upstream(**fields):
    return sidecar(upstreams=(Upstream(**{"destination_name": "db", "local_bind_port": 9000, **fields}),))


def placed_with(restricted=False, **fields):
    service = Service(**{"name": "s", "port_label": "80", **fields})
    job = serverkit.make_job(
        name="web", group={"services": (service,), "networks": (BRIDGE,)}, restricted=restricted
    )
    server = Server()
    alloc = server.allocs[server.place(job, allocated_resources=ports(job, 8080))]
    return Placed.of(alloc, job), service


@pytest.mark.parametrize(
    ("fields", "good", "bad"),
    [
        ({"name": f"s{X}"}, "-1", " <b>\x1b[2K\n"),
        ({"name": f"s{X}"}, "1", "${missing}"),
        ({"name": f"s{X}", "restricted": True}, "-proxy", "-sidecar-proxy"),
        ({"port_label": X}, "http", "other"),
        ({"address": X}, "10.0.0.1", "0.0.0.0"),
        (checked(port_label=X), "80", "65536"),
        (checked(method=X), "head", "GET /"),
        (checked(protocol=X), "HTTPS", "ftp"),
        (checked(path=X), "/health", "http://other/"),
        (checked(header={"A": (X,)}), "b", "b\r\nC: d"),
        (sidecar(local_service_address=X), "10.0.0.1", "host"),
        (upstream(local_bind_address=X), "127.0.0.2", "host"),
        (upstream(destination_name=X), "db", "d b"),
        (upstream(destination_namespace=X), "shop", "a/b"),
    ],
)
def test_a_value_is_checked_after_its_expansion_and_not_before(fields, good, bad):
    found, service = placed_with(**fields)
    assert errors(validate_job(found.job)) == []
    assert fault_of(found, None, service, Interpolator({"X": good}, FACTS)) == ""
    fault = fault_of(found, None, service, Interpolator({"X": bad}, FACTS))
    assert "not valid after expansion" in fault and fault.isprintable()


def test_the_addresses_of_a_sidecar_are_expanded():
    fields = sidecar(
        local_service_address=X, upstreams=(Upstream(destination_name="db", local_bind_address=X),)
    )
    found, _ = placed_with(**fields)
    outbound, inbound = member_of(found, Interpolator({"X": "127.0.0.9"}, FACTS)).listeners
    assert outbound.host == inbound.local.host == "127.0.0.9"


def test_a_port_number_of_a_restricted_job_is_not_one_of_the_node():
    found, _ = placed_with(restricted=True, **sidecar())
    own, proxy = registrations_of(found, NodeView(facts=FACTS, host_ip="10.0.0.1"), {})
    assert own.instance.address != "10.0.0.1" and proxy.instance.port == 8080


def test_a_label_that_becomes_a_number_leads_no_check_of_a_restricted_job_to_that_port():
    found, _ = placed_with(restricted=True, port_label="http", **checked(port_label="2${NOMAD_ALLOC_INDEX}"))
    [registration] = registrations_of(found, NodeView(facts=FACTS), {})
    assert registration.checks[0].probe.port == 0


@pytest.mark.parametrize("is_of_group", [True, False])
async def test_a_name_that_is_not_valid_fails_the_start(tmp_path, is_of_group):
    services = {"services": (Service(name="s${NOMAD_META_a}"),)}
    job = make_job(**services) if is_of_group else make_job(make_task(**services))
    async with placed(tmp_path, replace(job, meta={"a": " <b>"})) as (server, _agent, alloc):
        assert "is not a valid service name" in str(await server.status(alloc, "failed"))
        assert not names(server, alloc)


async def test_an_update_to_such_a_name_withholds_the_service_and_keeps_the_task(tmp_path):
    job = make_job(make_task(services=(Service(name="good"),)))
    async with placed(tmp_path, job) as (server, _agent, alloc):
        await until(lambda: names(server, alloc) == ["good"])
        bad = Service(name="s ${NOMAD_ALLOC_INDEX}")
        server.jobs[*job.key, 1] = replace(make_job(make_task(services=(bad,))), version=1)
        server.change(alloc, job_version=1)
        await until(lambda: "is not registered" in str(server.reports) and not names(server, alloc))
        assert server.reports[-1].client_status == "running"


@pytest.mark.parametrize("is_of_group", [True, False])
async def test_a_script_gets_the_paths_of_its_task(tmp_path, monkeypatch, is_of_group):
    commands, run = [], RemoteDriver.exec

    def noting(self, task_id, argv, **more):
        commands.append(argv)
        return run(self, task_id, argv, **more)

    monkeypatch.setattr(RemoteDriver, "exec", noting)
    check = http(type="script", command="${NOMAD_TASK_DIR}/test", args=("${A}",))
    services, env = {"services": (Service(name="s", checks=(check,)),)}, {"A": "b"}
    job = (
        make_job(make_task(env=env), **services) if is_of_group else make_job(make_task(env=env, **services))
    )
    async with placed(tmp_path, job) as (_server, agent, alloc):
        await until(lambda: commands)
        assert commands[0] == [f"{agent.runners[alloc].layout.local('web')}/test", "b"]


@pytest.mark.parametrize("restricted", [True, False])
@pytest.mark.parametrize("way", ["redirect", "driver"])
async def test_a_check_of_a_restricted_job_reaches_no_other_port_of_the_node(tmp_path, way, restricted):
    own, other = Web(), Web()
    async with (
        await asyncio.start_server(own.answer, "127.0.0.1", 0) as first,
        await asyncio.start_server(other.answer, "127.0.0.1", 0) as second,
        running(tmp_path, server := Server()),
    ):
        port, foreign = (each.sockets[0].getsockname()[1] for each in (first, second))
        if way == "redirect":
            own.redirects["/health"] = 307, f"http://127.0.0.1:{foreign}/admin"
        check = http(address_mode="driver" if way == "driver" else "")
        job = make_job(make_task(services=(Service(name="s", port_label="http", checks=(check,)),)))
        alloc = server.place(
            replace(job, restricted=restricted), allocated_resources=ports(job, port, to=foreign)
        )
        await until(lambda: [each.status for each in server.services.get(alloc, ())] == [Health.PASSING])
    assert bool(other.requests) != restricted


def test_a_signal_that_no_node_expands_causes_a_warning():
    [problem] = validate_job(serverkit.make_job(name="web", task={"kill_signal": X}))
    assert problem.is_warning and problem.path[-1] == "kill_signal"
