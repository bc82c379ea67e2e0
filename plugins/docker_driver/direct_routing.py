"""Finds the networks of Docker whose containers cannot be reached at their own addresses from other networks.

Theory: since version 28, Docker drops such packets, unless a setting of the network or of the daemon lets them pass.
The API shows the former. The latter is only in the daemon's command line and configuration file.
"""

import argparse
import asyncio
import json
import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from plugins.docker_driver.engine import Engine
from plugins.docker_driver.facts import is_podman
from plugins.docker_driver.stream import MAX_OBJECT_BYTES, EngineError

#: the names of those networks, with commas.
CLOSED_NETWORKS_ATTRIBUTE: Final = "unique.driver.docker.closed_networks"
_FIRST_VERSION: Final = 28
_OPTION: Final = "com.docker.network.bridge."
#: how Go's flags spell a boolean that is off.
_OFF: Final = ("0", "f", "false")


async def closed_networks(engine: Engine, info: dict[str, Any]) -> list[str]:
    """The names of those networks, for an engine on this machine. `info`: its /info."""
    major = str(info.get("ServerVersion", "")).partition(".")[0]
    if is_podman(info) or not major.isdecimal() or int(major) < _FIRST_VERSION:
        return []
    if await asyncio.to_thread(_daemon_lets_pass):
        return []
    try:
        async with engine.stream("GET", "/networks") as stream:
            networks = json.loads(await stream.read_all(MAX_OBJECT_BYTES))
    except EngineError, ValueError:
        return []  # a proxy in front of the engine may forbid it
    return closed_among(networks)


def closed_among(networks: Iterable[Mapping[str, Any]]) -> list[str]:
    """The names of the bridge networks that have no option to let such packets pass."""
    names = []
    for network in networks:
        options = network.get("Options") or {}
        is_filtered = options.get(f"{_OPTION}gateway_mode_ipv4", "nat") == "nat"
        trusts_others = bool(options.get(f"{_OPTION}trusted_host_interfaces"))
        if network.get("Driver") == "bridge" and is_filtered and not trusts_others:
            names.append(str(network["Name"]))
    return sorted(names)


def lets_pass(arguments: Sequence[str], root: Path) -> bool:
    """Whether a dockerd with these arguments filters no such packets. `root`: its file system. Blocking."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--config-file", nargs="?", default="/etc/docker/daemon.json", const="")
    parser.add_argument("--allow-direct-routing", nargs="?", default="false", const="true")
    parser.add_argument("--iptables", nargs="?", default="true", const="true")
    flags, _ = parser.parse_known_args(arguments)
    if flags.allow_direct_routing.lower() not in _OFF or flags.iptables.lower() in _OFF:
        return True
    try:
        settings = json.loads((root / flags.config_file.lstrip("/")).read_bytes())
    except OSError, ValueError:
        return False
    if not isinstance(settings, dict):
        return False
    return settings.get("allow-direct-routing") is True or settings.get("iptables") is False


def _daemon_lets_pass() -> bool:
    """Judges the dockerd that makes the rules of this network namespace. Blocking."""
    ours = os.readlink("/proc/thread-self/ns/net")
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        process = Path("/proc", pid)
        with suppress(OSError):
            if (process / "comm").read_bytes() == b"dockerd\n" and os.readlink(process / "ns/net") == ours:
                arguments = os.fsdecode((process / "cmdline").read_bytes()).split("\0")
                return lets_pass(arguments[1:], process / "root")
    return False
