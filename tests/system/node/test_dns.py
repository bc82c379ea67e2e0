"""Tasks on the bridge resolve names through the node's DNS responder."""

import asyncio
from contextlib import closing

import dns.asyncquery
import dns.flags
import dns.message
import dns.opcode
import dns.rcode
import dns.rrset
import pytest
from msgspec.structs import replace

from daemon.model.template import Template
from daemon.node.dns import upstream
from tests.support.dnskit import Knowing, instance, told
from tests.support.nodekit import running
from tests.support.own_network import HERE, ask, needs_networks, neighbour, own_network, run
from tests.system.node.test_bridge_networks import bridged, isolated, script, wait_for_output


class Elsewhere(asyncio.DatagramProtocol):
    """The machine's name server, for which every name is 192.0.2.7."""

    def connection_made(self, transport):
        self.transport = transport

    def datagram_received(self, data, sender):
        self.transport.sendto(self.answer(data), sender)

    @staticmethod
    def answer(data):
        answer = dns.message.make_response(dns.message.from_wire(data), recursion_available=True)
        answer.answer.append(dns.rrset.from_text(answer.question[0].name, 5, "IN", "A", "192.0.2.7"))
        return answer.to_wire()

    async def connected(self, reader, writer):
        with closing(writer):
            await upstream.write_message(writer, self.answer(await upstream.read_message(reader)))


@pytest.fixture
def machine():
    with own_network(), neighbour() as other:
        yield other


@pytest.mark.root
@pytest.mark.runc
@needs_networks
async def test_tasks_on_the_bridge_find_services_and_other_names_behind_a_firewall(
    machine, data_dir, monkeypatch
):
    monkeypatch.setattr(upstream, "RESOLVER", data_dir / "resolv.conf")
    upstream.RESOLVER.write_text("nameserver 127.0.0.9\nnameserver 127.0.0.53\n")
    run("iptables", "-P", "INPUT", "DROP")
    for device in ("lo", "cable0"):
        run("iptables", "-A", "INPUT", "-i", device, "-j", "ACCEPT")
    udp, other = await asyncio.get_running_loop().create_datagram_endpoint(Elsewhere, ("127.0.0.53", 53))
    tcp, server = await asyncio.start_server(other.connected, "127.0.0.53", 53), Knowing()
    find = "for name in web.service.encamp www.example; do getent ahostsv4 $name | head -n 1 | cut -d ' ' -f 1; done"
    task = script("t", f"{find}; export RES_OPTIONS=use-vc; {find}; echo end; exec sleep 60", "exec")
    with closing(udp), closing(tcp):
        async with running(data_dir, server, raw_exec=True, extra=isolated()[1:], dns=("127.0.0.1", 4653)):
            alloc = server.place(bridged(task))
            await server.status(alloc, "running")
            assert (await wait_for_output(data_dir, alloc, "t")).split() == [
                *2 * ["10.0.0.1", "192.0.2.7"],
                "end",
            ]
            # another machine is turned away, where a task would be waited for
            run("nsenter", f"--net={machine}", "ip", "route", "add", "default", "via", HERE)
            heard = await asyncio.to_thread(ask, "172.26.64.1", 4653, "tcp", 10, at=machine)
            assert heard in ("", "ConnectionResetError")
    assert "encamp" not in run("iptables", "-S")


@pytest.mark.root
@pytest.mark.runc
@needs_networks
async def test_a_node_on_its_loopback_interface_gives_the_bridge_an_address_that_it_can_reach(
    machine, data_dir
):
    """As a development agent: its services are at 127.0.0.1, which in an allocation is the allocation itself."""
    server = Knowing()
    server.web = (instance("127.0.0.1"),)
    find = "getent ahostsv4 web.service.encamp | head -n 1 | cut -d ' ' -f 1; cat local/web; echo end; exec sleep 60"
    data = '{{ range nomadService "web" }}{{ .Address }}{{ end }} '
    task = replace(
        script("t", find, "exec"), templates=(Template(data=data, destination="local/web", once=True),)
    )
    settings = {"dns": ("127.0.0.1", 4653), "overrides": {"network_interface": "lo"}}
    async with running(data_dir, server, raw_exec=True, extra=isolated()[1:], **settings):
        alloc = server.place(bridged(task))
        assert (await wait_for_output(data_dir, alloc, "t")).split() == ["172.26.64.1", "172.26.64.1", "end"]
        query = dns.message.make_query("web.service.encamp", "A")
        assert told(await dns.asyncquery.udp(query, "127.0.0.1", 30, 4653)) == ["127.0.0.1"]
