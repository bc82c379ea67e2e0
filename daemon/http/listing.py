"""Lists: one page of what fits the request's `filter`."""

from __future__ import annotations

from typing import Any

from daemon.api.operation import Operation
from daemon.http.exchange import Exchange


async def listed(
    exchange: Exchange, operation: Operation[Any, Any], field: str, /, view: Any = None, **fields: Any
) -> list[Any]:
    """The structs in this field of the operation's answer; the exchange gets the headers."""
    return list(getattr(await exchange.ask(operation, **fields), field))
