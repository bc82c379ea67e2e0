"""What the official Compose files of popular applications ask for, as under Docker Compose."""

import os
from pathlib import Path

import pytest

from tests.interop.stacks import compared, compose, encamp, engine, loopback_only
from tests.support.own_network import HERE, needs_networks

__all__ = ["compose", "encamp", "engine", "loopback_only"]
pytestmark = [pytest.mark.long, pytest.mark.root, needs_networks, pytest.mark.timeout(900)]

IDLE = "image: $BUSYBOX, init: true, restart: always, command: sleep 9999"
SHARED = f"""
x-common: &common {{{IDLE}, environment: {{VERSION: $VERSION}}}}
services:
  writer: {{<<: *common, user: "1000", volumes: ["./app.db:/app.db", "./settings:/settings", "./repos:/repos"]}}
  reader: {{<<: *common, volumes: ["./settings:/settings:ro", "./repos/a:/a:ro", "/etc/passwd:/host:ro"]}}
--- app.db
--- settings/app.conf
given
"""


@compared
def test_writable_relative_files_are_shared_and_outlast_an_update(site):
    folder = Path(site.write("app", SHARED)).parent
    (folder / "repos/a").mkdir(parents=True)
    for name in ("app.db", "settings", "settings/app.conf", "repos", "repos/a"):
        os.chown(folder / name, 1000, 1000)
    site.up("app", VERSION=1)
    site.sh("app/writer", "echo written | tee -a /app.db /settings/app.conf /repos/a/file")
    site.up("app", VERSION=2)
    site.expect("written", site.sh, "app/writer", "cat /app.db")
    site.expect("given\nwritten\nwritten", site.sh, "app/reader", "cat /settings/app.conf /a/file")
    site.observe(site.sh("app/reader", "head -1 /host"))


KEYS = f"""
services:
  web:
    {{{IDLE.replace("sleep 9999", "httpd -f -h /run")}, tmpfs: "/run:exec,uid=1000", ports: ["{HERE}:80:80"],
      volumes: ["tools:/bin:ro", "certs:/certs:ro", "./missing:/missing:ro", "bound:/bound"], container_name: front}}
  client: {{{IDLE}, dns: [192.0.2.53]}}
volumes:
  tools:
  certs:
  bound: {{driver_opts: {{type: none, o: bind, device: $FOLDER}}}}
"""


@compared
def test_read_only_volumes_tmpfs_options_name_servers_and_addresses(site):
    site.up("app", KEYS, FOLDER=site.folder)
    script = "cp /bin/busybox /run; /run/busybox stat -c %u /run >/run/index.html; ls /certs /missing /bound"
    site.observe(site.sh("app/web", script))
    site.expect("1000", site.get, 80)
    site.expect("1000", site.sh, "app/client", "wget -qO- http://front/")


@compared
def test_sixty_services_fit_on_a_small_machine(site):
    names = [f"s{number}" for number in range(60)]
    site.up("app", "services:\n" + "".join(f"  {name}: {{{IDLE}}}\n" for name in names))
    site.expect(names, site.running, "app", *names)
