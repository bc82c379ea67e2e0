"""The manual's page about metrics, the alerts and the dashboard speak of metrics that exist."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from daemon.agent.metrics.names import METRICS
from daemon.config.load import load_config
from tests import ROOT

PAGE = (ROOT / "docs" / "manual" / "metrics.md").read_text()
NAMES = (ROOT / "docs" / "metric-names.md").read_text()
MONITORING = ROOT / "contrib" / "monitoring"


def test_the_tables_are_those_of_the_code() -> None:
    rows = re.findall(r"^\| `(encamp_\w+)` \| (\w+) \| (.*?) \| (.*) \|$", NAMES, re.MULTILINE)
    assert [row[0] for row in rows] == list(METRICS)
    for name, kind, labels, help_ in rows:
        assert (kind, tuple(re.findall(r"`(\w+)`", labels)), help_) == (
            METRICS[name].kind, METRICS[name].labels, METRICS[name].help
        ), name  # fmt: skip


def test_the_configuration_on_the_page_is_valid(tmp_path: Path) -> None:
    (block,) = re.findall(r"^```hcl agent\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
    (tmp_path / "a.hcl").write_text(f'data_dir = "/d"\nserver {{ enabled = true }}\n{block}')
    assert load_config([tmp_path / "a.hcl"]).telemetry.address == "10.0.0.5"


@pytest.mark.parametrize("name", ["alerts.yml", "grafana.json"])
def test_alerts_and_dashboard_use_metrics_that_exist(name: str) -> None:
    text = (MONITORING / name).read_text()
    used = set(re.findall(r"\bencamp_\w+", text))
    assert used and used <= set(METRICS)
    if name.endswith(".json"):
        panels = json.loads(text)["panels"]
        assert len({panel["id"] for panel in panels}) == len(panels)


def test_prometheus_accepts_the_alerts() -> None:
    if (promtool := shutil.which("promtool")) is None:
        pytest.skip("promtool is not installed")
    done = subprocess.run(
        [promtool, "check", "rules", MONITORING / "alerts.yml"], capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout + done.stderr
