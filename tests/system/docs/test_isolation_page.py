"""The manual's pages on isolation and containers: an agent understands their configurations."""

import re
from pathlib import Path

import pytest

from daemon.config.load import load_config
from tests import ROOT

MANUAL = ROOT / "docs/manual"
PAGE = "\n".join((MANUAL / name).read_text() for name in ("isolation.md", "containers.md"))


@pytest.mark.parametrize("text", re.findall(r"^```hcl agent\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL))
def test_agent_configurations_are_valid(text: str, tmp_path: Path) -> None:
    base, page = tmp_path / "base.hcl", tmp_path / "page.hcl"
    base.write_text(
        f'data_dir = "{tmp_path}"\nclient {{\n  enabled = true\n  servers = ["127.0.0.1:1"]\n}}\n'
    )
    page.write_text(text)
    # raises for what the agent or the plugin does not know
    config = load_config([base, page])
    assert config.plugins or config.client.host_env
