"""The Python client with the contexts that `cluster init` and `cluster invite` write, while a server is lost."""

import json
import sys

import pytest

from tests.support.client_kit import CLIENT, manual_blocks, write_files
from tests.support.harness import wait_for

pytestmark = [pytest.mark.root, pytest.mark.runc, pytest.mark.long, pytest.mark.timeout(400)]

PROGRAM = """
import sys
from encamp_client import Client

with Client(sys.argv[1]) as client:
    command = ["sh", "-c", 'cat note > "out/$0"']
    job = client.batch(command, inputs=["a", "b"], folder="project", output="out", memory=64)
    print(client.wait(job, timeout=120).succeeded)
"""


def results_of_a_run(machine, context, note):
    write_files({"project/note": note}, machine.home)
    assert machine.shell("env", f"PYTHONPATH={CLIENT}", sys.executable, "-c", PROGRAM, context) == "2\n"
    return [path.read_text() for path in (machine.home / "project/out").iterdir()]


def test_a_user_continues_when_the_first_server_of_the_context_is_lost(machines):
    first, second, third, user = machines
    first.set_up("init")
    assert results_of_a_run(first, "admin", "alone") == ["alone"] * 2

    for machine in (second, third):
        machine.set_up("join", first.token("-role", "server"))
    wait_for("three voters", lambda: "survives 1 more failure" in first.status(), 120, first.status)
    first.as_root("acl", "policy", "apply", "work", "-", stdin=manual_blocks("hcl")[0])
    user.run(*first.as_root("cluster", "invite", "alice", "-policy", "work").split()[1:])
    context = json.loads((user.home / "encamp/contexts.json").read_text())["contexts"]["encamp"]
    urls = context["address"].split(",")
    assert sorted(urls) == [f"https://{machine.ip}:4646" for machine in (first, second, third)]
    assert results_of_a_run(user, "", "together") == ["together"] * 2

    lost = next(machine for machine in machines if machine.ip in urls[0])
    # otherwise an input might wait until that node counts as down
    lost.as_root("node", "eligibility", "-disable", "-self")
    lost.net.cut(lost.ip)
    assert results_of_a_run(user, "", "after") == ["after"] * 2
