"""`make site`, read in Chromium."""

import re
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from contrib.site.build import build
from tests import ROOT
from tests.support.browser import chromium

PATHS = {
    "Deploy an application": "Deploy your own code",
    "Move a Compose server": "Move a Compose server",
    "Come from Nomad": "Migrate from Nomad",
    "Run batch work": "Batch work",
}


@pytest.fixture
def url(tmp_path):
    build(ROOT, tmp_path)
    with ThreadingHTTPServer(
        ("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path)
    ) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


def test_a_reader_finds_pages_and_asks_no_other_host(url, tmp_path):
    requests = []
    with chromium() as browser:
        page = browser.new_page()
        page.on("request", lambda request: requests.append(request.url))
        for link, title in PATHS.items():
            page.goto(url)
            page.locator("article table").first.get_by_role("link", name=link).click()
            page.get_by_role("heading", level=1, name=title).wait_for()

        page.locator(".sidebar-tree").get_by_role("link", name="Store data").click()
        page.locator("article").get_by_role("link", name="Backups").click()
        page.get_by_role("heading", name="Restore in place").wait_for()

        page.get_by_placeholder("Search").fill("wireguard nat")
        page.keyboard.press("Enter")
        page.locator("#search-results a[href*='private-network.html']").first.wait_for()
    assert [request for request in requests if not request.startswith(url)] == []

    # the pages that were not visited
    remote = re.compile(r"""(\bsrc=|<link [^>]*href=|url\(|@import )["']?(https?:)?//""")
    files = [path for suffix in ("html", "css", "svg") for path in tmp_path.rglob(f"*.{suffix}")]
    assert len(files) > 100
    assert [path.name for path in files if remote.search(path.read_text())] == []


def test_each_broken_link_fails_the_build(tmp_path):
    (tmp_path / "docs").mkdir()
    for name in ("ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"):
        (tmp_path / name).write_text("# Title\n")
    (tmp_path / "docs/README.md").write_text(
        "# Manual\n\n## Start\n\n| page | a |\n| - | - |\n| [A](a.md) | b |\n"
    )
    (tmp_path / "docs/a.md").write_text(
        "# A\n\n[1](gone.md) [2](unlisted.md#renamed) ![3](lost.png) [4](#nowhere)\n"
    )
    (tmp_path / "docs/unlisted.md").write_text("# Unlisted\n")

    with pytest.raises(SystemExit) as refusal:
        build(tmp_path, tmp_path / "site")
    for cause in ("gone", "renamed", "lost.png", "nowhere", "unlisted.md: WARNING"):
        assert cause in str(refusal.value)
    assert not (tmp_path / "site").exists()


def test_a_folder_with_other_files_is_not_replaced(tmp_path):
    (tmp_path / "notes.txt").write_text("mine")
    with pytest.raises(SystemExit, match="not a site"):
        build(ROOT, tmp_path)
    assert (tmp_path / "notes.txt").read_text() == "mine"
