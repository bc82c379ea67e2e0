"""The names below `encamp.` and `consul.`, and their records. Pure.

    [TAG.]NAME.service[.NAMESPACE].encamp     A, AAAA and SRV records of the instances that work
    _NAME._TAG.service[.NAMESPACE].encamp     the same; `_tcp` and `_udp` stand for any tag
    HEX.addr.encamp                           this address, because an SRV record can only lead to a name
    [TAG.]NAME.service[.DATACENTER].consul    as above, also with `_NAME._TAG` and `HEX.addr`
    _NAME._tcp[.DATACENTER].consul            the same
    NODE.node[.DATACENTER].consul             the address of a node

DATACENTER may be followed by `.dc`. A service that has only instances with host names gets a CNAME record.

Source: RFC 1035, RFC 2782 (SRV), RFC 2308 (negative answers), RFC 8020 (names that only have others below them),
RFC 6891 (EDNS).
"""

import ipaddress
import struct
from collections.abc import Sequence
from contextlib import suppress

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.opcode
import dns.reversename
import dns.rrset
from dns.rcode import Rcode
from dns.rdataclass import RdataClass
from dns.rdatatype import RdataType

from daemon.model.networking.addresses import parse_ip_without_zone
from daemon.model.networking.consul import status_of
from daemon.model.networking.service import ServiceInstance

Address = ipaddress.IPv4Address | ipaddress.IPv6Address

_ENCAMP, _CONSUL = dns.name.from_text("encamp"), dns.name.from_text("consul")
#: answers must not be cached: an instance may end at any moment.
_TTL = 0
#: zone -> its SOA and NS records.
_APEX = {
    zone: (
        dns.rrset.from_text(zone, _TTL, "IN", "SOA", f"{zone} {zone} 1 3600 600 86400 0"),
        dns.rrset.from_text(zone, _TTL, "IN", "NS", str(zone)),
    )
    for zone in (_ENCAMP, _CONSUL)
}
_PROTOCOLS = ("_tcp", "_udp")
_CONSUL_KINDS = ("service", "node", "addr", *_PROTOCOLS)
_HEADER = struct.Struct("!HH8x")
#: the most instances in one answer.
INSTANCES_MAX = 1024
#: the largest datagram that we ask for, which is never fragmented, and the largest that there is.
_PAYLOAD, _DATAGRAM_MAX = 1232, 65507
_RECORD_MIN_BYTES = 16


class BadQuery(ValueError):
    """A message that is not one ordinary query. `answer`: what its sender gets; empty: nothing."""

    def __init__(self, data: bytes) -> None:
        super().__init__("not one query of DNS")
        self.answer = b""
        id_, flags = _HEADER.unpack_from(data) if len(data) >= _HEADER.size else (0, dns.flags.QR)
        # an answer to an answer could go back and forth for ever
        if not flags & dns.flags.QR:
            opcode = dns.opcode.from_flags(flags)
            code = Rcode.FORMERR if opcode == dns.opcode.QUERY else Rcode.NOTIMP
            self.answer = _HEADER.pack(id_, dns.flags.QR | dns.opcode.to_flags(opcode) | code)


class Question:
    """One query of a client, and the answers that can be made for it."""

    def __init__(self, data: bytes, *, is_stream: bool, with_consul: bool = False) -> None:
        """Raises: BadQuery."""
        try:
            query = self._query = dns.message.from_wire(data)
        except dns.exception.DNSException, NotImplementedError, ValueError:
            raise BadQuery(data) from None
        if query.flags & dns.flags.QR or query.opcode() != dns.opcode.QUERY or len(query.question) != 1:
            raise BadQuery(data)
        # clients are on this machine, and some take an answer for all instances even if it is marked as truncated
        self._max_size = 65535 if is_stream else min(max(query.payload, 512), _DATAGRAM_MAX)
        #: more instances than this cannot fit into the answer.
        self.instances_max = min(INSTANCES_MAX, self._max_size // _RECORD_MIN_BYTES)
        asked = query.question[0]
        self._name = asked.name
        self._type = asked.rdtype if asked.rdclass == RdataClass.IN else RdataType.NONE
        self.is_consul = with_consul and self._name.is_subdomain(_CONSUL)
        self._zone = _CONSUL if self.is_consul else _ENCAMP
        self.is_ours = self._name.is_subdomain(self._zone)
        self._labels = [each.decode("latin-1") for each in self._name.labels[:-2]]
        #: only below `consul.`, and in lower case; "": the name has none.
        self.datacenter = self.node = ""
        if self.is_consul:
            self._labels, self.datacenter = _without_datacenter([each.lower() for each in self._labels])
            self.node = ".".join(self._labels[:-1]) if self._labels[-1:] == ["node"] else ""
        #: "": the name is not that of a service.
        self.service, self.namespace, self._tag = _service_in(self._labels)
        if self.is_consul and self._labels[-1:] != ["service"]:
            self.service = self._tag = ""

    @property
    def name(self) -> str:
        """The name that is asked for, in lower case."""
        return self._name.to_text(omit_final_dot=True).lower()

    def addresses(self, addresses: Sequence[str]) -> bytes:
        """The answer for an alias of a group."""
        response = self._response(Rcode.NOERROR if addresses else Rcode.NXDOMAIN)
        response.flags |= dns.flags.AA
        records = (
            _record(self._name, each)
            for each in map(parse_ip_without_zone, addresses[: self.instances_max])
            if each
        )
        response.answer += [each for each in records if self._type in (each.rdtype, RdataType.ANY)]
        return self._wire(response)

    @property
    def reversed_address(self) -> str:
        """The address whose name is asked for; "": this is another question."""
        with suppress(dns.exception.DNSException, ValueError):
            return dns.reversename.to_address(self._name) if self._type == RdataType.PTR else ""
        return ""

    def pointer(self, name: str) -> bytes:
        """The answer to a reverse lookup; a refusal if `name` is empty or invalid."""
        with suppress(dns.exception.DNSException):
            if name:
                response = self._response(Rcode.NOERROR)
                response.answer.append(_leading(self._name, RdataType.PTR, dns.name.from_text(name)))
                return self._wire(response)
        return self.refusal()

    def onward(self, instances: Sequence[ServiceInstance]) -> bytes:
        """The query for the first host name among the instances, if the answer is a CNAME record; otherwise empty."""
        wants_address = self._type in (RdataType.A, RdataType.AAAA, RdataType.CNAME)
        if wants_address and not any(parse_ip_without_zone(each.address) for each in instances):
            for each in instances:
                with suppress(dns.exception.DNSException):
                    if each.address:
                        return dns.message.make_query(each.address, self._type, payload=_PAYLOAD).to_wire()
        return b""

    def canonical(self, onward: bytes, answer: bytes) -> bytes:
        """A CNAME record, followed by the records in the answer to `onward`: stub resolvers do not ask again."""
        asked, response = dns.message.from_wire(onward), self._response(Rcode.NOERROR)
        response.flags |= dns.flags.AA
        response.answer.append(_leading(self._name, RdataType.CNAME, asked.question[0].name))
        with suppress(dns.exception.DNSException, ValueError):
            if self._type != RdataType.CNAME and asked.is_response(found := dns.message.from_wire(answer)):
                response.answer += [each for each in found.answer if each not in response.answer]
        return self._wire(response)

    def refusal(self) -> bytes:
        """The client should ask another server."""
        return self._wire(self._response(Rcode.REFUSED))

    def failure(self) -> bytes:
        """The answer is not known at the moment."""
        return self._wire(self._response(Rcode.SERVFAIL))

    def selected(self, instances: Sequence[ServiceInstance]) -> list[ServiceInstance]:
        """The instances that have the tag, and whose checks pass or warn."""
        return [
            each
            for each in instances
            if status_of(each) != "critical" and (not self._tag or self._tag in map(str.lower, each.tags))
        ]

    def answer(self, instances: Sequence[ServiceInstance]) -> bytes:
        """The answer for a name of ours. `instances`: those of its service; of many, the first ones are named."""
        if self._query.edns > 0:
            return self._wire(self._response(Rcode.BADVERS))
        found = self.selected(instances)[: self.instances_max]
        addresses = [address for each in found if (address := parse_ip_without_zone(each.address))]
        labels = [each.lower() for each in self._labels]
        if labels[1:] == ["addr"]:
            with suppress(ValueError):
                addresses.append(ipaddress.ip_address(bytes.fromhex(labels[0])))
        is_branch = len(labels) < 2 or labels[0] in ("service", *_PROTOCOLS)
        if self.is_consul:
            is_branch = len(labels) < 3 and all(each in _CONSUL_KINDS for each in labels)
        response = self._response(Rcode.NOERROR if found or addresses or is_branch else Rcode.NXDOMAIN)
        response.flags |= dns.flags.AA
        if self._type in (RdataType.SRV, RdataType.ANY) and not self.node:
            for each in found:
                self._add_srv(response, each)
            response.additional[:] = {each.name: each for each in response.additional}.values()
        records = (
            _APEX[self._zone]
            if self._name == self._zone
            else (_record(self._name, each) for each in dict.fromkeys(addresses))
        )
        response.answer += [each for each in records if self._type in (each.rdtype, RdataType.ANY)]
        if not response.answer:
            response.authority.append(_APEX[self._zone][0])
        return self._wire(response)

    def _add_srv(self, response: dns.message.Message, instance: ServiceInstance) -> None:
        address = parse_ip_without_zone(instance.address)
        # a job may have any text as its address
        with suppress(dns.exception.DNSException, ValueError):
            zone = f"{instance.datacenter}.consul".lstrip(".") if self.is_consul else "encamp"
            target = dns.name.from_text(
                f"{address.packed.hex()}.addr.{zone}" if address else instance.address
            )
            response.answer.append(
                dns.rrset.from_text(self._name, _TTL, "IN", "SRV", f"1 1 {instance.port} {target}")
            )
            if address:
                response.additional.append(_record(target, address))

    def _response(self, code: Rcode) -> dns.message.Message:
        response = dns.message.make_response(
            self._query, recursion_available=True, our_payload=_PAYLOAD, pad=0
        )
        response.set_rcode(code)
        return response

    def _wire(self, response: dns.message.Message) -> bytes:
        return response.to_wire(max_size=self._max_size, prefer_truncation=True, want_shuffle=False)


def _without_datacenter(labels: list[str]) -> tuple[list[str], str]:
    """The labels of a name below `consul.` up to its kind, and its datacenter."""
    datacenter = ""
    if (
        len(labels) > 2
        and labels[-1] == "dc"
        and labels[-3] in _CONSUL_KINDS
        and labels[-2] not in _CONSUL_KINDS
    ):
        labels = labels[:-1]
    if len(labels) > 1 and labels[-1] not in _CONSUL_KINDS and labels[-2] in _CONSUL_KINDS:
        *labels, datacenter = labels
    return ([*labels, "service"] if labels and labels[-1] in _PROTOCOLS else labels), datacenter


def _service_in(labels: list[str]) -> tuple[str, str, str]:
    """Name, namespace and tag."""
    namespace = "default"
    if labels and labels[-1].lower() != "service":
        *labels, namespace = labels
    if len(labels) < 2 or labels[-1].lower() != "service":
        return "", "", ""
    *before, name, _ = labels
    tag = ".".join(before)
    first, has_tag, second = f"{tag}.{name}".partition("._")
    if first.startswith("_") and has_tag:
        name, tag = first[1:], "" if f"_{second.lower()}" in _PROTOCOLS else second
    return name, namespace, tag.lower()


def _record(name: dns.name.Name, address: Address) -> dns.rrset.RRset:
    return dns.rrset.from_text(name, _TTL, "IN", "A" if address.version == 4 else "AAAA", str(address))


def _leading(name: dns.name.Name, kind: RdataType, target: dns.name.Name) -> dns.rrset.RRset:
    return dns.rrset.from_text(name, _TTL, "IN", kind, str(target))
