"""Runs the helper process that sends one notification."""

from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from daemon.aio.helper import run_helper
from daemon.notify.outcome import Fate, Outcome

#: carries out an order for daemon/notify/__main__.py.
Send = Callable[[dict[str, Any]], Awaitable[Outcome]]
#: the time that the receiver has.
DEADLINE_S = 30
#: for starting Python and loading Apprise, which take a second of CPU time, on an overloaded machine.
START_S = 270


async def send(order: dict[str, Any]) -> Outcome:
    """Run the helper for one order. A failure is returned as the outcome."""
    plain_order = msgspec.to_builtins(order | {"deadline_s": DEADLINE_S})
    try:
        output = await run_helper("daemon.notify", plain_order, START_S + DEADLINE_S)
        # a library may have printed something before
        return msgspec.json.decode(output.rpartition(b"\n")[2], type=Outcome)
    except (OSError, msgspec.DecodeError) as error:
        return Outcome(Fate.RETRIED, str(error))
