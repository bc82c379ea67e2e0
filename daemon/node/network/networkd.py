"""Keeps systemd-networkd away from the bridge and its ports. Blocking.

Theory: cloud images tell networkd to manage all interfaces that match `en*`. It then removes their addresses, takes
them out of their bridge, and asks the tasks behind them for a DHCP lease. A file that sorts first makes them unmanaged.
A reload may interrupt other interfaces whose files have changed. So it happens only if networkd has claimed one of
ours, and the file is kept for the next boot.

Source: systemd.network(5), networkctl(1).
"""

import logging
import os
import socket
import time
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from daemon.node.network import programs
from daemon.node.network.plan import PORT_PREFIX, Bridge
from daemon.node.network.programs import NetworkProblem
from plugins.fingerprint.files import text_of
from plugins.older_agents import LEGACY_PORT_PATTERN

log = logging.getLogger("encamp.node")

#: a file for each interface, by its index, while networkd runs.
_STATES = Path("/run/systemd/netif/links")
_LOOPBACK_INDEX = 1
#: the second is for machines whose /etc is read-only.
_FOLDERS = (Path("/etc/systemd/network"), Path("/run/systemd/network"))
_MANAGED = ("configuring", "configured", "failed")
_UNDECIDED = ("", "pending", "initialized")
_WAIT_S, _POLL_S = 3.0, 0.02


def is_running() -> bool:
    """Whether networkd runs, and in this network namespace."""
    with suppress(OSError):
        is_same = os.path.samefile("/proc/1/ns/net", "/proc/thread-self/ns/net")
        return is_same and (_STATES / str(_LOOPBACK_INDEX)).exists()
    return False


def managed(devices: Collection[str]) -> list[str]:
    """The interfaces among `devices` that networkd has claimed."""
    return [device for device in devices if _state(device) in _MANAGED] if is_running() else []


def release_new_bridge(bridge: Bridge) -> None:
    """Call it before the bridge gets its address, which networkd would remove. Raises: NetworkProblem, OSError."""
    if is_running():
        _wait_while(_UNDECIDED, [bridge.name])
        release(bridge, managed([bridge.name]))


def release(bridge: Bridge, devices: Collection[str]) -> None:
    """Make networkd give up these interfaces of ours. Raises: NetworkProblem, OSError."""
    if not devices:
        return
    file = _write(bridge)
    if file is None:
        return
    log.warning("systemd-networkd has claimed %s; %s now excludes it", ", ".join(devices), file)
    try:
        programs.run("networkctl", "reload")
    except NetworkProblem:
        file.unlink()  # so that the next call tries again
        raise
    _wait_while(_MANAGED, devices)


def forget(bridge: Bridge) -> None:
    """Remove the file, when the node is uninstalled. Raises: OSError."""
    for file in _files(bridge):
        if file.exists():
            file.unlink()


def _files(bridge: Bridge) -> list[Path]:
    return [folder / f"00-encamp-bridge-{bridge.name}.network" for folder in _FOLDERS]


def _write(bridge: Bridge) -> Path | None:
    """None if the file was there already: another reload would not help."""
    text = (
        "# Written by the encamp agent, which configures these interfaces itself.\n"
        f"[Match]\nName={bridge.name} {PORT_PREFIX}* {LEGACY_PORT_PATTERN}\n\n[Link]\nUnmanaged=yes\n"
    )
    lasting, volatile = _files(bridge)
    if text.strip() in (text_of(lasting), text_of(volatile)):
        return None
    with suppress(OSError):
        return _write_readable(lasting, text)
    return _write_readable(volatile, text)


def _write_readable(file: Path, text: str) -> Path:
    """networkd has a user of its own."""
    with suppress(FileExistsError):
        file.parent.mkdir()
        file.parent.chmod(0o755)
    file.write_text(text)
    file.chmod(0o644)
    return file


def _state(device: str) -> str:
    """What `networkctl` shows as SETUP; "" if networkd has not seen the interface."""
    with suppress(OSError):
        for line in (_STATES / str(socket.if_nametoindex(device))).read_text().splitlines():
            if line.startswith("ADMIN_STATE="):
                return line.partition("=")[2]
    return ""


def _wait_while(states: Collection[str], devices: Collection[str]) -> None:
    """networkd and udev work in the background. If they take too long, the next repair sees the result."""
    deadline = time.monotonic() + _WAIT_S
    while any(_state(device) in states for device in devices) and time.monotonic() < deadline:
        time.sleep(_POLL_S)
