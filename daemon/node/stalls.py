"""Tells requests that hang from downloads and uploads, by what the kernel knows of the connections to the instances."""

from __future__ import annotations

import asyncio
import re
import subprocess
from collections.abc import Iterable

from daemon.ingress.error_rates import Stalls
from daemon.model.ingress import Upstream
from plugins.python_command import find_program

#: shorter than the time after which a route hangs, because the arrival of a request is noted late.
SILENCE_MS = 20_000
_DEADLINE_S, _INSTANCES_MAX = 2.0, 200
_FIELD = re.compile(r"\b(lastsnd|lastrcv|bytes_acked|bytes_received):(\d+)")


async def stalls_of(instances: Iterable[Upstream]) -> Stalls | None:
    """None if `ss` is not installed, or cannot say it."""
    program = find_program("ss")
    peers = [f"dst [{each.address}]:{each.port}" for each in instances]
    if program is None or not 0 < len(peers) <= _INSTANCES_MAX:
        return None
    command = [program, "-HOtin", "state", "established", " or ".join(peers)]
    try:
        done = await asyncio.to_thread(
            subprocess.run, command, capture_output=True, text=True, timeout=_DEADLINE_S, check=True
        )
    except (OSError, subprocess.SubprocessError):
        return None
    unanswered = never_answered = 0
    for line in done.stdout.splitlines():
        # `ss` leaves out the fields that are 0. The times are the milliseconds since data was last sent and received
        fields = {name: int(value) for name, value in _FIELD.findall(line)}
        has_unread_data = not line.startswith("0 ")
        has_sent_data = fields.get("bytes_acked", 0) > 1  # the handshake counts as one byte
        is_waiting = fields.get("lastrcv", 0) >= fields.get("lastsnd", 0) >= SILENCE_MS
        if has_sent_data and is_waiting and not has_unread_data:
            unanswered += 1
            if "bytes_received" not in fields:
                never_answered += 1
    return Stalls(unanswered, never_answered)
