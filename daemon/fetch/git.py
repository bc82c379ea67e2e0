"""Gets a repository with the git program.

Theory: git runs without the machine's settings and without prompts. Over http it connects through `relay`. ssh cannot,
so each git command may reach one checked address by ssh; therefore submodules are updated one by one. `credentials`
keeps secrets off the disk. While git runs, the size of its folder is polled, because a small repository may unfold to
any size.
"""

import os
import re
import subprocess
import time
from contextlib import ExitStack, suppress
from urllib.parse import urlsplit

from daemon.fetch import credentials
from daemon.fetch.addresses import Gate
from daemon.fetch.order import FetchError, Order, shown
from daemon.fetch.relay import Relay
from plugins import syscalls
from plugins.sizes import size

#: seconds between two checks of the size.
_LOOK_S = 1.0
#: lines of an error that are kept at its start, where ssh and the server speak, and at its end, where git does.
_LINES = 3
_OUTPUT_MAX = 4 << 20
_BOILERPLATE = (
    "Please make sure you have",
    "and the repository exists",
    "Cloning into",
    "Warning: Permanently",
)
_COMMIT = re.compile(r"[0-9a-f]{7,64}")
_FULL_COMMIT = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")
_BRANCH_PREFIX = re.compile(r"^(?:refs/heads/|(?:refs/)?(?:remotes/)?origin/)")
_SCP_HOST = re.compile(r"(?:[^@/]*@)?(?:\[([^]/]+)\]|([^:/]+)):(?!//|:)")
_SUBMODULE_LEVELS_MAX = 20


class _GitFailed(FetchError):
    """git has exited with an error."""


class Git:
    """Runs git for one order, in the current folder."""

    def __init__(self, order: Order, gate: Gate) -> None:
        self._order = order
        self._gate = gate
        self._url = credentials.without_credentials(order.url)
        self._deep = ("--depth", str(order.depth)) if order.depth else ()
        self._home = os.path.abspath("home")
        self._repo = "."
        self._env: dict[str, str] = {}
        self._key_fd: int | None = None
        self._relay: Relay

    def clone(self, into: str) -> None:
        """Create the folder `into`: a clone with the wanted commit checked out, and its submodules.

        Raises: FetchError, OSError.
        """
        order = self._order
        os.mkdir(self._home, 0o700)
        os.mkdir(into)
        self._repo = into
        with ExitStack() as stack:
            self._relay = stack.enter_context(Relay(self._gate))
            if order.ssh_key:
                self._key_fd = credentials.key_file(order.ssh_key)
                stack.callback(os.close, self._key_fd)
            self._env = self._environment(self._relay.port)
            what = f" at {order.ref}" if order.ref else ""
            try:
                self._allow_ssh_to(self._url)
                self._check_out()
            except _GitFailed as error:
                raise FetchError(f"git cannot clone {shown(order.url)}{what}: {error}") from None
            self._update_submodules(into, 1)

    def _check_out(self) -> None:
        ref = "" if self._order.ref == "HEAD" else self._order.ref
        branch, tag = self._resolve(ref)
        if ref and not branch:
            self._run("init", "--quiet", "--template=")
            self._run("remote", "add", "origin", self._url)
            self._detach(tag or ref, is_tag=bool(tag))
            return
        wanted = ("--branch", branch) if branch else ()
        self._run("clone", "--quiet", "--template=", *self._deep, *wanted, "--", self._url, ".")
        try:
            self._run("rev-parse", "--quiet", "--verify", "HEAD")
        except _GitFailed:
            raise _GitFailed(
                "it is empty or has no default branch; name a branch as ref in options"
            ) from None

    def _resolve(self, ref: str) -> tuple[str, str]:
        """(branch, "") or ("", full name of a tag); ("", "") if the ref is neither. As in git, a tag wins."""
        if not ref or _FULL_COMMIT.fullmatch(ref):
            return "", ""
        short, tag = _BRANCH_PREFIX.sub("", ref), f"refs/tags/{ref.removeprefix('refs/tags/')}"
        branches = {f"refs/heads/{name}": name for name in (ref, short)}
        listed = self._run("ls-remote", "--", self._url, tag, *branches).split()
        if tag in listed:
            return "", tag
        return next((name for full, name in branches.items() if full in listed), ""), ""

    def _detach(self, ref: str, *, is_tag: bool) -> None:
        """Check out a tag, a commit or another ref, such as that of a pull request."""
        is_commit = _COMMIT.fullmatch(ref) is not None
        if not self._deep:
            self._run("fetch", "--quiet", "--tags", "origin")
            if is_tag or is_commit:
                with suppress(_GitFailed):  # the commit may be on no branch
                    self._run("checkout", "--quiet", "--detach", ref)
                    return
        try:
            self._run("fetch", "--quiet", *self._deep, "origin", f"{ref}:{ref}" if is_tag else ref)
            self._run("checkout", "--quiet", "--detach", "FETCH_HEAD")
        except _GitFailed:
            if not (is_commit and self._deep):
                raise
            # servers may refuse a commit by its id, and none accepts an abbreviated one
            self._run("fetch", "--quiet", "--tags", "origin")
            self._run("checkout", "--quiet", "--detach", ref)

    def _update_submodules(self, repo: str, level: int) -> None:
        """Clone the submodules of a repository, and theirs. Raises: FetchError."""
        if not os.path.lexists(f"{repo}/.gitmodules"):
            return
        what = "the submodules"
        try:
            if level > _SUBMODULE_LEVELS_MAX:
                raise _GitFailed(f"they are nested more than {_SUBMODULE_LEVELS_MAX} levels deep")
            # this resolves relative URLs
            self._run("submodule", "--quiet", "init", repo=repo)
            settings = self._settings(repo, "--local")
            in_index = self._run("submodule", "status", repo=repo)
            for key, path in self._settings(repo, "--file", ".gitmodules").items():
                url = settings.get(f"{key.removesuffix('.path')}.url") if key.endswith(".path") else None
                if url is None or path not in in_index:
                    continue
                what = f"the submodule {os.path.relpath(f'{repo}/{path}', self._repo)} ({shown(url)})"
                self._allow_ssh_to(url)
                self._run("submodule", "--quiet", "update", *self._deep, "--", path, repo=repo)
                self._update_submodules(f"{repo}/{path}", level + 1)
        except _GitFailed as error:
            raise FetchError(f"git cannot clone {what} of {shown(self._order.url)}: {error}") from None

    def _settings(self, repo: str, *source: str) -> dict[str, str]:
        entries = self._run("config", "--null", "--list", *source, repo=repo).split("\0")
        return {key: value for key, _, value in (entry.partition("\n") for entry in entries)}

    def _environment(self, port: int) -> dict[str, str]:
        order = self._order
        helper, secrets = credentials.password_helper(order.url)
        settings = {
            **helper,
            "http.proxy": f"socks5h://127.0.0.1:{port}",
            "http.lowSpeedLimit": "1",
            "http.lowSpeedTime": f"{order.limits.silence_s:g}",
            "http.sslVerify": "false" if order.insecure else "true",
            "gc.auto": "0",
            "maintenance.auto": "false",
            "fetch.recurseSubmodules": "false",
            "core.hooksPath": "/dev/null",
            "advice.detachedHead": "false",
            "init.defaultBranch": "main",
        }
        env = {
            **secrets,
            "PATH": os.environ.get("PATH", os.defpath),
            "HOME": self._home,
            "LC_ALL": "C.UTF-8",
            "GIT_CONFIG_NOSYSTEM": "1",
            "GIT_TERMINAL_PROMPT": "0",
            "GIT_LITERAL_PATHSPECS": "1",
            "GIT_SSH_VARIANT": "ssh",
            "GIT_CONFIG_COUNT": str(len(settings)),
        }
        for at, (key, value) in enumerate(settings.items()):
            env |= {f"GIT_CONFIG_KEY_{at}": key, f"GIT_CONFIG_VALUE_{at}": value}
        return env

    def _allow_ssh_to(self, url: str) -> None:
        """Let the next commands use ssh if this URL needs it, and then only to its host. Raises: FetchError."""
        self._env["GIT_ALLOW_PROTOCOL"] = "http:https"
        host, port = _ssh_server(url)
        if not host:
            return
        # otherwise a public repository could use the keys of the agent's user
        if self._key_fd is None and not self._url.startswith("ssh://"):
            raise _GitFailed("it is fetched over ssh, which needs sshkey in options")
        insecure = self._order.insecure
        try:
            command = credentials.ssh_command(self._gate, host, port, key_fd=self._key_fd, insecure=insecure)
        except FetchError as error:
            raise _GitFailed(str(error)) from None
        self._env |= {"GIT_ALLOW_PROTOCOL": "ssh", "GIT_SSH_COMMAND": command}

    def _run(self, *words: str, repo: str = "") -> str:
        """Returns the output. Raises: FetchError with the reason that git gave."""
        self._relay.trouble = ""
        with open(f"{self._home}/errors", "w+b") as errors, open(f"{self._home}/output", "w+b") as output:
            try:
                process = subprocess.Popen(
                    ("git", "-C", repo or self._repo, *words),
                    env=self._env,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=errors,
                    pass_fds=() if self._key_fd is None else (self._key_fd,),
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
            text = os.fsdecode(os.pread((errors if code else output).fileno(), _OUTPUT_MAX, 0))
        if code != 0:
            # of a connection that the gate refused, git only knows that its proxy failed
            raise _GitFailed(self._relay.trouble or _reason(text) or f"exit code {code}")
        return text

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


def _ssh_server(url: str) -> tuple[str, int | None]:
    """The host and port of `ssh://HOST/PATH` or `USER@HOST:PATH`; no host for other URLs."""
    if short := _SCP_HOST.match(url):
        return (short[1] or short[2]).lower(), None
    with suppress(ValueError):
        parts = urlsplit(url)
        if parts.scheme in ("ssh", "git+ssh", "ssh+git"):
            return parts.hostname or "", parts.port
    return "", None


def _reason(errors: str) -> str:
    """What git and ssh wrote, on one line."""
    stripped = (line.strip("@ \t") for line in errors.splitlines())
    lines = list(dict.fromkeys(line for line in stripped if line and not line.startswith(_BOILERPLATE)))
    if len(lines) > 2 * _LINES:
        lines[_LINES:-_LINES] = ["..."]
    if "Host key verification failed" in errors:
        lines.append(f"(put the output of ssh-keyscan for this host and port into {credentials.KNOWN_HOSTS})")
    return " ".join(lines)
