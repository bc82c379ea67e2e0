"""Named contexts: how to reach a cluster, in a file that the command line and the terminal UI share.

Theory: the file holds tokens, so only its owner may read it. A change replaces the whole file under a lock.
"""

import fcntl
import itertools
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
lazy from pathlib import Path

import msgspec

from daemon.folders.text import NotText, read_text
from daemon.model.errors import InvalidInput, NotFound
from daemon.rpc.address import split_addresses
lazy from plugins.private import replace_private_file

#: the name that selects no context, although one is current.
NONE = "none"
BYTES_MAX = 1 << 20
#: the prefix of an invitation's text.
INVITATION = "encamp-invite-"


class Context(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True):
    """Values for the global options of the same names."""

    address: str = ""
    key_file: str = ""
    token: str = ""
    region: str = ""
    namespace: str = ""
    tls: dict[str, str] = {}
    #: what commands have learned: the address that has worked last, then those of the other servers.
    servers: list[str] = []

    @property
    def addresses(self) -> list[str]:
        """In the order in which they are tried."""
        return list(dict.fromkeys([*self.servers, *split_addresses(self.address)]))


class Invitation(msgspec.Struct, frozen=True, array_like=True):
    """A context for another machine. `ca`: in PEM; "": the CAs of that machine."""

    urls: tuple[str, ...]
    token: str
    ca: str = ""
    server_name: str = ""
    namespace: str = ""
    #: of the token; 0: never, or not known.
    expires_ns: int = 0


class Contexts(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True):
    """The content of the file."""

    current: str = ""
    contexts: dict[str, Context] = {}

    def get(self, name: str) -> Context:
        """One context. Raises: NotFound."""
        if name not in self.contexts:
            known = ", ".join(sorted(self.contexts)) or "none"
            raise NotFound(f"there is no context {name!r} (known: {known}); `encamp context set` creates one")
        return self.contexts[name]


def check_name(name: str) -> None:
    """Raises: InvalidInput if a context cannot have this name."""
    if name == NONE or not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}", name):
        raise InvalidInput(
            f"{name!r} cannot be the name of a context: use up to 64 letters, digits, dots, dashes and underscores, "
            f"and not {NONE!r}"
        )


def read(path: str) -> Contexts:
    """All contexts; none if there is no file. Raises: InvalidInput."""
    try:
        with open(path, "rb") as file:
            mode, data = os.fstat(file.fileno()).st_mode, file.read(BYTES_MAX)
        found = msgspec.json.decode(read_text(data).strip() or "{}", type=Contexts)
    except FileNotFoundError:
        return Contexts()
    except (OSError, msgspec.DecodeError, NotText) as error:
        raise InvalidInput(
            f"cannot read the contexts in {path}: {error}; repair or remove the file"
        ) from None
    if mode & 0o077 and any(each.token for each in found.contexts.values()):
        raise InvalidInput(
            f"{path} contains tokens, and other users have access to it; run `chmod 600 {path}`"
        )
    return found


@contextmanager
def editing(path: str) -> Iterator[Contexts]:
    """The contexts, which are saved when the block ends without an error."""
    path = os.path.realpath(path)
    directory = os.path.dirname(path)
    os.makedirs(directory, mode=0o700, exist_ok=True)
    lock = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        found = read(path)
        yield found
        data = msgspec.json.format(msgspec.json.encode(found)) + b"\n"
        replace_private_file(Path(path), data, sync=True)
    finally:
        os.close(lock)


def check_urls(urls: tuple[str, ...]) -> None:
    """Raises: InvalidInput."""
    if not urls or not all(
        re.fullmatch(r"https://[\w.:\[\]-]+(/[\w./-]*)?", each, re.ASCII) for each in urls
    ):
        raise InvalidInput("the addresses of an invitation must have the form https://HOST:PORT")


def add(path: str, name: str, invitation: Invitation, *, replace: bool = False) -> str:
    """Save a context. Returns its name, which gets a number if a context with another token has it."""
    check_urls(invitation.urls)
    context = Context(",".join(invitation.urls), token=invitation.token, namespace=invitation.namespace)
    with editing(path) as found:
        names = itertools.chain([name], (f"{name}-{number}" for number in itertools.count(2)))
        chosen = next(
            each
            for each in names
            if replace or each not in found.contexts or found.contexts[each].token == context.token != ""
        )
        if invitation.server_name:
            context.tls["tls-server-name"] = invitation.server_name
        if invitation.ca:
            context.tls["ca-cert"] = os.path.abspath(os.path.join(os.path.dirname(path), f"{chosen}.ca.pem"))
            with open(context.tls["ca-cert"], "w") as file:
                file.write(invitation.ca)
                file.flush()
                os.fsync(file)
        found.contexts[chosen] = context
    return chosen
