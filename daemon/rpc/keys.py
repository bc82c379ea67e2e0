"""Key files: the keys that a process was given, as text that people can copy.

Theory: a key is 32 bytes. It is written as `encamp-KIND-` and 43 letters, so that keys of different kinds cannot be
confused. A file has one key on each line. The first key of each kind is in use, and the others are accepted as well:
this allows key rotation. Secrets never appear in an error, a repr or a log; errors name the line instead.

Not here: keys that are derived from the cluster key (cluster_key.py).
"""

import base64
import hmac
import os
import stat
from enum import StrEnum
from pathlib import Path

import msgspec

from daemon.folders.text import NotText, read_text
from daemon.model.errors import InvalidInput

KEY_BYTES = 32
#: no valid key file is larger.
FILE_BYTES_MAX = 64 * 1024


class Kind(StrEnum):
    """What a key is for."""

    #: all other keys of the cluster are derived from it; only servers have it.
    CLUSTER = "cluster"
    #: public: agents and commands recognise a server by it.
    SERVER = "server"
    #: lets a node enrol.
    JOIN = "join"
    #: lets commands call the servers.
    OPERATOR = "operator"
    #: an agent's own key, which the agent generates.
    AGENT = "agent"


class Keys(msgspec.Struct, frozen=True, kw_only=True):
    """The keys of one file, by kind, in the order of the file."""

    cluster: tuple[bytes, ...] = ()
    server: tuple[bytes, ...] = ()
    join: tuple[bytes, ...] = ()
    operator: tuple[bytes, ...] = ()
    agent: tuple[bytes, ...] = ()

    def __repr__(self) -> str:
        """The number of keys of each kind, never the keys."""
        counts = (f"{kind.value}={len(getattr(self, kind.value))}" for kind in Kind)
        return f"Keys({', '.join(counts)})"


def key_text(kind: Kind, key: bytes) -> str:
    """The key as text, in the form used in key files."""
    return f"encamp-{kind.value}-{base64.urlsafe_b64encode(key).decode().rstrip('=')}"


def parse_keys(text: str, where: str) -> Keys:
    """Read keys separated by white space; `#` begins a comment.

    Raises: InvalidInput naming `where` and the line, never the text of the line.
    """
    found: dict[str, list[bytes]] = {kind.value: [] for kind in Kind}
    for number, line in enumerate(text.splitlines(), 1):
        for word in line.partition("#")[0].split():
            kind, key = _parse(word, f"{where}, line {number}")
            if key not in found[kind]:
                found[kind].append(key)
    if not any(found.values()):
        raise InvalidInput(f"{where} holds no key; `encamp operator keygen` creates them")
    return Keys(**{kind: tuple(keys) for kind, keys in found.items()})


def _parse(word: str, where: str) -> tuple[str, bytes]:
    prefix, _, rest = word.partition("-")
    kind, _, letters = rest.partition("-")
    if prefix != "encamp" or kind not in list(Kind):
        kinds = ", ".join(f"encamp-{each.value}-..." for each in Kind)
        raise InvalidInput(f"{where}: this is not an encamp key; keys look like {kinds}")
    try:
        key = base64.b64decode(letters, altchars=b"-_", padded=False, ignorechars=b"")
    except ValueError:
        key = b""
    if len(key) != KEY_BYTES:
        raise InvalidInput(f"{where}: the {kind} key is damaged; was a part of it lost while it was copied?")
    return kind, key


def read_keys(path: Path) -> Keys:
    """Read a key file. Secret keys must be readable only by the owner of the file, and perhaps by a group.

    Raises: InvalidInput when other users can read a secret in it, or when it is not a key file; OSError.
    """
    if path.name.startswith("encamp-"):
        raise InvalidInput(
            "a key was given where the path of its file belongs; keep keys in files of mode 0600"
        )
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    with os.fdopen(fd, "rb") as file:
        mode = stat.S_IMODE(os.fstat(fd).st_mode)
        data = file.read(FILE_BYTES_MAX + 1)
    if len(data) > FILE_BYTES_MAX:
        raise InvalidInput(f"{path} is too large for a key file; was another file meant?")
    try:
        keys = parse_keys(read_text(data), str(path))
    except NotText as error:
        raise InvalidInput(f"{path} is not a key file: {error}") from None
    if mode & 0o027 and (keys.cluster or keys.join or keys.operator or keys.agent):
        raise InvalidInput(
            f"{path} holds secret keys and others may read or change it (mode {mode:04o}): run `chmod 600 {path}`; "
            "if somebody else could read it, make new keys"
        )
    return keys


def join_proof(join_key: bytes, key: str, node_id: str) -> bytes:
    """Proves that the sender has the join key, without revealing the join key.

    The proof is valid only for this key and this node, so an eavesdropper cannot enrol another key with it.
    """
    return hmac.digest(join_key, f"encamp 1 join {key} {node_id}".encode(), "sha256")


def write_private(path: Path, text: str) -> None:
    """Create a file of mode 0600 and sync it to disk. An existing file is never replaced.

    Raises: FileExistsError; OSError.
    """
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
    with os.fdopen(fd, "w") as out:
        out.write(text)
        out.flush()
        os.fsync(fd)
