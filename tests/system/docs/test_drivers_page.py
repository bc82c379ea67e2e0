"""The page about plugins keeps its word: those on it work, installed as a third party would."""

import pydoc
import re
import subprocess
import sys
import types
from pathlib import Path
from typing import Any

import pytest

import encamp
from plugins.device import DeviceContext
from plugins.fingerprint.base import ProbeContext
from plugins.manager import PluginManager
from tests.support.harness import ROOT, Agent

PAGE = (ROOT / "docs/drivers.md").read_text()
#: the drivers that start processes and none, the tests of the second, the fingerprinter and the device plugin.
NICE, SLEEPER, SLEEPER_TESTS, RACK, SERIAL = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)
JOB = re.findall(r"```hcl\n(.*?)```", PAGE, re.DOTALL)[0]


def loaded(name: str, code: str) -> PluginManager:
    module = types.ModuleType(name)
    exec(code, vars(module))
    plugins = PluginManager(points={})
    plugins.register(module, name)
    return plugins


def install(site: Path, **codes: str) -> None:
    """What pip would have written."""
    site.mkdir()
    for name, code in codes.items():
        (site / f"page_{name}.py").write_text(code)
    info = site / "page-1.dist-info"
    info.mkdir()
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: page\nVersion: 1\n")
    points = [f"{name} = page_{name}" for name in codes]
    (info / "entry_points.txt").write_text("\n".join(["[encamp.plugins]", *points, ""]))


def test_the_first_driver_is_less_than_thirty_lines() -> None:
    assert len([line for line in NICE.splitlines() if line.strip()]) < 30


def test_the_drivers_on_the_page_run_jobs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install(tmp_path / "site", nice=NICE, sleeper=SLEEPER, broken="raise RuntimeError('half installed')\n")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"))
    agent = Agent(tmp_path / "agent").start()
    try:
        assert "half installed" in agent.tail()
        drivers = agent.json("node", "status", "-json")[0]["Drivers"]
        assert (
            drivers["nice"]["Healthy"] and drivers["sleeper"]["Healthy"] and not drivers["broken"]["Healthy"]
        )
        agent.run("job", "run", "-wait", agent.job(JOB))
        assert [alloc["ClientStatus"] for alloc in agent.allocs("gentle")] == ["complete"]
        assert agent.run("job", "logs", "gentle").stdout.strip().endswith(" hello")
        bad = agent.run("job", "validate", agent.job(JOB.replace("args ", "argz ")), check=False)
        assert bad.returncode == 1 and "did you mean 'args'?" in bad.stderr
        nap = re.sub(r"config \{.*?\}", "config {\n        seconds = 0.2\n      }", JOB, flags=re.DOTALL)
        agent.run(
            "job", "run", "-wait", agent.job(nap.replace('"nice"', '"sleeper"').replace("gentle", "nap"))
        )
        assert agent.run("job", "logs", "nap").stdout.strip().endswith(" sleeping for 0.2 s")
    finally:
        agent.clean_up()


def defined(code: str, name: str) -> Any:
    names: dict[str, Any] = {"__name__": __name__}
    exec(code, names)
    return names[name]


TestSleeper = defined(SLEEPER + SLEEPER_TESTS, "TestSleeper")


def test_the_fingerprinter_on_the_page_reads_its_file(tmp_path: Path) -> None:
    [kind] = loaded("rack", RACK).fingerprinters()
    (tmp_path / "rack").write_text("r7\n")
    assert kind().probe(ProbeContext(data_dir=tmp_path, etc=tmp_path)).attributes == {"rack.name": "r7"}


def test_help_tells_the_rules_and_the_fields() -> None:
    text = pydoc.render_doc(encamp, renderer=pydoc.plaintext)
    for words in (
        "may be cancelled at any await",
        "task_config: struct",
        "programs: programs of",
        "task_dir: ALLOC",
    ):
        assert words in text
    assert [name for name in encamp.__all__ if name not in encamp.__doc__] == ["__version__"]


async def test_the_device_plugin_on_the_page_finds_devices(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    plugin = loaded("serial", SERIAL).devices()["serial"](DeviceContext())
    monkeypatch.setitem(type(plugin).fingerprint.__globals__, "PORTS", tmp_path)
    assert await plugin.fingerprint() == []
    (tmp_path / "usb-1").touch()
    [group] = await plugin.fingerprint()
    assert [device.id for device in group.devices] == ["usb-1"]
    given = await plugin.reserve(["usb-1"])
    assert given.env == {"SERIAL_PORTS": f"{tmp_path}/usb-1"}
    assert [node.host_path for node in given.nodes] == [f"{tmp_path}/usb-1"]


def test_plugin_authors_import_from_encamp_only() -> None:
    names = re.findall(
        r"^(?:from|import) (\w+)", NICE + SLEEPER + SLEEPER_TESTS + RACK + SERIAL, re.MULTILINE
    )
    assert set(names) == {"asyncio", "msgspec", "encamp", "pathlib"}
    code = "import encamp, sys; print(sorted(m for m in sys.modules if m.split('.')[0] == 'daemon'))"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, cwd=ROOT)
    assert done.stdout.strip() == "[]"
