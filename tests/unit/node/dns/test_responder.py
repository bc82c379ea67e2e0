"""The node's name server: its records, and real queries from the machine and from tasks on the bridge."""

import asyncio
import ipaddress
import socket
from contextlib import ExitStack, closing

import dns.asyncquery
import dns.flags
import dns.message
import dns.opcode
import dns.rcode
import dns.rrset
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.api.templates import Found
from daemon.node.dns import lookup, responder, upstream
from daemon.node.dns.zone import INSTANCES_MAX, BadQuery, Question
from daemon.node.identity import Identity
from tests.support.banks import examples
from tests.support.dnskit import WEB, Knowing, instance, told
from tests.support.nodekit import running, until

SIX = "1 1 81 fd000000000000000000000000000002.addr.encamp."
PLACES = ["1 1 80 0a000001.addr.encamp.", SIX, "1 1 82 db.example."]


def answered(name, kind, instances=WEB, *, is_stream=False):
    question = Question(dns.message.make_query(name, kind).to_wire(), is_stream=is_stream)
    is_web = (question.namespace, question.service.lower()) == ("default", "web")
    return dns.message.from_wire(question.answer(instances if is_web else ()))


@pytest.mark.parametrize(
    ("name", "kind", "expected"),
    [
        ("web.service.encamp", "A", ["10.0.0.1"]),
        ("wEb.SERVICE.Encamp", "AAAA", ["fd00::2"]),
        ("web.service.default.encamp", "SRV", PLACES),
        ("_web._tcp.service.encamp", "SRV", PLACES),
        ("_web._blue.service.encamp", "SRV", [SIX]),
        ("v1.2.web.service.encamp", "A", ["10.0.0.1"]),
        ("0a000001.addr.encamp", "A", ["10.0.0.1"]),
        ("0a000001.addr.encamp", "AAAA", "NOERROR"),
        ("web.service.encamp", "TXT", "NOERROR"),
        ("service.encamp", "NS", "NOERROR"),
        ("encamp", "NS", ["encamp."]),
        ("encamp", "SOA", ["encamp. encamp. 1 3600 600 86400 0"]),
        ("sick.web.service.encamp", "A", "NXDOMAIN"),
        ("web.service.other.encamp", "A", "NXDOMAIN"),
        ("0a00.addr.encamp", "A", "NXDOMAIN"),
    ],
)
def test_names_lead_to_the_instances_that_work(name, kind, expected):
    assert told(answered(name, kind)) == expected


def test_what_does_not_fit_into_a_datagram_comes_over_tcp():
    many = [instance(f"10.0.1.{number}") for number in range(200)]
    short = answered("web.service.encamp", "SRV", many)
    assert short.flags & dns.flags.TC and short.answer
    whole = answered("web.service.encamp", "SRV", many, is_stream=True)
    assert len(told(whole)) == len(whole.additional) == 200


def test_a_datagram_is_as_large_as_the_client_allows():
    many = [instance(f"10.0.{number >> 8}.{number & 255}") for number in range(1100)]

    def count(kind, instances):
        query = dns.message.make_query("web.service.encamp", kind, payload=8192 if kind == "SRV" else 65535)
        answer = dns.message.from_wire(Question(query.to_wire(), is_stream=False).answer(instances))
        return len(told(answer)), len(answer.additional)

    assert count("SRV", many[:80]) == (80, 80)
    assert count("A", many) == (INSTANCES_MAX, 0)


@settings(max_examples=examples(160, 500))
@given(st.dictionaries(st.integers(0, 46), st.integers(0, 255), max_size=4), st.binary(max_size=20))
@pytest.mark.parametrize("name", ["web.service.encamp", "_w._tcp.dc1.consul"])
def test_a_damaged_query_gets_a_whole_answer_or_none(name, changes, tail):
    good = dns.message.make_query(name, "SRV", use_edns=0, id=7).to_wire()
    try:
        question = Question(
            bytes(changes.get(at, byte) for at, byte in enumerate(good)) + tail,
            is_stream=False,
            with_consul=True,
        )
    except BadQuery as bad:
        assert not bad.answer or dns.message.from_wire(bad.answer).flags & dns.flags.QR
        return
    for answer in (question.answer(WEB), question.refusal(), question.failure()):
        assert dns.message.from_wire(answer).flags & dns.flags.QR


def test_queries_of_other_kinds_are_told_so_and_answers_are_never_answered():
    query = dns.message.make_query("web.service.encamp", "A", id=7)
    later = dns.message.make_query("web.service.encamp", "A", use_edns=1).to_wire()
    assert told(dns.message.from_wire(Question(later, is_stream=False).answer(WEB))) == "BADVERS"
    wire, answer = query.to_wire(), dns.message.make_response(query).to_wire()
    query.set_opcode(dns.opcode.NOTIFY)
    for data, expected in (
        (query.to_wire(), "NOTIMP"),
        (wire[:-3], "FORMERR"),
        (answer, ""),
        (wire[:11], ""),
    ):
        with pytest.raises(BadQuery) as bad:
            Question(data, is_stream=False)
        said = bad.value.answer and dns.message.from_wire(bad.value.answer)
        assert ((said.id, told(said)) if said else (7, "")) == (7, expected)


async def test_the_forwarder_goes_on_after_a_failure_and_asks_a_silent_server_last(tmp_path, monkeypatch):
    asked, codes = [], {"10.0.0.2": dns.rcode.SERVFAIL, "10.0.0.3": dns.rcode.NXDOMAIN}

    async def over_udp(server, query, network):
        asked.append(server[-1])
        if server not in codes:
            raise TimeoutError
        answer = dns.message.make_response(dns.message.from_wire(query))
        answer.set_rcode(codes[server])
        return answer.to_wire()

    monkeypatch.setattr(upstream, "_over_udp", over_udp)
    monkeypatch.setattr(upstream, "RESOLVER", tmp_path / "resolv.conf")
    upstream.RESOLVER.write_text(
        "nameserver 10.0.0.1 # the first\nnameserver 10.0.0.2\nnameserver 10.0.0.3\n"
    )
    forwarder, query = upstream.Upstream(), dns.message.make_query("www.example", "A").to_wire()

    async def find():
        asked.clear()
        return told(dns.message.from_wire(await forwarder.forward(query, is_stream=False))), "".join(asked)

    assert [await find(), await find()] == [("NXDOMAIN", "123"), ("NXDOMAIN", "231")]
    codes["10.0.0.3"] = dns.rcode.NOERROR
    assert (await find())[1] == "23"
    codes["10.0.0.3"] = dns.rcode.REFUSED
    assert await find() == ("REFUSED", "231")
    codes.update({"10.0.0.1": dns.rcode.NOERROR, "10.0.0.3": dns.rcode.NXDOMAIN})
    assert (await find())[0] != "NXDOMAIN", "only the first server knows this name"


async def test_many_queries_are_one_call_and_few_names_are_kept(monkeypatch):
    monkeypatch.setattr(lookup, "TTL_S", 3600)
    monkeypatch.setattr(lookup, "NAMES_MAX", 2)
    server = Knowing()
    names = lookup.Lookup(Identity(node_id="n", secret_id="s"), server)
    assert await asyncio.gather(*(names.instances("default", "WeB") for _ in range(50))) == 50 * [WEB]
    for name in ("a", "web", "b", "web", "a"):
        await names.instances("default", name)
    assert server.asked == 4


@pytest.mark.parametrize("send", [dns.asyncquery.udp, dns.asyncquery.tcp])
async def test_answers_follow_the_service_and_outlast_the_servers(data_dir, monkeypatch, send):
    monkeypatch.setattr(lookup, "TTL_S", 0)
    server = Knowing()
    async with running(data_dir, server, dns=("127.0.53.1", 0)) as agent:

        async def find(name):
            return told(await send(dns.message.make_query(name, "A"), "127.0.53.1", 30, agent.names.port))

        assert await find("web.service.encamp") == await find("web.service.encamp") == ["10.0.0.1"]
        server.version, server.web = 2, (instance("10.0.0.9"),)
        assert await find("web.service.encamp") == ["10.0.0.9"]
        assert await find("www.example") == "REFUSED"
        server.away = True
        assert await find("web.service.encamp") == ["10.0.0.9"]
        assert await find("other.service.encamp") == "SERVFAIL"


class Slow(Knowing):
    """A server that answers when the test says so."""

    def __init__(self):
        super().__init__()
        self.is_asked, self.may_answer = asyncio.Event(), asyncio.Event()

    async def call(self, method, request, *, timeout_s):
        self.is_asked.set()
        await self.may_answer.wait()
        return await super().call(method, request, timeout_s=timeout_s)


async def test_only_the_first_query_waits_for_a_silent_server(monkeypatch):
    monkeypatch.setattr(lookup, "TTL_S", 0)
    monkeypatch.setattr(lookup, "_SILENT_S", 3600)
    server = Slow()
    names = lookup.Lookup(Identity(node_id="n", secret_id="s"), server)
    names.adopt((each, "web", Found(at=0, index=1, instances=WEB)) for each in ("a", "b"))
    server.web = (instance("10.0.0.9"),)
    async with asyncio.timeout(20):
        assert await names.instances("a", "web") == WEB
        monkeypatch.setattr(lookup, "_PATIENCE_S", 3600)
        assert [await names.instances(each, "web") for each in "aba"] == 3 * [WEB]
        server.may_answer.set()
        await until(lambda: all(found.instances == server.web for _, _, found in names.known()))
        server.version, server.web = 2, WEB
        assert await names.instances("a", "web") == WEB, "queries wait again for a server that answers"
    await names.close()


async def test_a_query_that_was_read_is_answered_before_the_port_closes(monkeypatch):
    monkeypatch.setattr(responder, "_FINISH_S", 30)
    server = Slow()
    names = responder.Responder(lookup.Lookup(Identity(node_id="n", secret_id="s"), server))
    port = names.listen("127.0.53.1", 0, responder.Port(ipaddress.IPv4Network("127.0.0.0/8")), "")
    query = dns.message.make_query("web.service.encamp", "A")
    asking = asyncio.ensure_future(dns.asyncquery.udp(query, "127.0.53.1", 10, port))
    await server.is_asked.wait()
    [listener] = names.listeners.values()
    closing_ = asyncio.ensure_future(names.close())
    await until(lambda: all(each.done() for each in listener.loops))
    server.may_answer.set()
    assert told(await asking) == ["10.0.0.1"]
    await closing_


async def test_a_client_that_holds_connections_shuts_out_only_itself(data_dir, monkeypatch):
    monkeypatch.setattr(responder, "CLIENT_MAX", 1)
    async with running(data_dir, Knowing(), dns=("127.0.53.1", 0)) as agent:
        place = ("127.0.53.1", agent.names.port)
        with socket.create_connection(place):
            await until(lambda: agent.names._busy)
            reader, writer = await asyncio.open_connection(*place)
            with closing(writer):
                assert await asyncio.wait_for(reader.read(), 10) == b""
            query = dns.message.make_query("web.service.encamp", "A")
            assert told(await dns.asyncquery.udp(query, place[0], 30, place[1], "127.0.53.2")) == ["10.0.0.1"]
        await until(lambda: not agent.names._busy)


async def test_idle_connections_leave_the_agent_the_files_that_it_needs(data_dir, monkeypatch):
    """ZeroMQ ends a process that cannot open another file."""
    monkeypatch.setattr(responder, "files_for_others", lambda: 64)
    async with running(data_dir, Knowing(), dns=("127.0.53.1", 0)) as agent:
        place = ("127.0.53.1", agent.names.port)
        with ExitStack() as held:
            for number in range(2, 22):
                reader, writer = await asyncio.open_connection(*place, local_addr=(f"127.0.53.{number}", 0))
                held.enter_context(closing(writer))
            assert await asyncio.wait_for(reader.read(), 10) == b""
            assert agent.names._busy.total() == 8
        await until(lambda: not agent.names._busy)
        query = dns.message.make_query("web.service.encamp", "A")
        assert told(await dns.asyncquery.tcp(query, place[0], 30, place[1])) == ["10.0.0.1"]


async def test_a_port_in_use_does_not_keep_the_agent_from_working(data_dir):
    with socket.create_server(("127.0.53.1", 0)) as taken:
        async with running(data_dir, Knowing(), dns=taken.getsockname()) as agent:
            assert agent.names.port == 0
