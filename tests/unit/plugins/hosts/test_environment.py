"""The programs that a plugin starts get none of encamp's module path."""

import json
import sysconfig

import pytest

from plugins.hosts.descriptions import load_from

#: while it is imported, it records what its children get, and runs one of its own modules.
PLUGIN = """
import json, os, subprocess, sys
from tests.support.third_party_plugins.plain import encamp_drivers

def output(*words, **options):
    return subprocess.run(words, capture_output=True, text=True, check=True, **options).stdout

own_module = (sys.executable, "-P", "-m", "starter_helper")
seen = {
    "env": dict(line.split("=", 1) for line in output("env", "-0").split("\\0") if line),
    "child": output(*own_module),
    "task": output(*own_module, env={"PYTHONPATH": os.environ["PYTHONPATH"]}),
}
with open(os.environ["SEEN"], "w") as file:
    json.dump(seen, file)
"""


@pytest.mark.parametrize("operators_path", ["", "/srv/modules"])
def test_children_get_only_the_plugins_folder_and_the_operators_path(tmp_path, monkeypatch, operators_path):
    folder = tmp_path / "starter"
    folder.mkdir()
    (folder / "starter.py").write_text(PLUGIN)
    (folder / "starter_helper.py").write_text("import encamp, msgspec; print('ran')")
    monkeypatch.setenv("SEEN", str(tmp_path / "seen"))
    monkeypatch.delenv("PYTHONPATH", raising=False)
    if operators_path:
        monkeypatch.setenv("PYTHONPATH", operators_path)

    load_from(folder, "starter", "starter")

    seen = json.loads((tmp_path / "seen").read_text())
    assert seen["env"]["PYTHONPATH"].split(":") == list(filter(None, [str(folder), operators_path]))
    assert not [name for name in seen["env"] if name.startswith("ENCAMP_")]
    assert not [value for value in seen["env"].values() if sysconfig.get_path("stdlib") in value]
    assert seen["child"] == seen["task"] == "ran\n"
