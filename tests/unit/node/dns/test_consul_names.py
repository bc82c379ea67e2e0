"""The names below `consul.`, asked of a real node."""

import socket

import dns.asyncquery
import dns.message
import dns.rrset

from daemon.api.templates import Found, SourceKind, SourcesResponse
from daemon.config.vault import VaultSettings
from daemon.model.networking.consul import CatalogMember, ConsulSettings
from daemon.model.networking.service import Health
from daemon.node.dns import lookup, upstream
from daemon.node.dns.responder import RecentAnswers, Rotation
from tests.support.dnskit import instance, told
from tests.support.nodekit import Server, running

MEMBERS = (
    CatalogMember(id="1", name="Alpha.lan", address="10.1.0.1", datacenter="dc1"),
    CatalogMember(id="2", name="beta", address="10.1.0.2", datacenter="dc3", is_ready=False),
    CatalogMember(id="3", name="boss", address="10.1.0.3", datacenter="dc1", rpc_port=4647),
)
SERVICES = {
    ("default", "web"): (
        instance("10.0.0.1", tags=("v1.2",), datacenter="dc1"),
        instance("10.0.0.2", 81, datacenter="dc2", status=Health.WARNING),
        instance("10.0.0.3", datacenter="dc1", status=Health.FAILING),
        instance("10.0.0.4", datacenter="dc1", nomad_only=True),
    ),
    ("default", "managed"): (instance("db.example"),),
    ("default", "chained"): (instance("db.service.consul"),),
    ("default", "circle"): (instance("circle.service.consul"),),
    ("default", "many"): tuple(instance(f"10.0.1.{number}") for number in range(100)),
    ("shared", "db"): (instance("10.0.0.5"),),
    ("team", "web"): (instance("10.0.0.6"),),
}
BOTH, FIRST = ["10.0.0.1", "10.0.0.2"], "1 1 80 0a000001.addr.dc1.consul."
ANSWERS = {
    ("wEb.Service.CONSUL", "A"): BOTH,
    ("v1.2.web.service.consul", "A"): ["10.0.0.1"],
    ("web.service.dc2.consul", "A"): ["10.0.0.2"],
    ("db.service.consul", "A"): ["10.0.0.5"],
    ("web.service.dc2.dc.consul", "A"): ["10.0.0.2"],
    ("alpha.lan.node.dc1.dc.consul", "A"): ["10.1.0.1"],
    ("_web._v1.2.service.consul", "SRV"): [FIRST],
    ("managed.service.consul", "A"): ["192.0.2.7", "db.example."],
    ("managed.service.consul", "CNAME"): ["db.example."],
    ("chained.service.consul", "A"): ["10.0.0.5", "db.service.consul."],
    ("circle.service.consul", "A"): ["circle.service.consul."],
    ("many.service.consul", "A"): sorted(f"10.0.1.{number}" for number in range(100)),
    ("1.0.1.10.in-addr.arpa", "PTR"): ["Alpha.lan.node.dc1.consul."],
    ("9.0.1.10.in-addr.arpa", "PTR"): "REFUSED",
    ("_web._tcp.consul", "SRV"): [FIRST, "1 1 81 0a000002.addr.dc2.consul."],
    ("_web._tcp.service.dc1.consul", "SRV"): [FIRST],
    ("0a000001.addr.dc1.consul", "A"): ["10.0.0.1"],
    ("alpha.lan.node.consul", "A"): ["10.1.0.1"],
    ("alpha.lan.node.dc1.consul", "A"): ["10.1.0.1"],
    ("2.node.consul", "A"): ["10.1.0.2"],
    ("consul.service.consul", "A"): ["127.0.0.1"],
    ("nomad.service.consul", "A"): ["10.1.0.3"],
    ("http.nomad-client.service.consul", "A"): ["10.1.0.1"],
    ("active.vault.service.consul", "A"): ["127.0.0.1"],
    ("web.service.consul", "AAAA"): "NOERROR",
    ("service.consul", "A"): "NOERROR",
    ("nosuch.consul", "A"): "NXDOMAIN",
    ("nosuch.node.consul", "A"): "NXDOMAIN",
    ("wrong.web.service.consul", "A"): "NXDOMAIN",
    ("web.service.dc3.consul", "A"): "NXDOMAIN",
    ("web.service.team.consul", "A"): "SERVFAIL",
    ("www.example", "A"): "REFUSED",
}


class Catalog(Server):
    async def on_Node_ReadSources(self, request):
        [want] = request.wants
        members = MEMBERS if want.kind == SourceKind.MEMBERS else ()
        found = Found(at=0, index=1, instances=SERVICES.get((want.namespace, want.name), ()), members=members)
        return SourcesResponse(found=(found,))


def serving(**changes):
    settings = {"namespaces": ("default", "shared"), "http_port": 0, "dns_port": 0, "dns_address": ""}
    return {
        "consul": ConsulSettings(serve=True, **settings | changes),
        "overrides": {"network_interface": "lo"},
        "vaults": {"default": VaultSettings(address="http://localhost:8200")},
    }


async def find(port, name, kind="A"):
    return told(
        await dns.asyncquery.udp(dns.message.make_query(name, kind, payload=4096), "127.0.0.1", 30, port)
    )


async def test_the_names_of_consul(data_dir, monkeypatch):
    async def forward(_, query, *_chosen, is_stream):
        answer = dns.message.make_response(dns.message.from_wire(query))
        answer.answer.append(dns.rrset.from_text("db.example.", 5, "IN", "A", "192.0.2.7"))
        return answer.to_wire()

    monkeypatch.setattr(upstream.Upstream, "forward", forward)
    monkeypatch.setattr(lookup, "TTL_S", 3600)
    async with running(data_dir, Catalog(), **serving()) as agent:
        port = int(agent.node.attributes["consul.dns.port"])
        assert agent.node.attributes["consul.version"]
        found = {question: await find(port, *question) for question in ANSWERS}
        assert {
            key: sorted(each) if isinstance(each, list) else each for key, each in found.items()
        } == ANSWERS


async def test_without_the_setting_the_names_are_not_ours(data_dir):
    async with running(data_dir, Catalog(), dns=("127.0.0.1", 0)) as agent:
        assert await find(agent.names.port, "web.service.consul") == "REFUSED"
        assert not [name for name in agent.node.attributes if "consul" in name]


async def test_taken_ports_are_logged_and_stop_nothing(data_dir, caplog):
    caplog.set_level("INFO", "encamp.consul")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        settings = serving(http_port=port, dns_port=port)
        async with running(data_dir, Catalog(), dns=("127.0.0.1", 0), **settings) as agent:
            assert "consul.dns.port" not in agent.node.attributes and "set consul.http_port" in caplog.text
            assert await find(agent.names.port, "db.service.consul") == ["10.0.0.5"]


def test_remembered_answers_take_turns_carry_the_id_of_their_query_and_expire():
    recent = RecentAnswers()
    recent.keep("port", b"00web", Rotation("abc", lambda order: b"--" + "".join(order).encode()), 0, 1)
    assert [recent.answer("port", b"%02dweb" % at, 0.5) for at in range(4)] == [
        b"00abc",
        b"01bca",
        b"02cab",
        b"03abc",
    ]
    assert recent.answer("port", b"00web", 1) is recent.answer("other", b"00web", 0.5) is None
