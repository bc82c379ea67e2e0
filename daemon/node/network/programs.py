"""Runs the programs that change the machine's network: ip, nft, iptables. Blocking; run in a thread."""

import json
import os
import re
import shutil
import socket
import subprocess
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Any

from daemon.node.network.plan import Bridge, bridge_links, bridge_settings
from daemon.node.network.rules import ruleset

_TIMEOUT_S = 20.0
#: services often have a PATH without the directories of these programs.
_PATH = f"{os.environ.get('PATH', os.defpath)}:/usr/local/sbin:/usr/sbin:/sbin"
#: program -> Debian's package.
_NEEDED = {"ip": "iproute2", "nft": "nftables", "unshare": "util-linux", "nsenter": "util-linux"}
#: where `ip netns` keeps namespaces.
NAMESPACES = Path("/run/netns")


class NetworkProblem(Exception):
    """The network of an allocation cannot be made or removed. The text says why, and what to do."""


def run(
    *words: str, text: str = "", more: Mapping[str, str] = MappingProxyType({}), timeout_s: float = _TIMEOUT_S
) -> str:
    """Run a program with this input. Returns its output. Raises: NetworkProblem with its complaint.

    `more`: variables of its environment.
    """
    environment = {"PATH": _PATH, "LC_ALL": "C", **more}
    try:
        done = subprocess.run(
            words,
            input=text,
            capture_output=True,
            text=True,
            check=False,
            timeout=timeout_s,
            env=environment,
            executable=shutil.which(words[0], path=_PATH),
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise NetworkProblem(f"{words[0]} cannot be run: {error}") from error
    if done.returncode != 0:
        said = " ".join((done.stderr or done.stdout).split())
        raise NetworkProblem(f"`{' '.join(words)}` failed: {said or f'exit code {done.returncode}'}")
    return done.stdout


def is_installed(program: str) -> bool:
    return shutil.which(program, path=_PATH) is not None


def entering(namespace: str) -> tuple[str, ...]:
    """The words that make a program run in a named network namespace; none for ""."""
    # `ip -n` would copy all mounts of the machine, and each allocation has some
    return ("nsenter", f"--net={NAMESPACES / namespace}") if namespace else ()


def ip(lines: Sequence[str], *, namespace: str = "") -> None:
    """Carry out these lines, up to the first that fails. Raises: NetworkProblem."""
    if not lines:
        return
    run(*entering(namespace), "ip", "-batch", "-", text="\n".join(lines) + "\n")


def nft(script: str, *, namespace: str = "") -> None:
    """Change the rules in one step. Raises: NetworkProblem."""
    run(*entering(namespace), "nft", "-f", "-", text=script)


def tables() -> set[str]:
    """The tables of nftables, each with its family. Raises: NetworkProblem."""
    return {line.removeprefix("table ") for line in run("nft", "list", "tables").splitlines()}


def rules(tables: Iterable[str]) -> str:
    """These tables as nft lists them; "" when one is missing.

    The handles show if a saved table has taken the place of one.
    """
    try:
        # in one batch, nft 1.0 finds only the last table
        return "".join(run("nft", "--handle", "list", "table", *table.split()) for table in tables)
    except NetworkProblem:
        return ""


def links(*words: str) -> list[dict[str, Any]]:
    """The interfaces that `ip link show` lists for these words. Raises: NetworkProblem."""
    return list(json.loads(run("ip", "-json", "-details", "link", "show", *words) or "[]"))


def forget_flows(bridge: Bridge, ports: Iterable[int]) -> None:
    """Let clients that go on sending over UDP reach what these ports of the node lead to now.

    The kernel remembers where such a flow leads as long as it lasts. Without the program conntrack, the client has to
    pause for two minutes, or to send from another port.
    """
    if not shutil.which("conntrack", path=_PATH):
        return
    families = ("ipv4", "ipv6") if bridge.subnet_ipv6 else ("ipv4",)
    wanted = set(map(str, ports))
    for family in families:
        flows = ("--family", family, "--proto", "udp")
        used = wanted
        # each call reads the kernel's whole table, so a range of ports would take minutes
        if len(wanted) > 1:
            with suppress(NetworkProblem):
                used = wanted.intersection(re.findall(r"dport=(\d+)", run("conntrack", "--dump", *flows)))
        for port in sorted(used):
            # it fails where there is no such flow
            with suppress(NetworkProblem):
                run("conntrack", "--delete", *flows, "--orig-port-dst", port)


def filter_rules(family: str = "ip") -> str:
    """The rules with which iptables or ip6tables filters packets; "" where it is not installed or not usable."""
    if not shutil.which(f"{family}tables", path=_PATH):
        return ""
    try:
        return run(f"{family}tables", "-w", "-S")
    except NetworkProblem:
        return ""  # the kernel has no iptables, and so no such rules


def change_filter_rules(bridge: Bridge, change: Callable[[Bridge, str], str]) -> bool:
    """Apply what `change` makes of the listed rules, a script for `iptables-restore`. Raises: NetworkProblem.

    Returns whether there was anything to change.
    """
    changes = [change_iptables(family, partial(change, bridge)) for family in bridge.families]
    return any(changes)


def change_iptables(family: str, change: Callable[[str], str]) -> bool:
    """The same for one version of IP."""
    if script := change(filter_rules(family)):
        run(f"{family}tables-restore", "-w", "--noflush", text=script)
    return bool(script)


def has_link(name: str) -> bool:
    """Whether this process sees an interface of that name."""
    try:
        return socket.if_nametoindex(name) > 0
    except OSError:
        return False


def why_unable(bridge: Bridge) -> str:
    """Why this machine cannot have such networks; "": it can.

    It tries the bridge and the rules in a namespace that exists only for this call.
    """
    if os.geteuid() != 0:
        return f"the agent runs as uid {os.geteuid()}, and only root can create networks"
    for program, package in _NEEDED.items():
        if not shutil.which(program, path=_PATH):
            return f"the program {program} is not installed (Debian: {package})"
    pair = "link add name enc0 type veth peer name enc1"
    made = "\n".join([*bridge_links(bridge, "test"), *bridge_settings(bridge), pair])
    script = 'printf "%s\\n" "$0" | ip -batch - && printf "%s\\n" "$1" | nft -f -'
    try:
        run("unshare", "--net", "sh", "-c", script, made, ruleset(bridge, ()))
    except NetworkProblem as problem:
        return f"the kernel lacks bridges, veth or nftables: {problem.args[0].rpartition('` failed: ')[2]}"
    return ""
