"""The parameters and headers that all routes share. Pure."""

from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, unquote

from daemon.api.base import Answer
from daemon.http.errors import HttpError
from daemon.model.selector import BOOLEANS
from plugins.durations import parse_duration

NEXT_PAGE = "X-Nomad-NextToken"
#: more may not fit into the 64 bits of a message.
_DIGITS_MAX = 18
#: a parameter without a value is true.
_BOOLEANS = BOOLEANS | {"": True}


def common(query: Mapping[str, str], *, is_read: bool) -> dict[str, Any]:
    """The fields of every request, or of every read. Raises: HttpError."""
    found: dict[str, Any] = {"region": query.get("region", ""), "namespace": query.get("namespace", "")}
    if not is_read:
        return found
    return found | {
        "min_query_index": number(query, "index"),
        "max_query_time_ns": _wait_ns(query.get("wait", "")),
        "allow_stale": flag(query, "stale"),
        "prefix": query.get("prefix", ""),
        "per_page": number(query, "per_page"),
        "next_token": page_token(query),
    }


def flag(query: Mapping[str, str], name: str, *, default: bool = False) -> bool:
    """A parameter that is true or false. Raises: HttpError."""
    text = query.get(name)
    if text is not None and text not in _BOOLEANS:
        raise HttpError(400, f"Invalid {name}: it is true or false, and not {text[:40]!r}")
    return default if text is None else _BOOLEANS[text]


def number(query: Mapping[str, str], name: str) -> int:
    """A parameter that is a whole number; 0 if it is missing. Raises: HttpError."""
    text = query.get(name) or "0"
    if not (text.isascii() and text.isdigit() and len(text) <= _DIGITS_MAX):
        raise HttpError(
            400, f"Invalid {name}", f"it is a number of at most {_DIGITS_MAX} digits, and not {text[:40]!r}"
        )
    return int(text)


def page_token(query: Mapping[str, str]) -> str:
    """Where the requested page starts; see `next_page`."""
    return unquote(query.get("next_token", "").replace("~", "%"))


def next_page(token: str) -> dict[str, str]:
    """The header that names the next page, if there is one. Clients put it into a URL, some without escaping it."""
    escaped = quote(token, safe="").replace("~", "%7E").replace("%", "~")
    return {NEXT_PAGE: escaped} if token else {}


def _wait_ns(text: str) -> int:
    try:
        return max(0, parse_duration(text)) if text else 0
    except ValueError as error:
        raise HttpError(400, "Invalid wait time", f"wait is a duration such as 30s: {error}") from error


def token_of(headers: Mapping[str, str]) -> str:
    """The ACL token in the headers of a request; "" if there is none."""
    scheme, _, value = headers.get("authorization", "").partition(" ")
    return (headers.get("x-nomad-token") or (value if scheme.lower() == "bearer" else "")).strip()


def index_headers(answer: Answer, *, is_read: bool) -> dict[str, str]:
    """The headers that say how new an answer is, and where its next page starts."""
    # a query with index 0 would not block, and the first log entry changes nothing that can be read
    found = {"X-Nomad-Index": str(max(answer.index, int(is_read)))}
    if is_read:
        found["X-Nomad-KnownLeader"] = str(answer.known_leader).lower()
        found["X-Nomad-LastContact"] = str(answer.last_contact_ns // 1_000_000)
    return found | next_page(answer.next_token)
