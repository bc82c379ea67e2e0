"""`plugin install` knows whether a restart of the agent would load the plugin."""

import sys

import pytest

from daemon.cli.plugin_packages import is_current_version


@pytest.mark.parametrize(
    ("home", "is_current"), [("versions/1", True), ("current", True), ("versions/2", False), ("venv", True)]
)
def test_only_a_version_that_the_installer_has_not_selected_needs_it_again(
    tmp_path, monkeypatch, home, is_current
):
    for name in ("versions/1", "versions/2", "venv"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "current").symlink_to("versions/1")
    monkeypatch.setattr(sys, "prefix", str(tmp_path / home))
    assert is_current_version() == is_current
