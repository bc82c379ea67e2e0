"""Lists: one page of what fits the request's `filter`, or the whole list, however long it is.

Theory: filters see Nomad's JSON, so this process applies them, and reads the servers' list in parts. Only a server can
make the token of a page. So when a page fills up within a part, that part is read again up to this place. The index of
the answer is that of the first part: a change between two parts ends the client's next blocking query.
"""

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from daemon.api.operation import Operation
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.parameters import NEXT_PAGE, next_page, page_token
from daemon.model import selector
from daemon.model.errors import InvalidInput
from daemon.nomad_json.write import keys_of, to_nomad

View = Callable[[Any], Any]

#: items that are read at a time for a filter.
PART = 2000
#: processor time that the filter of one request may use, and how much of it before other requests get their turn.
FILTER_S = 20.0
_TURN_S = 0.002
_TURN_ITEMS = 200
#: the first of these fields that an item has identifies it within its namespace.
_IDENTITIES = ("path", "accessor_id", "id", "service_name", "name")
#: lists that the servers send whole, whatever the prefix.
_WITHOUT_PREFIX = ("instances", "peers")


async def listed(
    exchange: Exchange, operation: Operation[Any, Any], field: str, /, view: View | None = None, **fields: Any
) -> list[Any]:
    """The structs in this field of the operation's answer; the exchange gets the headers.

    `view`: what the filter sees of an item. A list by age begins with the oldest, unless `oldest_first` is given.
    """
    text, size = exchange.query.get("filter", ""), exchange.number("per_page")
    is_reversed = exchange.flag("reverse")
    if field not in _WITHOUT_PREFIX:
        exchange.query.read.add("prefix")
    if "matches" in text:
        # compiling regular expressions is costly
        await exchange.check_caller()
    if "oldest_first" in operation.request.__struct_fields__:
        fields["oldest_first"] = fields.get("oldest_first", True) != is_reversed
        is_reversed = False
    reader = _Reader(exchange, operation, field, fields, _Filter(text, view) if text.strip() else None)
    start = page_token(exchange.query)
    if is_reversed:
        found, token = _backwards((await reader.page("", 0))[0], start, size)
    else:
        found, token = await reader.page(start, size)
    exchange.headers.pop(NEXT_PAGE, None)
    exchange.headers |= next_page(token)
    return found


async def in_turns(items: Sequence[Any], convert: View) -> list[Any]:
    """Convert each item of a list; other requests are served meanwhile, if it is long."""
    found: list[Any] = []
    for at in range(0, len(items), _TURN_ITEMS):
        if at:
            await asyncio.sleep(0)
        found += map(convert, items[at : at + _TURN_ITEMS])
    return found


class _Filter:
    def __init__(self, text: str, view: View | None) -> None:
        try:
            self._selector = selector.parse(text)
        except InvalidInput as error:
            raise _refusal(error.message) from None
        self._view = view or (lambda item: item)
        self._used_s = 0.0

    async def places(self, items: Sequence[Any], most: int) -> list[int]:
        """Where the first items are that fit. Raises: HttpError."""
        found: list[int] = []
        began_s = time.thread_time()
        for place, item in enumerate(items):
            if self._fits(self._view(item), is_first=not place):
                found.append(place)
                if len(found) == most:
                    break
            if (turn_s := time.thread_time() - began_s) > _TURN_S:
                self._used_s += turn_s
                if self._used_s > FILTER_S:
                    raise _refusal(f"it took more than {FILTER_S:g} s; simplify it, or add a prefix")
                await asyncio.sleep(0)
                began_s = time.thread_time()
        return found

    def _fits(self, item: Any, *, is_first: bool) -> bool:
        data = to_nomad(item)
        for path in self._selector.fields if is_first else ():
            _check_field(item, data, path)
        try:
            return self._selector.matches(data)
        except InvalidInput as error:
            raise _refusal(error.message) from None


def _check_field(item: Any, data: Any, path: selector.Path) -> None:
    """A field that an object does not have is a typing error; a key that a map does not have is none."""
    for step in path:
        names = (
            {key: name for name, key in keys_of(type(item)).items()}
            if isinstance(item, msgspec.Struct)
            else {}
        )
        if not isinstance(data, dict):
            return
        if step not in data and step not in names:
            raise _refusal(
                f"there is no field {step[:64]!r}; there are: {', '.join(sorted({*data, *names}))}"
            )
        item, data = getattr(item, names.get(step, ""), None), data.get(step)
        if not isinstance(item, msgspec.Struct):
            return


def _refusal(why: str) -> HttpError:
    return HttpError(400, f"failed to create result paginator: the filter cannot be used: {why}")


class _Reader:
    """Reads one list from the servers."""

    def __init__(
        self,
        exchange: Exchange,
        operation: Operation[Any, Any],
        field: str,
        fields: dict[str, Any],
        filter_: _Filter | None,
    ) -> None:
        self._exchange = exchange
        self._operation = operation
        self._field = field
        self._fields = fields
        self._filter = filter_
        self._has_asked = False

    async def page(self, token: str, size: int) -> tuple[list[Any], str]:
        """`size` items from a token on, or all of them for 0; and the token of the next page."""
        found: list[Any] = []
        while True:
            room = size - len(found) if size else None
            if self._filter is None:
                items, after = await self._part(token, room or 0)
                is_full = room is not None and len(items) >= room
            else:
                items, after, is_full = await self._filtered(self._filter, token, room)
            found += items
            if is_full or not after:
                return found, after
            token = after

    async def _filtered(self, filter_: _Filter, token: str, room: int | None) -> tuple[list[Any], str, bool]:
        """What fits of one part, the token after it, and whether more fits than there is room for."""
        count, has_more = PART, False
        while True:
            items, after = await self._part(token, count)
            # an operation without pages sends everything
            most = room + 1 if room is not None and len(items) <= count else 0
            places = await filter_.places(items, most)
            if not most or len(places) < most:
                return [items[place] for place in places], after, has_more and len(places) == room
            if not room:
                return [], token, True
            count, has_more = places[-1], True

    async def _part(self, token: str, count: int) -> tuple[Sequence[Any], str]:
        """Only the first call waits for a change, and sets the headers."""
        exchange, fields = self._exchange, self._fields | {"next_token": token, "per_page": count}
        if self._has_asked:
            request = exchange.request(self._operation, **fields | {"min_query_index": 0})
            answer = await exchange.call(self._operation, request)
        else:
            self._has_asked = True
            answer = await exchange.ask(self._operation, **fields)
        return getattr(answer, self._field), answer.next_token


def _backwards(items: list[Any], token: str, size: int) -> tuple[list[Any], str]:
    """A page in descending order. It has a token of its own, because the servers page in one direction only."""
    keyed = sorted(((_key(each), each) for each in items), key=lambda pair: pair[0], reverse=True)
    rest = [pair for pair in keyed if not token or pair[0] <= token]
    return [item for _, item in rest[: size or None]], rest[size][0] if 0 < size < len(rest) else ""


def _key(item: Any) -> str:
    identity = next((getattr(item, name) for name in _IDENTITIES if hasattr(item, name)), item)
    return f"{getattr(item, 'namespace', '')} {identity}".lstrip()
