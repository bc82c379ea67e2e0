"""A backup on a bare machine: its variables open there with the old key file, and without it nothing is replaced."""

import subprocess
from pathlib import Path

import pytest

from contrib.cluster.local import ENCAMP
from tests.support.agent_fixtures import AgentFactory
from tests.support.loopback import reserve_subnet

SERVER = f"""
key_file  = "%s"
bind_addr = "{reserve_subnet()}.9"
server {{
  enabled = true
}}
client {{
  enabled = true
}}
"""


def test_variables_open_on_a_bare_machine_with_the_same_key_file(
    make_agent: AgentFactory, tmp_path: Path
) -> None:
    for name in ("ours", "theirs"):
        subprocess.run(
            [ENCAMP, "operator", "keygen", str(tmp_path / name)], check=True, stdout=subprocess.DEVNULL
        )
    backup = str(tmp_path / "backup.snap")
    lost = make_agent(SERVER % (tmp_path / "ours/cluster.key"), dev=False, name="lost").start()
    lost.run("var", "put", "app/db", "password=kept")
    lost.run("operator", "snapshot", "save", backup)
    lost.stop()
    other = make_agent(SERVER % (tmp_path / "theirs/cluster.key"), dev=False, name="other").start()
    other.run("var", "put", "own", "k=v")
    refused = other.run("operator", "snapshot", "restore", "-yes", backup, check=False)
    assert refused.returncode == 1 and "another cluster key" in refused.stderr
    assert other.run("var", "list", "-out", "terse").stdout == "own\n"
    other.stop()
    bare = make_agent(SERVER % (tmp_path / "ours/cluster.key"), dev=False, name="bare").start()
    bare.run("operator", "snapshot", "restore", "-yes", backup)
    assert bare.run("var", "get", "-item", "password", "app/db").stdout == "kept"
    bare.stop()
    # a key file that cannot open them ends the start with a reason
    wrong = make_agent(SERVER % (tmp_path / "theirs/cluster.key"), dev=False, name="bare")
    with pytest.raises(AssertionError, match="key_file cannot open"):
        wrong.start()
