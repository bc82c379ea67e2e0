"""Tells systemd how the agent is: starting, ready, reloading, stopping, still alive, and one line of status.

Theory: systemd names a datagram socket in the environment; each message is a few lines `KEY=VALUE`. Without such a
socket nothing is sent. The variables are removed from the environment, because neither workers nor tasks may speak for
the agent.

Source: sd_notify(3), sd_watchdog_enabled(3).
"""

import os
import socket
import time
from collections.abc import MutableMapping


class Notifier:
    """Sends messages to the service manager that has started this process, if there is one."""

    def __init__(self, environment: MutableMapping[str, str]) -> None:
        address = environment.pop("NOTIFY_SOCKET", "")
        # an abstract socket is written with @ instead of the NUL at its beginning
        self._address = f"\0{address[1:]}" if address.startswith("@") else address
        period, pid = environment.pop("WATCHDOG_USEC", ""), environment.pop("WATCHDOG_PID", "")
        is_watched = period.isdigit() and pid in ("", str(os.getpid()))
        #: systemd restarts the agent after so many seconds without a sign of life; 0: it does not watch.
        self.watchdog_s = int(period) / 1e6 if is_watched else 0.0
        self._status = ""
        self._alive_at_s = 0.0

    def ready(self) -> None:
        """The agent serves requests: after its start, and after a reload."""
        self._send("READY=1")

    def extend_timeout(self, limit_s: float) -> None:
        """The start or the stop takes longer: do not give up for another `limit_s` seconds."""
        self._send(f"EXTEND_TIMEOUT_USEC={limit_s * 1e6:.0f}")

    def reloading(self) -> None:
        """The configuration is being read again; `ready` follows."""
        self._send("RELOADING=1", f"MONOTONIC_USEC={time.monotonic_ns() // 1000}")

    def stopping(self) -> None:
        """The agent is shutting down."""
        self._send("STOPPING=1")

    def alive(self) -> None:
        """The event loop runs. It may be called as often as you like."""
        now_s = time.monotonic()
        if self.watchdog_s and now_s - self._alive_at_s >= self.watchdog_s / 4:
            self._alive_at_s = now_s
            self._send("WATCHDOG=1")

    def status(self, text: str) -> None:
        """The line that `systemctl status` shows."""
        if text != self._status:
            self._status = text
            self._send(f"STATUS={' '.join(text.split())}")

    def _send(self, *lines: str) -> None:
        if not self._address:
            return
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as channel:
                channel.setblocking(False)
                channel.sendto("\n".join(lines).encode(), self._address)
        except OSError:
            # a service manager that does not listen must not stop the agent; the watchdog's next message follows soon
            return
