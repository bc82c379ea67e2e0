"""Gets a repository with the git program.

Theory: git runs without the machine's settings and without questions. It connects through `relay`, also for submodules.
ssh, which cannot, only reaches the address of the job's URL, and that is checked before. Passwords are given in the
environment, never as arguments, which everybody on the machine could read. While it runs, the size of its folder is
watched, because a small repository may unfold to any size.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import time
from base64 import b64decode
from binascii import Error as NoBase64
from contextlib import suppress
from urllib.parse import urlsplit, urlunsplit

from daemon.fetch.addresses import Gate
from daemon.fetch.order import FetchError, Order, shown, size
from daemon.fetch.relay import Relay
from plugins import syscalls

#: seconds between two looks at the size.
_LOOK_S = 1.0
_LINES = 3
_HEX = frozenset("0123456789abcdef")


class Git:
    """Runs git for one order, in the current folder."""

    def __init__(self, order: Order, gate: Gate) -> None:
        self._order = order
        self._gate = gate
        self._home = os.path.abspath("home")
        self._repo = "."
        self._env: dict[str, str] = {}
        self._relay: Relay

    def clone(self, into: str) -> None:
        """Create the folder `into` with the files of the wanted commit and its history.

        Raises: FetchError, OSError.
        """
        order = self._order
        os.mkdir(self._home, 0o700)
        os.mkdir(into)
        self._repo = into
        with Relay(self._gate) as relay:
            self._relay = relay
            self._env = self._environment(relay.port)
            try:
                self._run("init", "--quiet", "--template=")
                self._fetch()
                deep = ("--depth", str(order.depth)) if order.depth else ()
                if os.path.lexists(f"{into}/.gitmodules"):
                    self._run("submodule", "--quiet", "update", "--init", "--recursive", *deep)
            except FetchError as error:
                if not relay.trouble:
                    raise
                # git only knows that our proxy did not connect it
                raise FetchError(f"git does not get {shown(order.url)}: {relay.trouble}") from error
            del self._env["GIT_CONFIG_COUNT"]
            self._run("remote", "add", "origin", _without_password(order.url))

    def _fetch(self) -> None:
        """Fetch and check out what the job names. Servers may refuse a commit by its id, and none knows a short one:
        then everything is fetched."""
        order, ref = self._order, self._order.ref or "HEAD"
        deep = ("--depth", str(order.depth)) if order.depth else ()
        may_be_commit = 7 <= len(ref) <= 40 and set(ref) <= _HEX
        try:
            self._run("fetch", "--quiet", *deep, "origin", ref)
            self._run("checkout", "--quiet", "FETCH_HEAD")
        except FetchError:
            if not may_be_commit:
                raise
            everything = ("+refs/heads/*:refs/remotes/origin/*", "+refs/tags/*:refs/tags/*")
            self._run("fetch", "--quiet", "origin", *everything)
            self._run("checkout", "--quiet", "--detach", ref)

    def _environment(self, port: int) -> dict[str, str]:
        order = self._order
        silence_s = f"{order.limits.silence_s:g}"
        settings = {
            "remote.origin.url": order.url,
            "http.proxy": f"socks5h://127.0.0.1:{port}",
            "http.lowSpeedLimit": "1",
            "http.lowSpeedTime": silence_s,
            "http.sslVerify": "false" if order.insecure else "true",
            "gc.auto": "0",
            "maintenance.auto": "false",
            "core.hooksPath": "/dev/null",
            "advice.detachedHead": "false",
            "init.defaultBranch": "main",
        }
        env = {
            "PATH": os.environ.get("PATH", os.defpath),
            "HOME": self._home,
            "LC_ALL": "C.UTF-8",
            "GIT_CONFIG_NOSYSTEM": "1",
            "GIT_TERMINAL_PROMPT": "0",
            # a submodule must not reach by ssh what the gate refuses
            "GIT_ALLOW_PROTOCOL": "http:https",
            "GIT_CONFIG_COUNT": str(len(settings)),
        }
        for at, (key, value) in enumerate(settings.items()):
            env |= {f"GIT_CONFIG_KEY_{at}": key, f"GIT_CONFIG_VALUE_{at}": value}
        if order.url.startswith("ssh://"):
            env |= {"GIT_ALLOW_PROTOCOL": "http:https:ssh", "GIT_SSH_COMMAND": self._ssh()}
        return env

    def _ssh(self) -> str:
        """The command that connects to the checked address, and knows hosts by the machine's own list."""
        parts = urlsplit(self._order.url)
        host = parts.hostname or ""
        address = self._gate.look_up(host, parts.port or 22)[0]
        options = {
            "HostName": address,
            "HostKeyAlias": host,
            "CheckHostIP": "no",
            "BatchMode": "yes",
            "ConnectTimeout": "15",
            "UserKnownHostsFile": "/dev/null",
            "StrictHostKeyChecking": "no" if self._order.insecure else "yes",
        }
        # git runs this in a shell, and the host is the job's text
        quoted = (f"-o {shlex.quote(f'{key}={value}')}" for key, value in options.items())
        words = ["ssh", "-F", "/dev/null", *quoted]
        if self._order.ssh_key:
            path = f"{self._home}/key"
            with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
                file.write(_key(self._order.ssh_key))
            words += ["-o IdentitiesOnly=yes", "-i", shlex.quote(path)]
        return " ".join(words)

    def _run(self, *words: str) -> None:
        """Raises: FetchError with the last lines that git wrote."""
        with open(f"{self._home}/errors", "w+b") as errors:
            try:
                process = subprocess.Popen(
                    ("git", "-C", self._repo, *words),
                    env=self._env,
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    stderr=errors,
                    preexec_fn=syscalls.die_with_parent,
                )
            except FileNotFoundError:
                raise FetchError("this node has no git program: install git on it") from None
            try:
                self._attend(process)
            finally:
                process.kill()
                code = process.wait()
            self._check_size()
            errors.seek(0)
            said = errors.read(1 << 20).decode(errors="replace")
        if code != 0:
            lines = [line.strip() for line in said.splitlines() if line.strip()][-_LINES:]
            told = _hide(" ".join(lines), self._order.url) or f"exit code {code}"
            what = f" at {self._order.ref}" if self._order.ref else ""
            raise FetchError(f"git does not get {shown(self._order.url)}{what}: {told}")

    def _attend(self, process: subprocess.Popen[bytes]) -> None:
        """Serve git's connections and watch its folder until it ends."""
        end = syscalls.pidfd_open(process.pid)
        try:
            look_s = time.monotonic() + _LOOK_S
            while process.poll() is None:
                self._relay.turn(end, max(0.0, look_s - time.monotonic()))
                if time.monotonic() >= look_s:
                    self._check_size()
                    look_s = time.monotonic() + _LOOK_S
        finally:
            os.close(end)

    def _check_size(self) -> None:
        limits, total, count = self._order.limits, 0, 1
        for folder, folders, names in os.walk(self._repo):
            for name in names:
                with suppress(FileNotFoundError):
                    total += os.lstat(f"{folder}/{name}").st_size
            # folders too, as when it is unpacked from the cache
            count += len(folders) + len(names)
            if total > limits.unpacked_bytes or count > limits.files:
                few = f"{size(limits.unpacked_bytes)} and {limits.files} files"
                settings = (
                    "artifact.decompression_size_limit and artifact.git_file_count_limit of the agent allow"
                )
                raise FetchError(f"the repository {shown(self._order.url)} has more than {settings}: {few}")


def _key(text: str) -> bytes:
    """A private key, as it is or in base64."""
    if "-----BEGIN" in text:
        return text.strip().encode() + b"\n"
    try:
        return b64decode("".join(text.split()), validate=True)
    except NoBase64:
        raise FetchError("sshkey is neither a private key nor one in base64") from None


def _without_password(url: str) -> str:
    parts = urlsplit(url)
    if parts.scheme == "ssh":
        return url
    return urlunsplit(parts._replace(netloc=parts.netloc.rpartition("@")[2]))


def _hide(text: str, url: str) -> str:
    """What git said, without the password in the URL."""
    secret = urlsplit(url).netloc.rpartition("@")[0]
    return text.replace(f"{secret}@", "") if secret else text
