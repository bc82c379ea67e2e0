"""Controls access to an allocation's directory: only the agent and the users of its tasks may enter.

Theory: the files inside are open to all users of the tasks, because images and scripts choose their users themselves.
So the directory above them is closed to all other users of the machine. Drivers that mount it are root and need no
permission. A task in the host's file system that runs as its own user gets an entry in an access control list. A task
that runs as root and then switches to another user must allow that user itself, with `chmod o+x "$NOMAD_ALLOC_DIR/.."`.
The agent does not revoke this while the task runs.

Source: acl(5); linux/posix_acl_xattr.h.
"""

import errno
import logging
import os
import struct
from collections.abc import Iterable

from plugins import alloc_user
from plugins.folder import Folder

log = logging.getLogger("encamp.node")

_ACL = "system.posix_acl_access"
_VERSION = 2
_OWNER, _USER, _GROUP, _MASK, _OTHER = 0x01, 0x02, 0x04, 0x10, 0x20
_NO_ID = 0xFFFF_FFFF
_SEARCH = 1


def is_open(folder: Folder) -> bool:
    """Whether every user may enter."""
    return bool(os.fstat(folder.fd).st_mode & 0o001)


def admit(folder: Folder, uids: Iterable[int]) -> None:
    """Allow these users to enter, in addition to the owner, and no other users. Raises OSError."""
    if is_open(folder):
        alloc_user.share(folder)
    users = sorted(set(uids) - {os.geteuid()})
    if not users:
        os.fchmod(folder.fd, 0o700)
        return
    entries = [(_OWNER, 7, _NO_ID), *((_USER, _SEARCH, uid) for uid in users)]
    entries += [(_GROUP, 0, _NO_ID), (_MASK, _SEARCH, _NO_ID), (_OTHER, 0, _NO_ID)]
    data = struct.pack("<I", _VERSION) + b"".join(struct.pack("<HHI", *entry) for entry in entries)
    try:
        os.setxattr(folder.fd, _ACL, data)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        log.warning(
            "the file system of the allocation directories does not support ACLs, so every user of "
            "this machine can enter the directories of allocations whose raw_exec tasks set `user`"
        )
        os.fchmod(folder.fd, 0o711)
