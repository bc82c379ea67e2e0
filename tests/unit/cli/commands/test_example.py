"""`encamp example`."""

import os

import pytest

from daemon.cli.main import main
from tests import ROOT


def test_every_example_is_listed_and_written(tmp_path, capsys):
    assert main(["example"]) == 0
    names = [line.split()[0] for line in capsys.readouterr().out.splitlines()[1:-2]]
    assert sorted(names) == sorted(path.name for path in ROOT.glob("daemon/examples/*/*"))
    for name in names:
        assert main(["example", name, str(tmp_path / "new")]) == 0
    assert (tmp_path / "new/alerts.yml").read_text() == (ROOT / "contrib/monitoring/alerts.yml").read_text()
    assert os.access(tmp_path / "new/shop/www/cgi-bin/visit", os.X_OK)


@pytest.mark.parametrize("name", ["alerts.yml", "shop"])
def test_nothing_is_overwritten(name, tmp_path, capsys):
    (tmp_path / name).write_text("mine")
    assert main(["example", name, str(tmp_path)]) == 1
    assert "already exists" in capsys.readouterr().err and (tmp_path / name).read_text() == "mine"


def test_a_wrong_name_gets_a_suggestion(capsys):
    assert main(["example", "canary"]) == 1
    assert "did you mean 'canary.nomad.hcl'" in capsys.readouterr().err
