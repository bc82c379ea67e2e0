"""Tells requests that hang from downloads and uploads, by what the kernel knows of the connections to the instances."""

from __future__ import annotations

import asyncio
import re
import subprocess
from collections import Counter
from collections.abc import Iterable

from daemon.ingress.error_rates import Stalls
from daemon.model.ingress import Upstream
from plugins.python_command import find_program

#: shorter than the time after which a route hangs, because the arrival of a request is noted late.
SILENCE_MS = 20_000
_DEADLINE_S, _INSTANCES_MAX = 2.0, 200
#: a connection that has sent so many segments is more likely that of a busy client than a silent WebSocket.
_BUSY_SEGMENTS = 50
_FIELD = re.compile(r"\b(lastsnd|lastrcv|bytes_received|data_segs_out):(\d+)")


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
        # `ss` leaves out the fields that are 0
        fields = Counter({name: int(value) for name, value in _FIELD.findall(line)})
        has_unread_data = not line.startswith("0 ")
        if _awaits_response(fields) and not has_unread_data:
            unanswered += 1
            if not fields["bytes_received"]:
                never_answered += 1
    return Stalls(unanswered, never_answered)


def _awaits_response(fields: Counter[str]) -> bool:
    """`lastsnd` and `lastrcv` are the milliseconds since data was last sent and received."""
    if not fields["data_segs_out"] or fields["lastsnd"] < SILENCE_MS:
        return False
    if fields["bytes_received"] and fields["lastrcv"] == fields["lastsnd"]:
        # both happened in one tick of the kernel's clock, so their order is unknown
        return fields["data_segs_out"] >= _BUSY_SEGMENTS
    return fields["lastrcv"] >= fields["lastsnd"]
