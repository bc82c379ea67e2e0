"""Mistakes in the lists, the event stream and the search of the HTTP API."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_EVENTS = ("tests/unit/server/http/test_event_routes.py",)
_SEARCH = ("tests/unit/server/http/test_search_routes.py",)
_LISTING = ("tests/unit/server/http/test_listing.py",)
_WEB = ("tests/unit/http/test_web_page.py",)

MUTATIONS = [
    Mutation(
        "daemon/server/endpoints/events.py", "not self._may_see(topic.capability, found)", "False", _EVENTS
    ),
    Mutation("daemon/server/endpoints/events.py", "if reader.is_proxy:", "if False:", _EVENTS),
    Mutation(
        "daemon/server/endpoints/search.py", "is not None and row.namespace in spaces", "is not None", _SEARCH
    ),
    Mutation("daemon/http/listing.py", "return [], token, True", "return [], after, True", _LISTING),
    Mutation("daemon/http/routes/views.py", "zlib.Z_SYNC_FLUSH", "zlib.Z_NO_FLUSH", _WEB),
    Mutation("daemon/http/web_page.py", "headers = _HEADERS | ", "headers = ", _WEB),
]
