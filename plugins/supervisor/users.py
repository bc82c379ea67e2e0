"""Finds the users that job files name, and checks them against the ids that an operator forbids."""

import grp
import os
import pwd
from typing import NamedTuple

from plugins.common import DriverError


class Account(NamedTuple):
    """A resolved user. `name` is empty for a bare number without an entry on the machine."""

    uid: int
    gid: int
    groups: list[int]
    name: str
    home: str


def find_account(user: str) -> Account:
    """Resolve `NAME`, `UID`, `NAME:GROUP` or `UID:GID`.

    Raises: DriverError when the user or group does not exist on this machine.
    """
    name, _, group = user.partition(":")
    try:
        entry = pwd.getpwuid(int(name)) if name.isdecimal() else pwd.getpwnam(name)
        uid, gid = entry.pw_uid, entry.pw_gid
        home = entry.pw_dir
        name = entry.pw_name
    except KeyError, OverflowError:
        if not name.isdecimal() or int(name) >= 2**32 - 1:
            raise DriverError(f"user {name!r} does not exist on this node") from None
        uid = gid = int(name)
        home = "/"
        name = ""
    if group:
        try:
            gid = int(group) if group.isdecimal() else grp.getgrnam(group).gr_gid
        except KeyError:
            raise DriverError(f"group {group!r} of user {user!r} does not exist on this node") from None
        groups = [gid]
    else:
        groups = os.getgrouplist(name, gid) if name else [gid]
    return Account(uid, gid, groups, name, home)


def parse_ranges(text: str) -> list[range]:
    """Parse `0,10-20` into ranges of ids. Raises: ValueError with a message for the operator."""
    ranges: list[range] = []
    for piece in text.split(","):
        part = piece.strip()
        if not part:
            continue
        low, dash, high = part.partition("-")
        if not low.isdecimal() or (dash and not high.isdecimal()):
            raise ValueError(f"{part!r} is neither an id nor a range such as 10-20")
        first, last = int(low), int(high or low)
        if last < first:
            raise ValueError(f"range {part!r} ends before it begins")
        ranges.append(range(first, last + 1))
    return ranges


def range_problems(settings: object, *keys: str) -> list[tuple[str, str]]:
    """What is wrong with these settings, each of which has ranges of ids."""
    found = []
    for key in keys:
        try:
            parse_ranges(getattr(settings, key))
        except ValueError as error:
            found.append((key, str(error)))
    return found


def check_allowed(driver: str, account: Account, denied_uids: str, denied_gids: str) -> None:
    """Raise DriverError when the operator forbids this user or one of its groups."""
    label = account.name or str(account.uid)
    if any(account.uid in ids for ids in parse_ranges(denied_uids)):
        raise DriverError(
            f"driver {driver!r} may not run as user {label!r}: uid {account.uid} is in denied_host_uids"
        )
    for gid in {account.gid, *account.groups}:
        if any(gid in ids for ids in parse_ranges(denied_gids)):
            raise DriverError(
                f"driver {driver!r} may not run as user {label!r}: gid {gid} is in denied_host_gids"
            )
