"""Serves the files of the web page, which are in `web/`.

Theory: the files say nothing about the cluster, so they need no right. The page reads everything through the API, with
the rights of HTTP. Every path below /ui gets the same document, whose script finds the view.
"""

import gzip
import hashlib
from functools import cache
from pathlib import Path
from typing import NamedTuple

from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

from daemon.api.resource import label_of
from daemon.api.resources import PLAIN_RESOURCES
from daemon.http.errors import HttpError
from daemon.model.base import to_json, wire_name
from daemon.model.monitoring.severity import SEVERITY_OF
from daemon.model.security.capabilities import ISOLATING_DRIVERS

_ASSETS = "/ui/assets/"
_TYPES = {".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}
_HEADERS = {
    # with Trusted Types and no policy, the browser refuses to parse any string as markup or script
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'",
    # the URL may have a one-time token
    "Referrer-Policy": "strict-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
    # the browser asks each time, so that it never mixes the modules of two versions
    "Cache-Control": "no-cache",
    "Vary": "Accept-Encoding",
}


class _File(NamedTuple):
    plain: bytes
    compressed: bytes
    media_type: str
    etag: str


def is_page(path: str) -> bool:
    """Whether a path belongs to the web page."""
    return path in ("/", "/ui") or path.startswith("/ui/")


def page_response(request: Request) -> Response:
    """The answer to a request for such a path. Raises: HttpError."""
    if request.method not in ("GET", "HEAD"):
        raise HttpError(405, "Invalid method", "this path allows GET")
    path, query = request.scope["path"], request.scope["query_string"].decode("latin-1")
    if path == "/":
        return RedirectResponse(f"/ui/?{query}" if query else "/ui/")
    file = _files().get(path.removeprefix(_ASSETS) if path.startswith(_ASSETS) else "index.html")
    if file is None:
        raise HttpError(404, "the web UI has no such file")
    headers = _HEADERS | {"ETag": file.etag}
    if request.headers.get("if-none-match") == file.etag:
        return Response(status_code=304, headers=headers)
    if "gzip" in request.headers.get("accept-encoding", ""):
        return Response(file.compressed, 200, headers | {"Content-Encoding": "gzip"}, file.media_type)
    return Response(file.plain, 200, headers, file.media_type)


@cache
def _files() -> dict[str, _File]:
    """All files by name, so that no request names a path on the disk."""
    found = {}
    severities = to_json(list(SEVERITY_OF.items()))
    for path in Path(__file__).with_name("web").iterdir():
        if path.suffix in _TYPES:
            data = path.read_bytes().replace(b"const RESOURCES = []", b"const RESOURCES = " + _resources())
            data = data.replace(b"SEVERITY_OF = new Map([])", b"SEVERITY_OF = new Map(%b)" % severities)
            data = data.replace(
                b"ISOLATING_DRIVERS = []", b"ISOLATING_DRIVERS = " + to_json(ISOLATING_DRIVERS)
            )
            etag = f'W/"{hashlib.sha256(data).hexdigest()[:20]}"'
            found[path.name] = _File(data, gzip.compress(data, 6, mtime=0), _TYPES[path.suffix], etag)
    return found


def _resources() -> bytes:
    """What web/resources.js needs to show the table of each plain resource."""
    return to_json([
        {"title": each.title, "plural": each.plural, "path": each.table.replace("_", "-"),
         "route": str(each.list.http).removeprefix("GET /v1/"), "operation": each.list.name,
         "columns": [{"title": label_of(field), "field": field, "member": wire_name(field)}
                     for field in (each.key, *each.columns)]}
        for each in PLAIN_RESOURCES
    ])  # fmt: skip
