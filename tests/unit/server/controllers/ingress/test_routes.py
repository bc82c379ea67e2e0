"""Who may have a route, what the ingress nodes are told, and when certificates are ordered."""

import asyncio
import os

import pytest
from cryptography.hazmat.primitives import serialization as forms
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Role
from daemon.config.settings import ServerSettings
from daemon.health.index import HealthIndex
from daemon.jobspec.parse import parse_job
from daemon.model.alloc import AllocHealth
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import UpdateStrategy
from daemon.model.networking.ingress import AcmeSettings, ErrorRate, IngressReport, ProbeResult
from daemon.model.networking.route import Route
from daemon.model.networking.service import Check, Health, Service, ServiceInstance
from daemon.model.resources import Network, Port
from daemon.model.scopes import Namespace
from daemon.model.write import WriteId
from daemon.rpc.dispatch import Caller
from daemon.server.authorities import signing
from daemon.state.commands import CertificatesUpdate
from daemon.state.state import State
from tests.support.aclkit import WITH_ACLS, ask, token_for
from tests.support.ingress import certificate, routed
from tests.support.rehearsal import rehearse
from tests.support.serverkit import Kit, make_job
from tests.support.virtual_time import time_ns

HOST = "shop.example.com"
ACME = AcmeSettings(email="ops@example.com", directory="https://ca.test/dir")


def job(id_="shop", namespace="default", name="web", update=None, **route):
    service = Service(name=name, port_label="http", routes=(Route(**{"host": HOST} | route),))
    group = {
        "networks": (Network(dynamic_ports=(Port(label="http"),)),),
        "services": (service,),
        "update": update,
    }
    return make_job(id_, namespace=namespace, group=group, task={"env": {"NAME": name}})


class Cluster(Kit):
    """With an authority whose certificates last 15 minutes."""

    def __init__(self):
        super().__init__(
            replace(WITH_ACLS, server=ServerSettings(heartbeat_grace_s=1e6)), acme=self.authority
        )
        self.orders, self.refusals = 0, {}
        self.lifetime_s = 900
        self.replaced = []

    async def authority(self, asked):
        self.orders += asked["step"] == "order"
        if asked["step"] != "order" or "order" in self.refusals:
            return self.refusals.get(asked["step"], {"thumbprint": "print"})
        self.replaced.append(asked["replaces"])
        common = {"serial": b"1", "now_ns": time_ns(), "ttl_ns": self.lifetime_s * 10**9}
        root = signing.new_root(signing.Names("root"), seed=os.urandom(31), **common)
        key = forms.load_pem_private_key(asked["key"].encode(), None).public_key()
        public = key.public_bytes(forms.Encoding.PEM, forms.PublicFormat.SubjectPublicKeyInfo).decode()
        return {"chain": signing.sign(root, public, signing.Names(dns=[asked["host"]]), **common).certificate}

    async def do(self, operation, **fields):
        if operation.is_write and operation.name.startswith(("Ingress.", "Route.", "Job.Set")):
            # it is sent again, as after a lost response
            request = operation.request(
                write_id=WriteId(writer=f"{self.server.context.state.index}", number=1), **fields
            )
            assert (first := await self.call(operation, request)) == await self.call(operation, request)
            return first
        return await ask(self, operation, caller=Caller(Role.LOCAL), **fields)

    async def watch(self, node=None, **fields):
        node = node or self.edge
        return await self.do(api.NODE_WATCH_INGRESS, node_id=node.id, secret_id=node.secret_id, **fields)

    async def follow(self):
        news = api.IngressWatchResponse()
        while True:
            known = {"config_version": news.config_version, "pools_version": news.pools_version}
            news = await self.watch(
                **known, report=IngressReport(version=news.config_version), max_query_time_ns=10**11
            )

    async def news(self, node=None):
        await asyncio.sleep(1)
        found = await self.watch(node)
        await self.watch(node, report=IngressReport(version=found.config_version), max_query_time_ns=10**11)
        return found

    async def route(self, after_s=1):
        await asyncio.sleep(after_s)
        return (await self.do(api.ROUTE_LIST)).routes[0]

    async def serve(self, alloc, name="web", status=Health.PASSING):
        """The node names somebody else's port."""
        instance = ServiceInstance(
            id=f"{alloc.id}-{name}-http", service_name=name, address="10.9.9.9", port=22, status=status
        )
        update = replace(
            alloc, client_status=ClientStatus.RUNNING, deployment_status=AllocHealth(healthy=True)
        )
        own = {"node_id": self.edge.id, "secret_id": self.edge.secret_id}
        await self.do(
            api.NODE_UPDATE_ALLOC,
            **own,
            updates=(update,),
            services={alloc.id: (instance,)},
            sent_at_ns=time_ns(),
        )


@pytest.fixture
async def kit():
    kit = await Cluster().start()
    kit.edge = await kit.node()
    await kit.do(api.INGRESS_APPROVE, id=kit.edge.id)
    await kit.do(api.NAMESPACE_PUT, spec=Namespace(name="rival"))
    following = asyncio.create_task(kit.follow())
    yield kit
    following.cancel()
    await kit.close()


async def test_bad_routes_are_refused(kit):
    hosts = (
        "",
        "*.a.com",
        "a.com:80",
        "http://a.com",
        "1.2.3.4",
        "a..com",
        "a.com.",
        "a.com\n",
        "bü.de",
        "{env.X}",
        "a" * 64,
    )
    for key, values in {
        "host": hosts,
        "redirect_from": [(each,) for each in (*hosts, HOST)],
        "path": ("api", "/a*", "/{env.X}", "/a/../b", "/a//b", "/%61", '/"', "/a?b"),
        "allow": [(each,) for each in ("{env.X}", "10.0.0.1/8", "fe80::1%eth0", "")],
        "tls": ("", "acm"),
        "protocol": ("ftp",),
        "basic_auth": ("ann:secret",),
        "canary_percent": (-1, 101),
        "sticky": ("true", "{env.X}"),
        "max_error_percent": (0, 101),
        "error_statuses": [(status,) for status in ("40", "4x", "600", "101", "403 ", "{env.X}")],
        "max_latency_ns": (-1,),
        "response_timeout_ns": (-1,),
    }.items():
        for value in values:
            with pytest.raises(InvalidInput, match="route"):
                await kit.run(job(**{key: value}))
    with pytest.raises(InvalidInput, match="cannot apply a response timeout"):
        await kit.run(job(protocol="h2c", response_timeout_ns=10**9))


async def test_a_host_name_belongs_to_a_namespace_and_a_path_to_a_running_job(kit):
    results = await asyncio.gather(
        *(kit.run(job(each, path="/api")) for each in "ab"), return_exceptions=True
    )
    assert "job 'a' has the requests" in str(results[1])
    with pytest.raises(InvalidInput, match="has the requests"):
        await kit.run(job("b", host=HOST.upper(), path="/API/"))
    await kit.do(api.JOB_DEREGISTER, id="a")
    for rival in (job("r", "rival"), job("r", "rival", host="r.com", redirect_from=(HOST,))):
        with pytest.raises(InvalidInput, match="belongs to another namespace"):
            await kit.run(rival)
    await kit.run(job("b", path="/api"))
    with pytest.raises(InvalidInput, match="has the requests"):
        await kit.do(api.JOB_REVERT, job_id="a", job_version=0)
    token = await token_for(kit, "rival", 'namespace "rival" { policy = "write" }')
    assert not (await ask(kit, api.ROUTE_LIST, token, namespace="*")).routes
    with pytest.raises(NotFound):
        await ask(kit, api.ROUTE_RETRY, token, namespace="rival", host=HOST)
    for space in (
        Namespace(name="rival", restricted=True),
        Namespace(name="rival", route_hosts=("*.r.com",)),
    ):
        await kit.do(api.NAMESPACE_PUT, spec=space)
        with pytest.raises(InvalidInput, match="route_hosts"):
            await kit.run(job("r", "rival", host="r.com"))
    await kit.run(job("r", "rival", host="a.r.com"))


async def test_an_automatic_revert_does_not_take_a_route_back(kit):
    state, update = kit.server.context.state, UpdateStrategy(auto_revert=True)
    await kit.run_and_settle(job(update=update))
    await kit.serve(*kit.live("shop"))
    await kit.until("a stable version", lambda: state.job("default", "shop").stable)
    await kit.run_and_settle(job(update=update, name="new", host="new.com"))
    await kit.run(job("r", "rival"))
    await kit.do(api.DEPLOYMENT_FAIL, deployment_id=state.latest_deployment("default", "shop").id)
    assert not state.job("default", "shop").claims
    assert [each.job_id for each in (await kit.news()).config.frontends] == ["r"]


async def test_instances_are_its_own_healthy_allocations_and_never_change_the_configuration(kit):
    await kit.run_and_settle(job(tls="cluster", probe=False))
    (old,), version = kit.live("shop"), (await kit.news()).config_version

    async def upstreams():
        news = await kit.news()
        assert news.config_version == version
        return {(each.address, each.port, each.is_canary) for pool in news.pools.values() for each in pool}

    def at(alloc, is_canary=False):
        return "10.0.0.1", alloc.allocated_resources.shared.ports[0].value, is_canary

    for status in (Health.PENDING, Health.PASSING, Health.FAILING, Health.PASSING):
        await kit.serve(old, status=status)
        assert await upstreams() == ({at(old)} if status == Health.PASSING else set())
        assert ("no healthy instance" in str((await kit.route()).problems)) == (status != Health.PASSING)
    await kit.run_and_settle(job(tls="cluster", probe=False, name="renamed", update=UpdateStrategy(canary=1)))
    (new,) = (each for each in kit.live("shop") if each.id != old.id)
    await kit.serve(new, "renamed")
    assert await upstreams() == {at(old), at(new, is_canary=True)}
    await kit.do(api.DEPLOYMENT_PROMOTE, deployment_id=new.deployment_id, all=True)
    assert await upstreams() == {at(new)}


async def test_only_an_approved_node_gets_keys(kit):
    await kit.run(job())
    other = await kit.node("n2")
    assert HOST in (await kit.news()).config.certificates and not (await kit.news(other)).config.certificates
    await kit.do(api.INGRESS_APPROVE, id=other.id)
    assert (await kit.news(other)).config.certificates
    await kit.do(api.NODE_PURGE, node_id=other.id)
    assert not (await kit.news(await kit.node("n2", secret_id="another machine"))).config.certificates


async def test_variables_are_read_with_the_rights_of_the_job(kit):
    async def put(path, **items):
        await kit.do(api.VARIABLE_PUT, path=path, items=items)

    await put("nomad/jobs/other", ann="secret")
    await kit.run(job(basic_auth="nomad/jobs/other", tls="nomad/jobs/shop"))
    assert not (await kit.news()).config.frontends[0].credentials
    assert "all requests are refused" in str((await kit.route()).problems)
    (_, chain, key), (_, wrong, its_key) = (
        certificate(each, now_ns=time_ns(), days=5) for each in ("*.example.com", "*.com")
    )
    for pair, source, problem in (
        ((key, key), "cluster", "must be a PEM chain"),
        ((chain, its_key), "cluster", "does not belong"),
        ((wrong, its_key), "cluster", "not valid for"),
        ((chain, key), "nomad/jobs/shop", "within two weeks"),
        ((chain, its_key), "nomad/jobs/shop", "the previous one stays in use"),
    ):
        await put("nomad/jobs/shop", certificate=pair[0], key=pair[1])
        found = (await kit.route()).certificate
        assert found.source == source and problem in found.problem


async def test_orders_wait_for_dns_back_off_and_renew(kit):
    async def alerts():
        return [each.summary for each in (await kit.do(api.ALERT_LIST)).alerts if "certificate" in each.id]

    await kit.run(job())
    assert "ingress acme" in (await kit.route()).certificate.problem and not await alerts()
    kit.refusals = {"check": {"problem": "DNS points elsewhere"}}
    await kit.do(api.INGRESS_ACME, acme=ACME, accept_terms=True)
    assert (await kit.route(30)).certificate.source == "cluster" and not kit.orders
    kit.refusals = {}
    first = (await kit.route(10)).certificate
    assert (first.source, first.problem, kit.orders) == ("acme", "", 1)
    await kit.purge("shop")
    await kit.run(job())
    assert ((await kit.route(560)).certificate, kit.orders) == (first, 1)

    kit.refusals = {"order": {"problem": "too many orders", "retry_after_s": 7200}}
    failed = (await kit.route(100)).certificate
    assert (failed.expires, kit.orders) == (first.expires, 2) and failed.next_attempt > time_ns() / 1e9 + 7000
    assert await alerts() == [f"the certificate of {HOST}: too many orders"]
    token = await token_for(kit, "team", 'namespace "default" { policy = "write" }')
    for _ in range(4):
        await ask(kit, api.ROUTE_RETRY, token, host=HOST)
        await kit.route()
    with pytest.raises(Conflict, match="5 orders have failed"):
        await ask(kit, api.ROUTE_RETRY, token, host=HOST)
    kit.refusals = {}
    await kit.do(api.ROUTE_RETRY, host=HOST)
    assert (await kit.route()).certificate.expires > first.expires and not await alerts()
    await kit.do(api.INGRESS_ACME, acme=replace(ACME, directory="https://other.test"), accept_terms=True)
    await kit.route()
    assert kit.orders == 8
    await kit.do(api.ROUTE_RETRY, host=HOST, replace=True)
    assert (await kit.route()).certificate.source == "acme" and kit.orders == 9


@pytest.mark.thorough
async def test_a_certificate_is_renewed_early_if_the_authority_asks_for_it(kit):
    kit.lifetime_s = 90 * 86400
    kit.refusals = {"renewal_info": {"problem": "it is down"}}
    await kit.run(job())
    await kit.do(api.INGRESS_ACME, acme=ACME, accept_terms=True)
    first = (await kit.route(3700)).certificate
    assert (first.problem, kit.orders) == ("", 1)
    kit.refusals = {"renewal_info": {"renewals": {f"acme/{HOST}": {"renew_s": 1, "ask_s": 1}}}}
    assert (await kit.route(3700)).certificate.expires > first.expires
    assert kit.orders == 2
    assert [chain[:27] for chain in kit.replaced] == ["", "-----BEGIN CERTIFICATE-----"]


def hanging_at(address):
    return IngressReport(hanging={HOST: (address,)}, failed_probes={HOST: {address: ProbeResult.TIMED_OUT}})


async def test_a_hanging_instance_is_an_alert_until_it_is_gone(kit):
    await kit.run_and_settle(job(tls="none"))
    await kit.serve(*kit.live("shop"))
    await kit.route(30)
    ((instance,),) = (await kit.watch()).pools.values()
    for port, expected in ((instance.port, ["job/default/shop", f"route/{HOST}/errors"]), (1, [])):
        await kit.watch(report=hanging_at(f"{instance.address}:{port}"))
        await asyncio.sleep(2)
        assert [alert.id for alert in (await kit.do(api.ALERT_LIST)).alerts] == expected


@pytest.mark.parametrize("index", [0, 1])
@pytest.mark.parametrize("has_other_recovered", [False, True])
async def test_a_restart_right_after_the_alert_begins_with_the_hanging_instance(
    kit, index, has_other_recovered
):
    async def report_hanging(alloc):
        address = f"{pool[0].address}:{alloc.allocated_resources.shared.ports[0].value}"
        await kit.watch(report=hanging_at(address))

    shop = job(tls="none")
    await kit.run_and_settle(replace(shop, task_groups=(replace(shop.task_groups[0], count=2),)))
    allocs = kit.live("shop")
    for alloc in allocs:
        await kit.serve(alloc)
    await kit.route(30.5)
    (pool,) = (await kit.watch()).pools.values()
    if has_other_recovered:
        await report_hanging(allocs[1 - index])
        await asyncio.sleep(2)
    await report_hanging(allocs[index])
    assert f"route/{HOST}/hanging" in [alert.id for alert in (await kit.do(api.ALERT_LIST)).alerts]
    assert (await kit.do(api.JOB_RESTART, job_id="shop")).begun == (allocs[index].id,)
    await asyncio.sleep(2)
    assert (await kit.do(api.JOB_LIST)).jobs[0].health == "degraded"
    causes = {alert.id: alert.cause for alert in (await kit.do(api.ALERT_LIST)).alerts}
    assert causes == {"job/default/shop": "", f"route/{HOST}/hanging": "job/default/shop"}


async def test_keys_without_effect_are_problems_of_the_route(kit):
    await kit.do(api.INGRESS_ACME, acme=ACME, accept_terms=True)
    await kit.run(job(path="/.well-known/acme-challenge"))
    problems = " ".join((await kit.route(30)).problems)
    assert "gets no challenges" in problems


async def test_a_rehearsal_orders_no_certificate(kit):
    rehearse(kit.server)
    await kit.run(job())
    await kit.do(api.INGRESS_ACME, acme=ACME, accept_terms=True)
    assert (await kit.route(30)).certificate.source == "cluster"
    assert not kit.orders


async def test_the_web_ui_gets_a_route_only_with_tls(kit):
    with pytest.raises(InvalidInput, match="the servers need"):
        await kit.do(api.INGRESS_UI, route=Route(host=HOST))
    await kit.do(api.INGRESS_UI)


@pytest.mark.parametrize("key", ["allow = []", 'basic_auth = ""'])
def test_an_empty_restriction_is_an_error(key):
    parsed = parse_job(routed(route=key))
    assert parsed.job is None and "keeps no client out" in str(parsed.diagnostics)


@pytest.mark.parametrize(
    ("tls", "has_account", "needs"), [("acme", False, True), ("acme", True, False), ("cluster", False, False)]
)
async def test_a_certificate_that_nobody_will_order_needs_an_operator(kit, tls, has_account, needs):
    if has_account:
        await kit.do(api.INGRESS_ACME, acme=ACME, accept_terms=True)
    await kit.run(job(tls=tls))
    assert (await kit.route()).needs_operator == needs


async def test_a_firewall_and_a_missing_ingress_node_are_alerts(kit):
    await kit.run_and_settle(job(tls="none", probe=False))
    await kit.serve(*kit.live("shop"))
    await kit.route(30)
    ((instance,),) = (await kit.watch()).pools.values()
    results = {f"{instance.address}:{instance.port}": ProbeResult.UNREACHABLE}
    await kit.watch(report=IngressReport(failed_probes={HOST: results}))
    assert [each.id for each in (await kit.do(api.ALERT_LIST)).alerts] == [f"route/{HOST}/unreachable"]
    await kit.do(api.INGRESS_APPROVE, id=kit.edge.id, revoke=True)
    assert [each.id for each in (await kit.do(api.ALERT_LIST)).alerts] == [
        "cluster/ingress",
        f"route/{HOST}/unavailable",
    ]


async def test_an_unreachable_instance_is_explained_by_the_network_and_not_by_its_log(kit):
    await kit.do(api.JOB_REGISTER, job=job(tls="none", probe=False))
    await kit.serve(*await kit.until("the placement", lambda: kit.live("shop")))
    await kit.route(30)
    ((instance,),) = (await kit.watch()).pools.values()
    report = IngressReport(
        failed_probes={HOST: {f"{instance.address}:{instance.port}": ProbeResult.UNREACHABLE}},
        error_rates={HOST: ErrorRate(requests=50, errors=50, is_failing=True)},
    )
    await kit.watch(report=report)
    lines = " ".join((await kit.why("shop")).groups[0].lines)
    assert "`encamp cluster network enable`" in lines
    assert "100% of the requests" in lines
    assert "job logs" not in lines
    await kit.do(api.NETWORK_ENABLE, force=True)
    await kit.watch(report=report)
    assert "`encamp cluster network status`" in " ".join((await kit.why("shop")).groups[0].lines)


async def test_job_why_names_an_unavailable_route(kit):
    await kit.do(api.JOB_REGISTER, job=job())
    await kit.serve(*await kit.until("the placement", lambda: kit.live("shop")))
    assert (await kit.route(30)).instances == 1
    assert (await kit.do(api.JOB_WHY, id="shop")).ok
    await kit.do(api.INGRESS_APPROVE, id=kit.edge.id, revoke=True)
    why = await kit.do(api.JOB_WHY, id="shop")
    assert not why.ok and why.headline == "no allocations are missing, but a route has a problem."
    assert (
        f"route {HOST} is unavailable" in why.groups[0].lines[-1]
        and "not approved" in why.groups[0].lines[-1]
    )


@pytest.mark.parametrize(
    ("errors", "route", "health"), [(100, "unavailable", "unhealthy"), (40, "degraded", "degraded")]
)
async def test_all_views_show_a_route_whose_requests_fail(kit, errors, route, health):
    await kit.run_and_settle(job(tls="none"))
    await kit.serve(*kit.live("shop"))
    await kit.route(30)
    report = IngressReport(version=(await kit.news()).config_version)
    await kit.watch(
        report=replace(report, error_rates={HOST: ErrorRate(requests=100, errors=errors, is_failing=True)})
    )
    found = await kit.route()
    assert (found.status, found.error_percent) == (route, errors)
    assert (await kit.do(api.JOB_LIST)).jobs[0].health == health
    assert f"{errors}% of the requests" in (await kit.do(api.JOB_WHY, id="shop")).headline
    alerts = {each.id: each.critical for each in (await kit.do(api.ALERT_LIST)).alerts}
    assert alerts == dict.fromkeys(["job/default/shop", f"route/{HOST}/errors"], errors == 100)
    follower = State.restore(kit.server.context.state.snapshot().pieces())
    assert HealthIndex(follower, time_ns).jobs()["default", "shop"].health == health
    # the node has no fresh evidence any more
    await kit.watch(report=report)
    assert (await kit.route(2)).status == "ready"
    assert (await kit.do(api.JOB_LIST)).jobs[0].health == "healthy"


async def test_the_leader_judges_errors_that_no_single_node_calls_a_failure(kit):
    await kit.run_and_settle(job(tls="none"))
    await kit.serve(*kit.live("shop"))
    await kit.route(30)
    rate = ErrorRate(requests=3, errors=3, error_ages_s=(110, 0))
    await kit.watch(report=IngressReport(version=(await kit.news()).config_version, error_rates={HOST: rate}))
    assert (await kit.route(2)).status == "unavailable"
    assert (await kit.do(api.JOB_LIST)).jobs[0].health == "unhealthy"


async def test_a_route_that_no_node_loads_is_unavailable(kit):
    await kit.run_and_settle(job(tls="none"))
    await kit.serve(*kit.live("shop"))
    await kit.route(1)
    for _ in range(35):
        await kit.watch(report=IngressReport())
        found = await kit.route()
    assert found.status == "unavailable"
    assert "does not load the current routes" in found.problems[0]
    ids = [each.id for each in (await kit.do(api.ALERT_LIST)).alerts]
    assert ids == [f"node/{kit.edge.name}/ingress", "job/default/shop", f"route/{HOST}/unavailable"]


async def test_the_path_of_a_missing_certificate_does_not_make_it_expired(kit):
    await kit.run_and_settle(job(tls="certificates/expired"))
    await kit.serve(*kit.live("shop"))
    await kit.route(130)
    assert "clients reject it" in str((await kit.do(api.ALERT_LIST)).alerts)


async def test_a_certificate_that_expires_and_purged_passwords_are_alerts(kit):
    async def alerts():
        await kit.route()
        return {each.id: f"{each.summary} {each.details}" for each in (await kit.do(api.ALERT_LIST)).alerts}

    _, chain, key = certificate(HOST, now_ns=time_ns() - (86400 - 100) * 10**9, days=1)
    await kit.do(api.VARIABLE_PUT, path="nomad/jobs/shop", items={"certificate": chain, "key": key})
    await kit.run_and_settle(job(tls="nomad/jobs/shop"))
    await kit.serve(*kit.live("shop"))
    await kit.route(30)
    [text] = (await alerts()).values()
    assert "within two weeks" in text
    assert "`encamp route status" in text
    await kit.route(100)
    for _ in range(2):
        assert "expired certificate" in (await alerts())[f"route/{HOST}/unavailable"]
        assert not (await kit.do(api.JOB_WHY, id="shop")).ok
        # another route makes the servers read the certificate again
        await kit.run(job("other", name="other", host="other.example.com"))
    await kit.do(api.VARIABLE_DELETE, path="nomad/jobs/shop")
    assert "clients reject it" in (await alerts())[f"route/{HOST}/unavailable"]
    assert (await kit.route(2)).status == "unavailable"
    assert (await kit.do(api.JOB_GET, id="shop")).health == "degraded"
    await kit.run_and_settle(job(tls="none", basic_auth="nomad/jobs/shop"))
    assert "does not exist" in (await alerts())[f"route/{HOST}/basic-auth"]
    assert (await kit.do(api.JOB_GET, id="shop")).health == "degraded"


def http_check(**fields):
    return Check(
        **{"name": "c", "type": "http", "path": "/up", "interval_ns": 10**9, "timeout_ns": 10**9} | fields
    )


@pytest.mark.parametrize(
    ("route", "check", "expected"),
    [
        ({}, None, "OPTIONS /"),
        ({"path": "/api"}, None, "OPTIONS /api"),
        ({"path": "/api", "strip_path": True}, None, "OPTIONS /"),
        ({"path": "/cron", "allow": ("10.0.0.0/8",)}, None, "OPTIONS *"),
        ({}, http_check(), "GET /up"),
        ({}, http_check(method="POST"), "OPTIONS /"),
        ({}, http_check(path="/${NOMAD_ALLOC_ID}"), "OPTIONS /"),
        ({}, http_check(port_label="8081"), "OPTIONS /"),
        ({"protocol": "h2c"}, None, ""),
        ({"probe": False}, None, ""),
    ],
)
async def test_a_probe_is_the_declared_check_or_options(kit, route, check, expected):
    await kit.news()
    shop = job(tls="none", **route)
    [group] = shop.task_groups
    service = replace(group.services[0], checks=(check,) if check else ())
    await kit.run_and_settle(replace(shop, task_groups=(replace(group, services=(service,)),)))
    await kit.serve(*kit.live("shop"))
    probes = (await kit.news()).first_probes
    assert " ".join(f"{probe.request.method} {probe.request.target}" for probe in probes) == expected


async def serve_own_certificate(kit):
    """Returns the copy."""
    _, chain, key = certificate(HOST, now_ns=time_ns(), days=50)
    items = {"certificate": chain, "key": key}
    await kit.do(api.VARIABLE_PUT, namespace="rival", path="certs/shop", items=items, jobs=("shop",))
    await kit.run(job(namespace="rival", tls="certs/shop"))
    await kit.news()
    return kit.server.context.state.routes.certificates.get(f"variable/rival/{HOST}")


async def store_copy(kit, copy):
    await kit.server.propose(CertificatesUpdate(time_ns=kit.server.context.clock.now_ns(), issued=(copy,)))


@pytest.mark.parametrize("is_stopped", [False, True])
async def test_the_copy_of_a_key_is_purged_with_its_variable(kit, is_stopped):
    rows = kit.server.context.state.routes.certificates
    copy = await serve_own_certificate(kit)
    # as an older leader has written it
    await store_copy(kit, replace(copy, issuer=""))
    await kit.news()
    if is_stopped:
        await kit.do(api.JOB_DEREGISTER, namespace="rival", id="shop", purge=True)
    for namespace, path in (("default", "certs/shop"), ("rival", "other"), ("rival", "certs/shop")):
        await kit.do(api.VARIABLE_PUT, namespace=namespace, path=path, items={"key": "invalid"})
        await kit.news()
        assert copy.id in rows
        await kit.do(api.VARIABLE_DELETE, namespace=namespace, path=path)
    assert copy.id not in rows
    await store_copy(kit, copy)
    assert copy.id not in rows, "a write that the purge has overtaken"


async def test_a_copy_of_an_unknown_variable_is_deleted_with_its_namespace(kit):
    copy = await serve_own_certificate(kit)
    await kit.do(api.JOB_DEREGISTER, namespace="rival", id="shop", purge=True)
    await kit.do(api.VARIABLE_DELETE, namespace="rival", path="certs/shop")
    await kit.news()
    for alloc in list(kit.server.context.state.allocs()):
        await kit.report(kit.edge, alloc, ClientStatus.COMPLETE)
    await store_copy(kit, replace(copy, issuer=""))
    await kit.news()
    await kit.do(api.NAMESPACE_DELETE, name="rival")
    assert copy.id not in kit.server.context.state.routes.certificates


async def test_a_certificate_that_one_caddy_rejects_is_an_alert(kit):
    await kit.run_and_settle(job(tls="cluster"))
    await kit.serve(*kit.live("shop"))
    await kit.route(30)
    await kit.watch(report=IngressReport(rejected_certificates=(HOST,)))
    assert "cannot use" in str((await kit.do(api.ALERT_LIST)).alerts)


@pytest.mark.parametrize(
    ("password", "credentials"), [("secret", ("Basic YW5uOnNlY3JldA==",)), ("$2y$05$hash", ()), ("", ())]
)
async def test_basic_auth_takes_passwords_and_no_hashes(kit, password, credentials):
    await kit.do(api.VARIABLE_PUT, path="nomad/jobs/shop", items={"ann": password})
    await kit.run(job(tls="none", basic_auth="nomad/jobs/shop"))
    assert (await kit.news()).config.frontends[0].credentials == credentials
    assert ("neither empty nor a hash" in str((await kit.route()).problems)) == (not credentials)


async def test_two_jobs_that_want_different_certificates_for_a_host_get_a_warning(kit):
    await kit.run(job(tls="cluster"))
    response = await kit.run(job("api", path="/api"))
    assert f"job 'shop' has another tls for {HOST}" in str(response.warnings)


@pytest.mark.parametrize(
    ("refusals", "accepts", "why"),
    [
        ({"terms": {"terms": "https://ca.test/terms"}}, False, r"ca.test/terms\), and accept them"),
        ({"register": {"problem": "invalid contact"}}, True, "no account was registered .*invalid contact"),
    ],
)
async def test_nothing_is_ordered_without_an_account(kit, refusals, accepts, why):
    kit.refusals = refusals
    await kit.run(job())
    with pytest.raises(InvalidInput, match=why):
        await kit.do(api.INGRESS_ACME, acme=ACME, accept_terms=accepts)
    assert "ingress acme" in (await kit.route(60)).certificate.problem
    assert kit.orders == 0


async def test_a_wrong_certificate_from_the_authority_is_not_served(kit):
    _, chain, _ = certificate(HOST, now_ns=time_ns(), days=5)
    kit.refusals = {"order": {"chain": chain}}
    await kit.run(job())
    await kit.do(api.INGRESS_ACME, acme=ACME, accept_terms=True)
    found = (await kit.route(20)).certificate
    assert found.source == "cluster"
    assert "the authority has sent a wrong certificate" in found.problem


async def test_a_first_order_that_has_failed_needs_an_operator(kit):
    kit.refusals["order"] = {"problem": "the name leads elsewhere"}
    await kit.do(api.INGRESS_ACME, acme=ACME, accept_terms=True)
    await kit.run(job())
    assert (await kit.route(after_s=30)).needs_operator
