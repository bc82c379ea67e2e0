"""Leads the address of an allocation that is gone to its replacement. Pure.

Theory: clients such as nginx resolve a name only once, and a replacement on another node has another address. So a
node remembers whose each address was, and translates it for its own allocations. An address without a successor
refuses connections, so that a client tries its next one at once. Connections to an allocation that has ended with its
machine are reset.
"""

from collections.abc import Collection, Mapping
from itertools import islice
from typing import NamedTuple

from daemon.model.networking.private_network import Attachment

_OWNERS_MAX = 4096


class Redirects(NamedTuple):
    #: address -> that of its successor, or "" if it has none.
    successors: Mapping[str, str]
    #: those of them at which no connection will continue.
    ended: frozenset[str]


def _owner(attachment: Attachment) -> str:
    """All addresses of a database lead to its primary."""
    name = f"{attachment.job_id}/{attachment.database}" if attachment.database else attachment.name
    return f"{attachment.namespace}/{name}"


def with_owners(owners: Mapping[str, str], attachments: Collection[Attachment]) -> dict[str, str]:
    """The last owner of each address that an alias has led to. Those that were seen last come last."""
    present = {attachment.address for attachment in attachments}
    former = {address: owner for address, owner in owners.items() if address not in present}
    named = {
        attachment.address: _owner(attachment)
        for attachment in attachments
        if any(attachment.segments.values())
    }
    excess = max(0, len(former) - _OWNERS_MAX)
    return dict(islice(former.items(), excess, None)) | named


def redirects(
    owners: Mapping[str, str],
    attachments: Collection[Attachment],
    unreachable: Collection[str],
    lost: Collection[str],
) -> Redirects:
    """`unreachable`: the nodes without a tunnel. `lost`: those whose work is being replaced."""
    reachable = [attachment for attachment in attachments if attachment.node_id not in unreachable]
    holders = {attachment.address: attachment for attachment in reachable}
    listed = {attachment.alloc_id: attachment for attachment in reachable if attachment.is_listed}

    def preference(attachment: Attachment) -> tuple[bool, bool]:
        return attachment.node_id not in lost, attachment.overlaps not in listed

    successors = {
        _owner(attachment): attachment.address for attachment in sorted(listed.values(), key=preference)
    }
    redirected = {}
    for address, owner in owners.items():
        holder = holders.get(address)
        if holder is None or (not holder.is_listed and (owner in successors or holder.database)):
            redirected[address] = successors.get(owner, "")
    # an allocation that is only cut off, and not replaced, may return with its connections
    in_use = {attachment.address for attachment in attachments}
    ended = (
        address
        for address, successor in redirected.items()
        if address not in holders and (successor or address not in in_use)
    )
    return Redirects(redirected, frozenset(ended))
