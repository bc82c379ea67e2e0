"""Declares routes, and finds the one for a request. Pure.

Theory: an operation declares its route (`Operation.http`). `serve` adds what Nomad's clients expect of it, and `route`
marks a function for a route that needs more than a translation. A job id or a variable's path may contain slashes, so
the pattern with the most literal text wins: `/v1/job/a/b/plan` is the plan of the job `a/b`.
"""

import re
from collections.abc import Awaitable, Callable, Container, Iterable
from dataclasses import dataclass
from typing import Any

from daemon.api.operation import Operation
from daemon.http.errors import HttpError

#: gets the Exchange. It returns a Response, or a value that is sent as Nomad's JSON.
Handler = Callable[[Any], Awaitable[Any]]

PARAMETER = re.compile(r"\{([\w.]+)\}")
_WITH_SLASHES = ("/v1/encamp/upload/", "/v1/encamp/job/", "/v1/job/", "/v1/var/", "/v1/node/pool/")


@dataclass(frozen=True, kw_only=True)
class Route:
    """One method at one path."""

    #: GET, PUT (which POST is another name for), DELETE, or WEBSOCKET.
    method: str
    #: with parameters in braces; those that are fields of the operation's request fill them.
    path: str
    #: a query parameter that selects this route among those with the same method and path.
    flag: str = ""
    #: what `Exchange.ask` calls if it is told no other; None: the route asks nobody.
    operation: Operation[Any, Any] | None
    #: None: ask, and send the answer.
    handler: Handler | None = None
    #: the field of the request that the body fills; "": the body has its fields.
    body: str = ""
    #: the field of the answer that is sent; "": all of it; None: nothing.
    answer: str | None = ""
    #: Nomad's text for status 404; it may use the parameters of the path.
    missing: str = ""
    #: the handler reads the body itself, and it need not be JSON.
    is_raw: bool = False
    #: for the reference; a function has its docstring.
    summary: str = ""


ROUTES: list[Route] = []


def serve(operation: Operation[Any, Any] | None, http: str = "", summary: str = "", **options: Any) -> None:
    """Add a route: the one that the operation declares, or `http`. For the options, see `Route`."""
    method, _, rest = (http or str(operation and operation.http)).partition(" ")
    path, _, flag = rest.partition("?")
    ROUTES.append(Route(method=method, path=path, flag=flag, operation=operation, summary=summary, **options))


def route(
    operation: Operation[Any, Any] | None, http: str = "", **options: Any
) -> Callable[[Handler], Handler]:
    """Like `serve`, for a route with a function."""

    def add(handler: Handler) -> Handler:
        serve(operation, http, _first_paragraph(handler.__doc__ or ""), handler=handler, **options)
        return handler

    return add


class Router:
    """Finds routes."""

    def __init__(self, routes: Iterable[Route]) -> None:
        by_pattern: dict[str, list[Route]] = {}
        for each in sorted(routes, key=_precedence):
            by_pattern.setdefault(PARAMETER.sub("{}", each.path), []).append(each)
        #: by the segment after /v1, so that a request is compared with few patterns.
        self._patterns: dict[str, list[tuple[re.Pattern[str], list[Route]]]] = {}
        for pattern, found in by_pattern.items():
            value = "(.+)" if pattern.startswith(_WITH_SLASHES) else "([^/]+)"
            compiled = re.compile(value.join(map(re.escape, pattern.split("{}"))), re.DOTALL)
            self._patterns.setdefault(_section(pattern), []).append((compiled, found))

    def find(self, method: str, path: str, flags: Container[str]) -> tuple[Route, dict[str, str]]:
        """The route and the parameters of its path. Raises: HttpError."""
        method = {"POST": "PUT", "HEAD": "GET"}.get(method, method)
        for pattern, routes in self._patterns.get(_section(path), ()):
            if (matched := pattern.fullmatch(path)) is None:
                continue
            for each in routes:
                if each.method == method and (not each.flag or each.flag in flags):
                    return each, dict(zip(PARAMETER.findall(each.path), matched.groups(), strict=True))
            allowed = ", ".join(sorted({each.method for each in routes}))
            raise HttpError(405, "Invalid method", f"this path allows {allowed}")
        raise HttpError(404, f"encamp does not serve {path[:200]}; /v1/openapi.json lists its routes")


def _precedence(each: Route) -> tuple[int, int, bool]:
    """A longer literal beginning goes first, so that `/v1/node/pool/drain` is a pool."""
    return -len(each.path.partition("{")[0]), -len(PARAMETER.sub("", each.path)), not each.flag


def _section(path: str) -> str:
    return path.removeprefix("/v1/").partition("/")[0]


def _first_paragraph(docstring: str) -> str:
    paragraph, _, _ = docstring.partition("\n\n")
    return " ".join(paragraph.split())
