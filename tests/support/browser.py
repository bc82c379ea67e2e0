"""Headless Chromium, for the tests, the benchmark and the pictures of the web page."""

import shutil
from contextlib import contextmanager

#: without them, Chromium contacts its makers.
_QUIET = """--disable-gpu --disable-quic --no-first-run --disable-background-networking --disable-component-update
    --disable-sync --no-proxy-server""".split()


@contextmanager
def chromium(path=None, *, host_names=()):
    """The system's browser, or that at `path`. It reaches only loopback addresses and `host_names`.

    Playwright is imported only here, so that other tests do not need it.
    """
    from playwright.sync_api import sync_playwright

    path = path or shutil.which("chromium") or shutil.which("chromium-browser")
    assert path, "Chromium is missing: `make browser` installs it"
    with sync_playwright() as playwright:
        reachable = "".join(f", EXCLUDE {host}" for host in ("127.0.*", "127.5.*", *host_names))
        flags = [*_QUIET, f"--host-resolver-rules=MAP * ~NOTFOUND{reachable}"]
        browser = playwright.chromium.launch(executable_path=path, args=flags)
        try:
            yield browser
        finally:
            browser.close()
