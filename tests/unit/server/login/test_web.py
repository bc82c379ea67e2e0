"""Requests to an identity provider, over real connections."""

import pytest

from daemon.model.errors import Unavailable
from daemon.server.login import web
from tests.support.webkit import Answer, Web, serving

pytestmark = pytest.mark.real_time


async def test_answers_have_limits(monkeypatch):
    pages = {
        "/keys": b'{"keys": []}',
        "/moved": Answer(b"", 302, {"Location": "/keys"}),
        "/huge": b" " * (web.BYTES_MAX + 1),
        "/deep": b"[" * 100_000,
        "/short": Answer(b"{}", headers={"Content-Length": "9"}),
        "/silent": lambda handler: handler.server.over.wait() and None,
    }
    with serving(Web(pages)) as site:
        assert await web.fetch("keys", f"{site.url}/keys?a=b", "") == (200, {"keys": []})
        assert await web.fetch("keys", f"{site.url}/moved", "") == (302, {})
        for path, said in (("huge", "more than"), ("deep", "not a JSON object"), ("short", "not valid HTTP")):
            with pytest.raises(Unavailable, match=said) as caught:
                await web.fetch("keys", f"{site.url}/{path}", "")
            assert site.url not in str(caught.value)
        monkeypatch.setattr(web, "FETCH_S", 0.05)
        with pytest.raises(Unavailable, match="no complete response"):
            await web.fetch("keys", f"{site.url}/silent", "")
        assert site.paths[:3] == ["/keys?a=b", "/moved", "/huge"]
