"""docs/manual/production.md from its second step to its end, on three machines.

Pebble stands in for Let's Encrypt. The machines share their files and their init system, so they get `-dir`.
"""

import os
import re
import shlex
import shutil

import pytest

from tests import ROOT
from tests.support.harness import wait_for
from tests.support.ingress import APP, Pebble
from tests.support.members import ENCAMP, members

STEP = re.compile(r"(.*?)^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
NEEDED = "caddy", "pebble", "restic", "runc", "/usr/lib/postgresql/15/bin/psql", "/usr/bin/python3"


@pytest.mark.long
@pytest.mark.root
@pytest.mark.timeout(900)
@pytest.mark.skipif(not all(map(shutil.which, NEEDED)), reason=f"needs {NEEDED}")
def test_the_guide_works_as_written(tmp_path_factory):
    with members(tmp_path_factory.mktemp("m"), 4) as (*machines, outside):
        first, pebble = machines[0], Pebble(outside, 86400)
        pebble.point("shop.example.com", *machines)
        (first.home / "root.pem").write_text(pebble.root)
        (outside.home / "backups").mkdir()
        outside.shell("sh", "-c", f"python3 -P {APP} 80 hooks >/dev/null 2>&1 &")
        page = (ROOT / "docs/manual/production.md").read_text().partition("\n## 2.")[2]
        for theirs, ours in {
            '"/mnt/backups/encamp"': f'"{outside.home}/backups"\nlocal = true',
            "https://hooks.example.com": f"http://{outside.ip}",
            "ingress acme": f"ingress acme {shlex.join(pebble.options)}",
            "\ncurl ": f"\ncurl -sS --noproxy '*' --cacert root.pem --resolve shop.example.com:443:{machines[2].ip} ",
        }.items():
            assert theirs in page
            page = page.replace(theirs, ours)
        for each in machines:
            each.add_settings(f'client {{ bridge_network_name = "e{os.getpid()}{each.name}" }}')
        first.env |= {"ENCAMP_ADDR": f"ipc://{first.dir}/data/agent.sock", "no_proxy": "*"}

        def typed(machine, line):
            if re.match("encamp cluster (init|join)", line):
                line += f" -dir {machine.dir} -name {machine.name}"
            said = machine.shell("sh", "-c", f'encamp() {{ {shlex.join(ENCAMP)} "$@"; }}; {line} 2>&1')
            print(f"{machine.name}# {line}\n{said}")
            return said

        output = token = ""
        for before, language, block in STEP.findall(page):
            if language == "console":
                for number, line in re.findall(r"m(\d)# (.*)", block):
                    output = typed(machines[int(number) - 1], line.replace("encamp-token-...", token))
                    token = output.split()[-1] if "cluster token" in line else token
            elif language == "shell":
                *_, output = (typed(first, line) for line in block.splitlines())
            elif language == "text":
                assert output.endswith(block)
            else:
                (first.home / re.findall(r"as `([\w.-]+)`", before)[-1]).write_text(block)
        outside.run(*re.search(r"encamp (context import \S+)", output)[1].split())
        wait_for("Alice's view", lambda: "ready" in outside.run("route", "list"))
