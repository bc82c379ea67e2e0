"""`make cluster` when an agent does not start."""

import importlib
import sys
import tempfile
from pathlib import Path

import pytest

from tests import ROOT

SCRIPTS = ROOT / "contrib" / "cluster"


def test_a_failed_start_names_the_agent_and_keeps_its_log(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(SCRIPTS)
    script, local = importlib.import_module("cluster"), importlib.import_module("local")
    start = local.Member.start

    def fail(member):
        member.prefix = ("sh", "-c", "echo no luck")
        start(member)
        member.process.wait()

    monkeypatch.setattr(local.Member, "start", fail)
    monkeypatch.setattr(script.signal, "signal", lambda *args: None)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(sys, "argv", ["cluster.py", "-servers", "1", "-nodes", "0"])
    with pytest.raises(SystemExit, match="server1 of region global has exited; see ") as raised:
        script.main()
    assert Path(str(raised.value).split()[-1]).read_text() == "no luck\n"
