"""The files of the web page, and the route of its lists. tests/interop/test_web_page.py uses it in a browser."""

import asyncio
import gzip
import json
import re
import zlib

import pytest

from daemon.agent.http_setup import HttpSetup
from daemon.api.access import Role
from daemon.cli.views.volumes import STEPS
from tests import ROOT
from tests.support.aclkit import WITH_ACLS
from tests.support.httpkit import HttpKit
from tests.support.serverkit import Kit

FILES = sorted((ROOT / "daemon/http/web").iterdir())


def job(name):
    task = {"Name": "t", "Driver": "mock_driver"}
    return {"Job": {"ID": name, "TaskGroups": [{"Name": "g", "Tasks": [task]}]}}


@pytest.fixture
async def kit(request):
    kit = await (Kit(WITH_ACLS) if hasattr(request, "param") else Kit()).start()
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 2)
    yield kit
    await kit.close()


async def test_the_page_can_be_switched_off(kit):
    http = HttpKit(kit, setup=HttpSetup(agent="", sockets=(), address="127.0.0.1", serves_ui=False))
    for path in ("/", "/ui/jobs", "/ui/assets/main.js"):
        status, text = await http.refusal("GET", path)
        assert status == 404 and "ui { enabled = false }" in text
    assert await http.get("/v1/jobs") == []


async def test_a_closed_cluster_serves_the_page_and_no_data(kit):
    http = HttpKit(kit, Role.HTTP)
    for path in ("/ui", "/ui/", "/ui/jobs/a%2Fb@default/versions"):
        answer = await http.send("GET", path)
        assert answer.status == 200 and answer.text.startswith("<!doctype html>")
        policy = answer.headers["content-security-policy"]
        assert (
            "default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy
        )
    status, text = await http.refusal("GET", "/v1/encamp/view")
    # the page recognizes this refusal by the setting that it names
    assert status == 403 and 'access = "open"' in text
    assert (await http.send("GET", "/?ott=1")).headers["location"] == "/ui/?ott=1"
    assert (await http.send("PUT", "/ui/")).status == 405
    assert (await http.send("GET", "/ui/", headers={"host": "other.example"})).status == 403
    for name in ("../web_page.py", "%2e%2e/app.py", "", "missing.js"):
        assert (await http.send("GET", f"/ui/assets/{name}")).status == 404


async def test_every_view_is_small_and_its_files_are_sent_once(kit):
    http, sizes = HttpKit(kit), {}
    for file in FILES:
        path = f"/ui/assets/{file.name}"
        answer = await http.send("GET", path, headers={"accept-encoding": "gzip"})
        if file.name == "format.js":
            assert b'["reverted","warn"]' in gzip.decompress(answer.body)
        elif file.name == "page.js":
            assert b'ISOLATING_DRIVERS = ["exec",' in gzip.decompress(answer.body)
        elif file.name != "resources.js":
            assert gzip.decompress(answer.body) == file.read_bytes(), "only those are generated"
        sizes[file.name] = len(answer.body)
        assert (await http.send("GET", path, headers={"if-none-match": answer.headers["etag"]})).status == 304
    texts = {file.name: file.read_text() for file in FILES if file.suffix == ".js"}

    def needed_by(module):
        imported = re.findall(r'(?m)^import .* from "\./(.+)";$', texts[module])
        return {module}.union(*map(needed_by, imported))

    frame = needed_by("main.js") | (sizes.keys() - texts.keys())
    for module in texts:
        assert sum(sizes[name] for name in frame | needed_by(module)) < 70_000, module


def test_the_modules_import_what_exists_and_parse_no_markup():
    texts = {file.name: file.read_text() for file in FILES if file.suffix == ".js"}
    for name, text in texts.items():
        assert not re.search(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\(", text), name
        for names, module in re.findall(r'^import \{ (.+) \} from "\./(.+)";$', text, re.MULTILINE):
            exported = re.findall(r"^export (?:async )?\w+ (\w+)", texts[module], re.MULTILINE)
            assert set(names.split(", ")) <= set(exported), (name, module)


def test_the_steps_of_a_volume_have_the_words_of_the_command():
    text = (ROOT / "daemon/http/web/volumes.js").read_text()
    assert dict(re.findall(r'^  "(.+)": "(.+)",$', text, re.MULTILINE)) == STEPS


async def test_a_table_is_searched_sorted_and_paged(kit):
    http = HttpKit(kit)
    for name in ("a1", "a2", "a3", "b1"):
        await http.put("/v1/jobs", job(name))
    answer = await http.send(
        "GET", "/v1/encamp/view?search=^a&sort=id&reverse&start=2&count=5&columns=id,type&counts"
    )
    frame = json.loads(answer.body)
    assert (frame["Columns"], frame["Rows"]) == (["id", "type"], [["a1", "service"]])
    assert (frame["Matching"], frame["Total"], sum(frame["Overview"]["Jobs"].values())) == (3, 4, 4)
    assert not json.loads((await http.send("GET", "/v1/encamp/view")).body)["Overview"]["Jobs"]
    assert (await http.send("GET", "/v1/encamp/view?count=many")).status == 400


async def test_each_change_of_a_followed_table_can_be_unpacked_at_once(kit):
    http, unpacker, text = HttpKit(kit), zlib.decompressobj(31), bytearray()
    following = asyncio.create_task(
        http.send(
            "GET",
            "/v1/encamp/view?follow&columns=id",
            headers={"accept-encoding": "gzip"},
            on_chunk=lambda chunk: text.extend(unpacker.decompress(chunk)),
        )
    )
    await kit.until("the first frame", lambda: b'"Rows":[]' in text)
    await http.put("/v1/jobs", job("new"))
    await kit.until("the change", lambda: b'"Rows":[["new"]]' in text)
    following.cancel()
    await asyncio.wait([following])


@pytest.mark.parametrize("kit", ["acl"], indirect=True)
async def test_a_table_has_only_what_the_token_may_read(kit):
    http = HttpKit(kit, Role.HTTP)
    root = (await http.put("/v1/acl/bootstrap"))["SecretID"]
    await http.put("/v1/namespace/a", {"Name": "a"}, token=root)
    await http.put(
        "/v1/acl/policy/a", {"Name": "a", "Rules": 'namespace "a" { policy = "read" }'}, token=root
    )
    token = (await http.put("/v1/acl/token", {"Type": "client", "Policies": ["a"]}, token=root))["SecretID"]
    await http.put("/v1/jobs?namespace=a", job("ours"), token=root)
    await http.put("/v1/jobs", job("theirs"), token=root)
    seen = (await http.send("GET", "/v1/encamp/view?namespace=*", token=token)).text
    assert "ours" in seen and "theirs" not in seen
    anonymous = (await http.send("GET", "/v1/encamp/view?namespace=*")).text
    assert "ours" not in anonymous and "theirs" not in anonymous
