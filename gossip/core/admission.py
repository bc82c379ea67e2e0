"""Admission: which members may be introduced: valid data, the required tags, and the check of the program. Pure.

Theory: the check of the program gets a member that is new here, or that returns. It answers with a reason to refuse the
member, or with None. Every member decides for itself, so all should have the same check. It must be a pure function: it
is called again whenever the same member is reported. A check that fails admits nobody.
"""

import ipaddress
from collections.abc import Callable, Mapping

from gossip import limits
from gossip.core.tags import decode_tags
from gossip.model import Member, Versions, valid_name
from gossip.wire.messages import Alive

Check = Callable[[Member], str | None]
"""Gets a member that wants to take part. Returns the reason to refuse it; None or an empty text admits it."""


class Admission:
    """Judges introductions."""

    def __init__(self, required_tags: Mapping[str, str], check: Check | None) -> None:
        self.required_tags = required_tags
        self._check = check

    def refused(self, message: Alive) -> str:
        """Why the program refuses this member; empty when it does not."""
        if self._check is None:
            return ""
        try:
            return self._check(as_member(message)) or ""
        except Exception as error:  # the code of a program may raise anything
            return f"the admission check failed: {error!r}"

    def unfit(self, message: Alive) -> str:
        """Why an introduction is not valid, in one word; empty when it is."""
        if not valid_name(message.node):
            return "name"
        if not message.version_min <= message.version <= message.version_max:
            return "versions"
        own = Versions()
        if message.version > own.max or message.version_max < own.min:
            return "protocol"
        try:
            ipaddress.ip_address(message.host)
        except ValueError:
            return "address"
        if self.required_tags:
            tags = decode_tags(message.meta)
            if any(tags.get(key) != value for key, value in self.required_tags.items()):
                return "tags"
        return "" if message.incarnation < limits.INCARNATION_MAX else "incarnation"


def as_member(message: Alive) -> Member:
    """The member that a message introduces."""
    return Member(
        name=message.node,
        member_id=message.member_id,
        host=message.host,
        port=message.port,
        tags=decode_tags(message.meta),
        incarnation=message.incarnation,
        versions=Versions(min=message.version_min, max=message.version_max, current=message.version),
    )
