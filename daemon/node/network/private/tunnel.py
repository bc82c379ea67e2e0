"""The WireGuard interface of a router: the kernel's, or else that of wireguard-go. Blocking.

Theory: the interface is made in the node's namespace and then moved. Its UDP socket stays behind, so the encrypted
packets take the node's routes. wireguard-go outlives the agent, and exits when its interface is deleted.
"""

import logging
import os
import socket
import subprocess
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import psutil

from daemon.model.networking.private_network import is_public_key
from daemon.node.network import programs
from daemon.node.network.private.layout import MTU_MAX, Names
from daemon.node.network.private.peers import Device, TunnelPeer, peer_changes, peer_sections, read_dump
from daemon.node.network.programs import NetworkProblem, has_link
from plugins.private import private_directory, replace_private_file

log = logging.getLogger("encamp.node")

USERSPACE = "wireguard-go"
_CONTROL_SOCKETS = Path("/var/run/wireguard")
_WG_S = 5.0
_POLL_S = 0.02


class KeyPair(NamedTuple):
    private: str
    public: str

    def __repr__(self) -> str:
        """Without the private key."""
        return f"KeyPair({self.public})"


def own_key(file: Path) -> KeyPair:
    """The node's key; a new one if the file is missing or damaged. Raises: NetworkProblem, OSError."""
    private = file.read_text(errors="replace").strip() if file.exists() else ""
    # both keys have the same form
    if not is_public_key(private):
        private = programs.run("wg", "genkey").strip()
        private_directory(file.parent)
        replace_private_file(file, private.encode(), sync=True)
    return KeyPair(private, programs.run("wg", "pubkey", text=private).strip())


def why_unable(port: int | None) -> str:
    """Why this machine cannot make a tunnel; "": it can. `port`: one that must be free."""
    if not programs.is_installed("wg"):
        return "the program wg is not installed (Debian: apt install --no-install-recommends wireguard-tools)"
    if not _kernel_has_wireguard():
        if not programs.is_installed(USERSPACE):
            return f"the kernel has no WireGuard, and {USERSPACE} is not installed (Debian: apt install {USERSPACE})"
        if not Path("/dev/net/tun").exists():
            return (
                "the kernel has no WireGuard, and /dev/net/tun is missing; load the module wireguard or tun"
            )
    if port is not None and _is_busy(port):
        return f"another program uses UDP port {port} (`ss -ulpn` names it); stop it, or give the network another -port"
    return ""


def _kernel_has_wireguard() -> bool:
    try:
        programs.run("unshare", "--net", "ip", "link", "add", "name", "wg0", "type", "wireguard")
    except NetworkProblem:
        return False
    return True


def _is_busy(port: int) -> bool:
    for family in (socket.AF_INET, socket.AF_INET6):
        # a kernel may lack IPv6
        with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as trial:
            try:
                trial.bind(("", port))
            except OSError:
                return True
    return False


def _await_end(process: psutil.Process) -> None:
    """Its port is free when only its first thread is left, as a zombie. Raises: psutil.NoSuchProcess."""
    until_s = time.monotonic() + _WG_S
    while process.num_threads() > 1 and time.monotonic() < until_s:
        time.sleep(_POLL_S)


class Tunnel:
    """Each method raises NetworkProblem or OSError."""

    def __init__(self, names: Names) -> None:
        self._name = names.tunnel
        self._namespace = names.namespace
        self._control_socket = _CONTROL_SOCKETS / f"{names.tunnel}.sock"

    @property
    def implementation(self) -> str:
        return USERSPACE if self._control_socket.exists() else "kernel"

    def create(self, port: int) -> None:
        """Make the interface in the router, which has none."""
        self.remove_leftovers()
        if problem := why_unable(port):
            raise NetworkProblem(problem)
        try:
            programs.ip([f"link add name {self._name} type wireguard"])
        except NetworkProblem:
            self._start_userspace()
        programs.ip(
            [f"link set dev {self._name} mtu {MTU_MAX}", f"link set dev {self._name} netns {self._namespace}"]
        )
        log.info("private network: the tunnel uses %s", self.implementation)

    def _start_userspace(self) -> None:
        programs.run("setsid", "--wait", USERSPACE, self._name)
        # it exits if its interface moves before it responds
        until_s = time.monotonic() + _WG_S
        while True:
            try:
                programs.run("wg", "show", self._name, "listen-port", timeout_s=_WG_S)
                return
            except NetworkProblem:
                if time.monotonic() > until_s:
                    raise
                time.sleep(_POLL_S)

    def remove_leftovers(self) -> None:
        """End a wireguard-go of this name, and an interface that has not been moved."""
        if has_link(self._name):
            programs.ip([f"link delete dev {self._name}"])
        if self._control_socket.exists():
            for process in psutil.process_iter(["cmdline"]):
                with suppress(OSError, psutil.Error):
                    if self._is_userspace(process):
                        process.kill()
                        _await_end(process)
            self._control_socket.unlink(missing_ok=True)
        # the agent adopts the orphans of its children, and so must reap this one
        for child in psutil.Process().children():
            with suppress(psutil.Error):
                if child.name() == USERSPACE:
                    child.wait(_WG_S)

    def _is_userspace(self, process: psutil.Process) -> bool:
        """The control socket cannot tell: it names the parent, which has exited."""
        if process.info["cmdline"] != [USERSPACE, self._name]:
            return False
        return os.path.samefile(f"/proc/{process.pid}/ns/net", "/proc/self/ns/net")

    def read(self) -> Device:
        try:
            return read_dump(self._wg("show", self._name, "dump"))
        except ValueError as error:
            raise NetworkProblem(str(error)) from None

    def configure(self, device: Device, key: KeyPair, port: int, peers: Mapping[str, TunnelPeer]) -> None:
        """Change what differs from `device`."""
        changes = peer_changes(device.peers, peers)
        if changes.removed:
            self._wg(
                "set",
                self._name,
                *(word for removed in changes.removed for word in ("peer", removed, "remove")),
            )
        text = peer_sections(changes.added)
        if (device.public_key, device.port) != (key.public, port):
            text = f"[Interface]\nPrivateKey={key.private}\nListenPort={port}\n{text}"
        if text:
            self._wg("addconf", self._name, "/dev/stdin", text=text)

    def try_endpoints(self, endpoints: Mapping[str, str]) -> None:
        """`endpoints`: by public key."""
        words = (word for key, endpoint in endpoints.items() for word in ("peer", key, "endpoint", endpoint))
        self._wg("set", self._name, *words)

    def _wg(self, *words: str, text: str = "") -> str:
        try:
            return programs.run(*programs.entering(self._namespace), "wg", *words, text=text, timeout_s=_WG_S)
        except NetworkProblem as problem:
            if isinstance(problem.__cause__, subprocess.TimeoutExpired):
                raise NetworkProblem(f"the tunnel {self._name} does not respond to `wg`") from problem
            raise
