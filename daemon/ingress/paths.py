"""Caddy's matchers for the requests that a route serves, and for those that it protects. Pure.

Theory: Caddy matches a decoded and cleaned path, but forwards the path as it was sent, and applications disagree about
what that means. Some resolve dots, ignore case, decode `%2F`, take a backslash for a slash, or drop `;parameters`. So
dot segments are refused, and a route protects every request that any of these readings would place below its path.
"""

import re
from collections.abc import Iterable
from typing import Any

from daemon.model.networking.route import Route

Matcher = dict[str, Any]

#: the path is decoded, so any slash after a semicolon may have been a `%2F` inside the parameter.
_SEPARATORS = r"((;.*)?[/\\])+"
_END_OF_SEGMENT = r"([/\\;]|$)"

# not `path_regexp`, which sees only the cleaned path, or `vars_regexp`, which expands the `{braces}` in a path
_HAS_DOT_SEGMENT = r'{http.request.uri.path}.matches(r"[/\\]\.\.?' + _END_OF_SEGMENT + '")'
# for Caddy, a target such as `x:http://host/admin` has no path, and it forwards all that follows the first colon
_HAS_NO_PATH = '!{http.request.uri}.startsWith("/")'

#: with these, a client could give gunicorn, Symfony or IIS another path than the one that was checked.
_PATH_HEADERS = [
    "Script_name",
    "Path_info",
    *(f"X{first}{word}{second}url" for word in ("original", "rewrite") for first in "-_" for second in "-_"),
]

REFUSED: Matcher = {"expression": f"{_HAS_NO_PATH} || {_HAS_DOT_SEGMENT}"}
REFUSAL = 'A path must begin with "/", and must not have a segment "." or "..".\n'


def normalizations(routes: Iterable[Route]) -> list[dict[str, Any]]:
    """Caddy's routes that merge leading slashes, and delete the headers that override a path.

    They apply only to hosts that have a route with a path other than `/`.
    """
    hosts = {name for route in routes if route.path != "/" for name in _host(route)["host"]}
    if not hosts:
        return []
    # URL parsers read `//a/b` as the path /b of the host a
    rewrite = {"handler": "rewrite", "path_regexp": [{"find": "^//+", "replace": "/"}]}
    removal = {"handler": "headers", "request": {"delete": _PATH_HEADERS}}
    return [
        {"match": [{"host": sorted(hosts), "path": ["//*"]}], "handle": [rewrite]},
        {"match": [{"host": sorted(hosts)}], "handle": [removal]},
    ]


def served(route: Route) -> Matcher:
    """The requests for the route's path and those below it, as Caddy reads them."""
    if route.path == "/":
        return _host(route)
    return _host(route) | {"path": [route.path, f"{route.path}/*"]}


def protected(route: Route, paths_of_host: Iterable[str]) -> list[Matcher]:
    """The route's `allow` and `basic_auth` apply to a request that matches any of these."""
    matchers = [served(route)]
    if route.path != "/":
        segments = "".join(_SEPARATORS + re.escape(segment) for segment in route.path.split("/")[1:])
        matchers.append(_host(route) | {"path_regexp": {"pattern": f"(?is)^{segments}{_END_OF_SEGMENT}"}})

    prefix = route.path.lower().rstrip("/") + "/"
    below = [path for path in paths_of_host if path != "/" and path.lower().startswith(prefix)]
    if not below:
        return matchers
    # a route with a longer path has its own access rules. Only requests that spell that path exactly are
    # left to it, because applications may read other spellings differently
    exact = "|".join(map(re.escape, below))
    is_not_below = {"expression": f'!{{http.request.uri}}.matches(r"^({exact})([/?]|$)")'}
    return [matcher | is_not_below for matcher in matchers]


def unstrippable(route: Route) -> Matcher:
    """Requests that spell the route's own path with `%2F`, or with a letter such as the Kelvin sign for a k.

    Caddy matches those, but does not strip them.
    """
    leading_segments = "(/+[^/?]*)?" * route.path.count("/")
    return {"expression": f'{{http.request.uri}}.matches(r"(?i)^{leading_segments}%(2f|[c-f])")'}


def _host(route: Route) -> Matcher:
    return {"host": [route.host, f"{route.host}."]}
