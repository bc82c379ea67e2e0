"""Gives git its credentials and its ssh command without writing a secret to disk or into a command line.

Theory: git stores the URLs of a repository and of its submodules, so it never sees a URL with a password. A credential
helper that is valid for one host reads the password from the environment. A private key is an anonymous file in memory.
ssh cannot use the relay, so it is pinned to one address that the gate has checked.
Source: gitcredentials(7); ssh_config(5); sshd(8), "SSH_KNOWN_HOSTS FILE FORMAT".
"""

import os
import shlex
import subprocess
from base64 import b64decode
from contextlib import suppress
from urllib.parse import unquote, urlsplit, urlunsplit

from daemon.fetch.addresses import Gate
from daemon.fetch.order import FetchError
from plugins import syscalls

KNOWN_HOSTS = "/etc/ssh/ssh_known_hosts"
_SSH_PORT = 22
_HELPER = """!f() { [ "$1" != get ] || printf 'username=%s\\npassword=%s\\n' "$FETCH_USER" "$FETCH_PASSWORD"; }; f"""


def without_credentials(url: str) -> str:
    """The URL that git may store. With ssh the user stays, because it is no secret."""
    parts = urlsplit(url)
    user = f"{parts.username}@" if parts.scheme == "ssh" and parts.username else ""
    return urlunsplit(parts._replace(netloc=user + parts.netloc.rpartition("@")[2]))


def password_helper(url: str) -> tuple[dict[str, str], dict[str, str]]:
    """The settings and environment variables with which git logs in as the URL says. Raises: FetchError."""
    parts = urlsplit(url)
    if parts.scheme == "ssh" or "@" not in parts.netloc:
        return {}, {}
    user, password = (
        unquote(each or "", errors="surrogateescape") for each in (parts.username, parts.password)
    )
    if set(user + password) & set("\r\n\0"):
        raise FetchError("the user or the password in the URL contains a line break or a NUL character")
    host = parts.netloc.rpartition("@")[2]
    env = {"FETCH_USER": user, "FETCH_PASSWORD": password}
    return {f"credential.{parts.scheme}://{host}.helper": _HELPER}, env


def key_file(text: str) -> int:
    """A file descriptor of a private key, given as it is or in base64. The caller closes it. Raises: FetchError."""
    if "-----BEGIN" in text:
        key = text.strip().encode() + b"\n"
    else:
        try:
            key = b64decode("".join(text.split()), validate=True)
        except ValueError:
            raise FetchError("sshkey is not a private key, either as plain text or in base64") from None
    fd = syscalls.memfd_create("sshkey")
    os.fchmod(fd, 0o600)
    os.write(fd, key)
    return fd


def ssh_command(gate: Gate, host: str, port: int | None, *, key_fd: int | None, insecure: bool) -> str:
    """The shell command that connects to a checked address of this host. Raises: FetchError."""
    options = {
        "HostName": gate.look_up(host, port or _SSH_PORT)[0],
        "HostKeyAlias": _known_as(host, port or _SSH_PORT),
        "CheckHostIP": "no",
        "BatchMode": "yes",
        "ConnectTimeout": "15",
        "UserKnownHostsFile": "/dev/null",
        "StrictHostKeyChecking": "no" if insecure else "yes",
    }
    # the host is the job's or the repository's text
    words = ["ssh -F /dev/null", *(f"-o {shlex.quote(f'{key}={value}')}" for key, value in options.items())]
    if key_fd is not None:
        # ssh closes the descriptors that it inherits, so it opens that of the shell, which `exit` keeps alive
        words.append(f"-o IdentitiesOnly=yes -i /proc/$$/fd/{key_fd}")
    return f'f() {{ {" ".join(words)} "$@"; exit; }}; f'


def _known_as(host: str, port: int) -> str:
    """The host's name in the list of known hosts. Like ssh, fall back to an entry without the port."""
    if port == _SSH_PORT:
        return host
    with_port = f"[{host}]:{port}"
    return host if _is_known(host) and not _is_known(with_port) else with_port


def _is_known(name: str) -> bool:
    with suppress(OSError, subprocess.TimeoutExpired):
        search = ("ssh-keygen", "-F", name, "-f", KNOWN_HOSTS)
        return subprocess.run(search, capture_output=True, timeout=10, check=False).returncode == 0
    return False
