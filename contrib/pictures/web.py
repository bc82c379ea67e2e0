"""Takes pictures of the web page: `python -m contrib.pictures.web` for the README, with `-all DIR` of every view.

The cluster is real: a server and three nodes on this machine, with a few jobs that are in trouble.
"""

from __future__ import annotations

import argparse
import os
import tempfile
from contextlib import nullcontext
from pathlib import Path

from PIL import Image

from contrib.cluster.local import LocalCluster
from tests import ROOT
from tests.support.browser import chromium
from tests.support.harness import wait_for
from tests.support.own_network import own_network

_SERVE = "i=0; while :; do i=$((i+1)); echo $(date +%T) GET /cart/$i 200; seq $((i % 5))00000 >/dev/null; sleep 1; done"
_FAIL = "echo 'could not connect to db-2:5432: connection refused' >&2; exit 1"
_NODE = "client {\n  cpu_total_compute = 8000\n  memory_total_mb = 8192\n"
_STYLES = {
    "light": {"viewport": {"width": 1280, "height": 800}},
    "dark": {"viewport": {"width": 1280, "height": 800}, "color_scheme": "dark"},
    "phone": {"viewport": {"width": 390, "height": 800}},
}


def _group(name: str, count: int, memory: int, script: str = _SERVE, more: str = "") -> str:
    return f"""
  group "{name}" {{
    count = {count}
    {more}
    network {{
      port "http" {{}}
    }}
    service {{
      name     = "${{JOB}}-{name}"
      port     = "http"
      provider = "nomad"
      tags     = ["internal"]
    }}
    task "server" {{
      driver = "raw_exec"
      config {{
        command = "/bin/sh"
        args    = ["-c", "{script}"]
      }}
      resources {{
        cpu    = {memory // 2}
        memory = {memory}
      }}
    }}
  }}
"""


def _fill(cluster: LocalCluster) -> None:
    def run(name: str, body: str, *options: str, canary: int = 0) -> None:
        path = cluster.directory / f"{name}.hcl"
        update = (
            f'  update {{\n    min_healthy_time = "1s"\n    max_parallel = 6\n    canary = {canary}\n  }}\n'
        )
        path.write_text(f'job "{name}" {{\n{update}{body}}}\n')
        done = cluster.run("job", "run", *options, str(path))
        assert done.returncode == 0, done.stderr

    def after(group: str) -> str:
        return f'depends_on {{\n      group = "{group}"\n    }}'

    run("web", _group("app", 4, 512), canary=1)
    run("web", _group("app", 4, 768), "-detach", canary=1)
    for name, count, memory in (("billing", 2, 1024), ("search", 3, 1536), ("sessions", 3, 256)):
        run(name, _group("api", count, memory), "-detach")
    run("images", _group("resize", 2, 12_000), "-detach")
    shop = _group("db", 1, 512, _FAIL) + _group("api", 2, 256, more=after("db"))
    run("checkout", shop + _group("front", 2, 256, more=after("api")), "-detach")
    cluster.run("var", "put", "nomad/jobs/web", "user=shop", "password=example")
    wait_for("the canary", lambda: "promoted" in cluster.run("job", "why", "web").stdout)


def _views(cluster: LocalCluster) -> dict[str, str]:
    alloc = cluster.read("job", "status", "-json", "web")["Allocations"][0]
    lists = "jobs allocations deployments evaluations services variables clients topology servers jobs/run"
    return {name.replace("/", "-"): name for name in lists.split()} | {
        "overview": "",
        **{f"job-{name}": f"jobs/{name}@default" for name in ("web", "checkout", "images")},
        **{f"job-{tab}": f"jobs/web@default/{tab}" for tab in ("versions", "definition", "edit")},
        **{
            f"alloc{tab.replace('/', '-')}": f"allocations/{alloc['ID']}{tab}" for tab in ("", "/logs", "/fs")
        },
        "node": f"clients/{alloc['NodeID']}",
        "evaluation": f"evaluations/{alloc['EvalID']}",
        "service": "services/web-app@default",
        "variable": "variables/var/nomad/jobs/web@default",
    }


def take(url: str, views: dict[str, str], directory: Path, styles: tuple[str, ...] = tuple(_STYLES)) -> None:
    """Write STYLE-NAME.png for each view, whose path follows `url`."""
    with chromium() as browser:
        page = browser.new_page()
        page.on("pageerror", lambda error: print(page.url, error))
        for name, path in views.items():
            page.goto(url + path)
            page.wait_for_selector("h1")
            if name == "job-edit":
                page.get_by_label("Job file").fill(
                    page.get_by_label("Job file").input_value().replace("768", "900")
                )
                page.get_by_role("button", name="Plan").click()
            # measurements and logs arrive after the view
            page.wait_for_timeout(4500 if name in ("alloc", "node") else 400)
            for style in styles:
                page.set_viewport_size(_STYLES[style]["viewport"])
                page.emulate_media(color_scheme=_STYLES[style].get("color_scheme", "light"))
                page.screenshot(path=directory / f"{style}-{name}.png")
            page.set_viewport_size(_STYLES["light"]["viewport"])


def main() -> None:
    """Start the cluster, take the pictures, clean up."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-all", type=Path, metavar="DIR")
    everything = parser.parse_args().all
    with own_network() if os.geteuid() == 0 else nullcontext(), tempfile.TemporaryDirectory() as top:
        cluster = LocalCluster(Path(top), servers=1, nodes=3)
        cluster.write()
        try:
            for name, member in cluster.members.items():
                config = member.place / "agent.hcl"
                access = 'http { access = "open" }\n' if name in cluster.servers else ""
                config.write_text(config.read_text().replace("client {\n", _NODE) + access)
                member.start()
            wait_for("the nodes", lambda: cluster.ready_nodes() == len(cluster.nodes))
            _fill(cluster)
            url = cluster.run("ui", "-show-url").stdout.strip()
            if everything:
                take(url, _views(cluster), everything)
            else:
                take(url, {"web": ""}, Path(top), ("light",))
                few_colours = Image.open(Path(top, "light-web.png")).quantize(
                    256, Image.Quantize.MAXCOVERAGE, kmeans=3
                )
                few_colours.save(ROOT / "docs/images/web-overview.png", optimize=True)
        finally:
            cluster.stop()


if __name__ == "__main__":
    main()
