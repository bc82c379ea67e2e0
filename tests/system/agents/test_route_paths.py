"""No spelling of a path passes the `allow` or `basic_auth` of its route, however the application reads it."""

import base64
import itertools
import posixpath
import re
import shutil
from urllib.parse import unquote

import pytest

from tests.support.ingress import CADDY, Browser, form_cluster, routed

pytestmark = [pytest.mark.root, pytest.mark.skipif(not shutil.which(CADDY), reason="needs Caddy")]

PASSWORD = {"Authorization": "Basic " + base64.b64encode(b"ann:secret").decode()}
ROUTES = {
    "/admin": 'basic_auth = "nomad/jobs/shop"',
    "/admin/open": "",
    "/s/t": "strip_path = true",
    "/k": "strip_path = true",
    "/x/lan": 'allow = ["192.0.2.0/24"]',
}
SEGMENTS = (
    "admin",
    "ADMIN",
    "%61dmin",
    "open",
    "OPEN",
    "open.",
    "x",
    "lan",
    "..",
    ".",
    "%2e%2E",
    "%7B",
    "%7D",
)
SEPARATORS = ("/", "//", "%2F", "\\", ";a%2Fb/")
#: what web servers and frameworks do to a path before they choose a handler. Each does some of it.
STEPS = (
    lambda path: re.sub("^//+[^/]*", "", path),
    lambda path: re.sub(";[^/]*", "", path),
    unquote,
    str.lower,
    lambda path: path.replace("\\", "/"),
    lambda path: re.sub(";[^/]*", "", path),
    lambda path: re.sub("/+", "/", path),
    posixpath.normpath,
)


def readings(path):
    found = {path}
    for step in STEPS:
        found |= {step(reading) for reading in found}
    return found


def is_protected(path):
    return f"{path}/".startswith(("/admin/", "/x/lan/")) and not f"{path}/".startswith("/admin/open/")


def spellings():
    for first, second in itertools.product(SEGMENTS, repeat=2):
        for separator in SEPARATORS:
            for end in ("", "/admin", "%2Fx"):
                yield f"/{first}{separator}{second}{end}"
    for start in ("//x", "///x", "//x%2Fy", "/%2Fx", "//%2Fx", "/%2Fx|", "/;%2Fx", "/;%0a%2Fx"):
        yield f"{start}/admin"
    yield from ("/admin/{/../../x}", "/;a/admin", "/\\admin", "/admin/%ff/../..", "/admin;%0a/x")


def test_a_protected_path_is_protected_in_every_spelling(machines):
    node, *_, desk = machines
    form_cluster(node)
    node.as_root("var", "put", "nomad/jobs/shop", "ann=secret")
    blocks = 'tls = "none"'
    for path, rule in ROUTES.items():
        blocks += f'\n}}\nroute {{\nhost = "shop.example.com"\ntls = "none"\npath = "{path}"\n{rule}'
    blocks += '\n}\nroute {\nhost = "shop.example.com"\ntls = "cluster"\npath = "/tls"\n' + ROUTES["/admin"]
    node.as_root("job", "run", "-", stdin=routed(route=blocks))
    shop = Browser(desk, node)
    shop.wait(200, "/admin", **PASSWORD)

    responses = [shop.ask(path) for path in spellings()]
    shop.close()
    forwarded = [response["path"] for response in responses if response["status"] == 200]
    assert [path for path in forwarded if any(map(is_protected, readings(path)))] == []
    assert {response["status"] for response in responses} == {200, 400, 401, 403}

    for path in ("/a/../b", "/a/..%2Fb", "/a/%2e", "/a/..;/b", "/a\\..\\b", "/admin/./x"):
        assert shop.once(path, **PASSWORD)["status"] == 400, path
    for path in ("/a%2Fb", "/.well-known/a..b/...", "/a?next=/../b", "/admins", "/a;b//c", "/admin/open?a"):
        assert shop.once(path).get("path") == path
    for path in ("/admin;a", "/admin/OPEN", "/admin/a%2Fb"):
        assert shop.once(path, **PASSWORD).get("path") == path
    for target in ("x:http://shop.example.com/admin", "x:admin", "http:\\admin", "*"):
        assert shop.once(target)["status"] == 400, target
    for target in ("http://shop.example.com/admin", "x:/admin", "http://shop.example.com//admin"):
        assert shop.once(target)["status"] == 401, target
    for path in ("/%2fs/t/a", "/s%2Ft/a", "/s/%2Ft/a", "/s//%2F/t/a", "/s/t%2Fa", "//%2F/s/t/a"):
        assert shop.once(path)["status"] == 400, path
    for path in ("/s/t/a%2Fb", "//S//t/a%2Fb", "/%73/%74/a%2Fb"):
        assert shop.once(path).get("path") == "/a%2Fb", path
    assert shop.once("/%E2%84%AA/a")["status"] == 400
    assert shop.once("/k/%C3%A9?%2F").get("path") == "/%C3%A9?%2F"
    assert shop.once("///a%2Fb//c?d//e")["path"] == "/a%2Fb//c?d//e"
    assert shop.once("/tls;a")["location"] == "https://shop.example.com/tls;a"
    secure = Browser(desk, node, ca=node.as_root("ingress", "ca"))
    assert [secure.once(path)["status"] for path in ("/tls;a", "/tls/../x", "/x")] == [401, 400, 200]
