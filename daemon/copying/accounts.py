"""Resolves a container's `USER[:GROUP]` by its own /etc/passwd and /etc/group, as its runtime does. Pure.

The C library is not asked, because it would load code from the container.
"""

from collections.abc import Iterable
from typing import NamedTuple

from daemon.copying.records import CopyError

#: how much of each file is read.
FILE_BYTES_MAX = 2**20
_ID_MAX = 2**32 - 2


class Identity(NamedTuple):
    uid: int
    gid: int
    groups: list[int]


def resolve(user: str, extra_groups: Iterable[str], passwd: str, group_file: str) -> Identity:
    """`user` "" is root. Raises: CopyError."""
    user, _, group = user.partition(":")
    user = user or "0"
    accounts = [row for row in _rows(passwd) if _number(row[3]) is not None]
    account = next((row for row in accounts if user in (row[0], row[2])), None)
    uid = _number(user if account is None else account[2])
    if uid is None:
        raise CopyError(f"the task's /etc/passwd does not have its user {user!r}")
    groups = _rows(group_file)
    others = [_gid(name, groups) for name in extra_groups]
    if group:
        return Identity(uid, _gid(group, groups), others)
    if account is None:
        return Identity(uid, 0, others)
    others += [int(row[2]) for row in groups if account[0] in row[3].split(",")]
    return Identity(uid, int(account[3]), others)


def _gid(group: str, rows: list[list[str]]) -> int:
    gid = _number(group)
    if gid is None:
        gid = next((int(row[2]) for row in rows if row[0] == group), None)
    if gid is None:
        raise CopyError(f"the task's /etc/group does not have its group {group!r}")
    return gid


def _rows(text: str) -> list[list[str]]:
    rows = (line.split(":") for line in text.split("\n"))
    # a name of digits could redefine a user that the job has given as a number
    return [row for row in rows if len(row) >= 4 and _number(row[2]) is not None and not row[0].isdecimal()]


def _number(text: str) -> int | None:
    is_id = text.isascii() and text.isdecimal() and len(text) <= 10 and int(text) <= _ID_MAX
    return int(text) if is_id else None
