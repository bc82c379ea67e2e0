"""Takes pictures of the web page. `python -m contrib.pictures.web` takes those of the documentation, as root."""

import re
import tempfile
from pathlib import Path
from typing import Any

from PIL import Image

from contrib.pictures.small_cluster import Site, small_cluster
from tests import ROOT
from tests.support.blog import blog_site
from tests.support.browser import chromium
from tests.support.own_network import own_network

#: name -> the width, and the colour scheme.
STYLES = {"light": (1280, "light"), "dark": (1280, "dark"), "phone": (390, "light")}
_LISTS = "alerts jobs allocations deployments evaluations services routes variables clients topology servers"
_JOB, _VARIABLE = "jobs/{job}@default", "variables/var/nomad/jobs/web@default"
#: name -> the path below /ui/, and the buttons to press there.
VIEWS = {
    "sign-in": ("",),
    "overview": ("",),
    **{name: (name,) for name in _LISTS.split()},
    "job": (_JOB,),
    "job-waiting": ("jobs/checkout@default",),
    "job-blocked": ("jobs/{blocked}@default",),
    "job-parameterized": ("jobs/export@default",),
    **{
        f"job-{tab}": (f"{_JOB}/{tab}",)
        for tab in (
            "environment",
            "once",
            "allocations",
            "usage",
            "versions",
            "definition",
            "deployments",
            "evaluations",
            "services",
        )
    },
    "run": ("jobs/run",),
    "plan": (f"{_JOB}/edit", "Plan"),
    "allocation": ("allocations/{ID}",),
    "logs": ("allocations/{ID}/logs",),
    "files": ("allocations/{ID}/fs",),
    "file": ("allocations/{ID}/fs?path=alloc/logs/server.stdout.0",),
    "node": ("clients/{NodeID}",),
    "evaluation": ("evaluations/{EvalID}",),
    "service": ("services/web-app@default",),
    "variable": (_VARIABLE, "Show"),
    "variable-edit": (_VARIABLE, "Edit"),
    "variable-new": ("variables/new",),
    "account": ("settings/tokens",),
    "not-found": ("nothing",),
    "dialog-keys": ("", "Keys"),
    **{f"dialog-{verb.lower()}": (_JOB, verb) for verb in ("Stop", "Restart", "Scale", "Promote", "Delete")},
    "dialog-dispatch": ("jobs/export@default", "Dispatch"),
    "dialog-revert": (f"{_JOB}/versions", "Revert"),
    "dialog-drain": ("clients/{NodeID}", "Drain"),
    "dialog-delete-variable": (_VARIABLE, "Delete"),
}


def take(site: Site, directory: Path, wanted: str = "") -> None:
    """Write STYLE-NAME.png for each view whose name matches `wanted`."""
    token = site.environment["ENCAMP_TOKEN"]
    with chromium() as browser:
        page = browser.new_page(viewport={"width": 1280, "height": 800})
        page.on("pageerror", lambda error: print(page.url, error))
        route = site.url.replace("/ui/", f"/v1/job/{site.job}/allocations")
        alloc = page.request.get(route, headers={"X-Nomad-Token": token}).json()[0]
        names = alloc | {"job": site.job, "blocked": "images"}
        page.goto(site.url)
        for name in filter(re.compile(wanted).search, VIEWS):
            path, *buttons = VIEWS[name]
            secret = "" if name == "sign-in" else token
            page.evaluate("secret => localStorage.setItem('encamp.token', secret)", secret)
            page.goto(site.url + path.format_map(names))
            page.wait_for_selector("h1")
            if name == "plan":
                text = page.get_by_label("Job file")
                text.fill(re.sub(r'(?i)(count"?\s*[=:] )\d+', r"\g<1>5", text.input_value()))
            for button in buttons:
                page.get_by_role("button", name=button, exact=True).first.click()
            # measurements and logs arrive after the view
            page.wait_for_timeout(4500 if name in ("allocation", "node", "plan") else 700)
            _in_all_styles(page, directory, name)


def take_page(url: str, directory: Path, name: str) -> None:
    """The same for one URL."""
    with chromium() as browser:
        page = browser.new_page()
        page.goto(url)
        page.wait_for_selector("h1")
        _in_all_styles(page, directory, name)


def _in_all_styles(page: Any, directory: Path, name: str) -> None:
    for style, (width, scheme) in STYLES.items():
        page.set_viewport_size({"width": width, "height": 800})
        page.emulate_media(color_scheme=scheme)
        page.screenshot(path=directory / f"{style}-{name}.png")
    page.set_viewport_size({"width": 1280, "height": 800})


def _take_application(directory: Path) -> Path:
    """The page of a Compose project after two releases, a backup and a rehearsal."""
    picture = directory / "application.png"
    with own_network(), blog_site(directory) as blog, chromium() as browser:
        agent = blog.agent
        for greeting in ("hello", "howdy"):
            blog.deploy(greeting)
        where = ("-token", agent.token, "-namespace", "shop")
        agent.run("volume", "backup", *where, "shop-blog-data")
        agent.run("job", "rehearse", *where, "shop-blog", limit_s=180)
        page = browser.new_page(viewport={"width": 1280, "height": 936})
        page.goto(agent.run("ui", "-show-url", *where, "shop-blog").stdout.strip())
        page.get_by_text("passed").wait_for()
        page.screenshot(path=picture)
    return picture


def _publish(picture: Path, name: str) -> None:
    """With few colours, to keep the file small."""
    image = Image.open(picture).quantize(256, Image.Quantize.MAXCOVERAGE, kmeans=3)
    image.save(ROOT / f"docs/images/web-{name}.png", optimize=True)


def main() -> None:
    with tempfile.TemporaryDirectory() as top:
        with small_cluster() as site:
            take(site, Path(top), "^overview$")
        _publish(Path(top, "light-overview.png"), "overview")
        _publish(_take_application(Path(top)), "application")


if __name__ == "__main__":
    main()
