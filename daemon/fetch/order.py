"""What the agent tells the process that downloads, and what that process answers. Pure."""

from typing import Literal

import msgspec

#: what the process leaves in its folder: the result, a file or a folder; and with step `load`, what was downloaded.
OUT, LOAD = "out", "load"


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """A download that exceeds one of these fails."""

    download_bytes: int
    unpacked_bytes: int
    files: int
    #: without a byte from the server.
    silence_s: float = 60.0


class Order(msgspec.Struct, frozen=True, kw_only=True):
    """One download."""

    url: str
    #: of the file, or of the repository.
    name: str
    limits: Limits
    #: file descriptors: of the folder for all files, and of what an earlier download left; -1: download it.
    folder: int = -1
    blob: int = -1
    #: load: keep what was downloaded as `LOAD`, and do not unpack it.
    step: Literal["all", "load", "unpack"] = "all"
    is_git: bool = False
    #: the result is one file, not a folder.
    wants_file: bool = False
    #: files get the times that the archive states.
    keeps_times: bool = True
    #: these five are as in daemon.jobspec.artifact_source.
    inner: str = ""
    archive: str = ""
    checksum: str = ""
    checksum_url: str = ""
    ref: str = ""
    depth: int = 0
    ssh_key: str = ""
    headers: dict[str, str] = {}
    #: the usual header of this name, when the job gives none.
    user_agent: str = "encamp"
    insecure: bool = False
    #: networks that may not be reached, besides those that never may.
    refused: tuple[str, ...] = ()
    allow_loopback: bool = False
    #: where the agent answers the names of services; None: the machine's resolver is asked for all names.
    name_server: tuple[str, int] | None = None
    #: become this user; -1: stay as the agent is.
    uid: int = -1
    gid: int = -1


class Reply(msgspec.Struct, frozen=True, kw_only=True):
    """One line of the answer: progress, and at the end the result."""

    done_bytes: int = 0
    #: 0: unknown.
    total_bytes: int = 0
    is_end: bool = False
    #: why it failed; "": it has not.
    error: str = ""
    #: the file is another one than the checksum says.
    is_wrong: bool = False


class FetchError(Exception):
    """The download failed. The message is for people."""


class WrongFile(FetchError):
    """The checksum is of another file."""


def is_file_name(name: str) -> bool:
    """Whether a text names an entry of a folder, and nothing outside of it."""
    return name not in ("", ".", "..") and "/" not in name and "\0" not in name


def printable(text: str) -> str:
    """A message that can be encoded, although it may quote file names that are not UTF-8."""
    return text.encode(errors="backslashreplace").decode()


def shown(url: str) -> str:
    """A URL without what may be a secret in it: password and query."""
    before, mark, _ = url.partition("?")
    scheme, slashes, rest = before.partition("://")
    host, slash, path = rest.partition("/")
    return f"{scheme}{slashes}{host.rpartition('@')[2]}{slash}{path}{'?...' if mark else ''}"
