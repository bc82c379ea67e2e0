"""When a node asks for certificates, and what its table keeps."""

import pytest

from daemon.node.connect.routing import needs_of, renewals, with_members
from daemon.proxy.table import Certificate, Endpoint, Inbound, Member, Outbound, Table

WEB = Member(listeners=(Outbound(host="", port=1, source="a/web", destination="b/db", proxies="b/db-proxy"),))
GATEWAY = Member(listeners=(Inbound(host="", port=2, services=("c/old",)),))


def signed(root_id="one", index=5, renew_at_ns=100, issued_ns=1):
    return Certificate(
        chain="", key="", root_id=root_id, index=index, renew_at_ns=renew_at_ns, issued_ns=issued_ns
    )


@pytest.mark.parametrize(
    ("have", "is_due"),
    [
        (None, True),
        (signed(), False),
        (signed(renew_at_ns=50), True),
        # by a clock that was ahead, or by an agent that has not noted the time
        (signed(issued_ns=10**12, renew_at_ns=10**13), True),
        (signed(issued_ns=0), True),
        (signed("older", index=3), True),
        # the node has not heard of this root yet; asking again would only get the same
        (signed("newer", index=9), False),
    ],
)
def test_a_certificate_is_renewed_when_it_is_old_or_its_root_is(have, is_due):
    table = Table(
        members={"x": WEB, "y": WEB}, certificates={"a/web": have} if have else {}, root_id="one", index=7
    )
    assert renewals(table, 50) == (({"a/web": ["x", "y"]}, None) if is_due else ({}, 100))


def test_a_table_keeps_only_what_its_allocations_need():
    there = (Endpoint(host="h", port=3),)
    table = Table(
        roots="root",
        certificates={"a/web": signed(), "c/old": signed()},
        instances={"b/db-proxy": there, "c/old": there},
        intentions={"c": ()},
        index=7,
    )
    assert needs_of({"x": WEB, "y": GATEWAY}).are_met(table)
    kept = with_members(table, {"x": WEB})
    assert (set(kept.certificates), set(kept.instances), kept.intentions) == ({"a/web"}, {"b/db-proxy"}, {})
    assert not needs_of({"y": GATEWAY}).are_met(kept)
    assert with_members(table, {}) == Table()
