"""What the agent keeps of plugins in processes of their own: schemas, records, names, and their output."""

import asyncio
import enum
import logging
import os
import sys
from importlib.metadata import EntryPoint
from pathlib import Path
from typing import Annotated, Literal

import msgspec
import pytest

from daemon.cli.main import main
from daemon.config.load import ConfigErrors, load_config
from daemon.jobspec.driverconfig import like_known_driver
from plugins.configblock import check, check_type, decode
from plugins.docker_driver.config import DockerConfig
from plugins.exec_driver.config import ExecConfig, ExecPluginConfig
from plugins.hosts.calls import Description
from plugins.hosts.descriptions import descriptions, findings
from plugins.hosts.driver import HostedDriver
from plugins.hosts.hosts import Hosts
from plugins.hosts.process import PluginOutput
from plugins.hosts.schema import Schema, describe, type_of, unreadable
from plugins.manager import PluginManager, installed_points
from plugins.raw_exec.driver import RawExecDriver
from plugins.spec import ENTRY_POINT_GROUP

QUIET = logging.getLogger("test.hosts")
PLAIN = "tests.support.third_party_plugins.plain"


class Tree(msgspec.Struct, forbid_unknown_fields=True):
    name: str
    size: int | None = None
    parts: list["Tree"] = []  # noqa: UP037 - msgspec reads it when the class exists
    labels: dict[str, str] = {}


@pytest.mark.parametrize("kind", [DockerConfig, ExecConfig, ExecPluginConfig, Tree])
@pytest.mark.parametrize(
    "block",
    [
        {},
        {"name": "a", "size": "many", "parts": [{"name": "b", "parts": {"nam": "c"}}], "labels": {"x": [1]}},
        {"image": "x", "portz": 1, "mount": [{"type": 3, "target": [1]}], "args": "a", "network_mode": {}},
        {
            "command": ["sh"],
            "args": "${meta.args}",
            "cap_add": {"a": 1},
            "chroot_env": [{"a": "b"}, {"c": 1}],
        },
    ],
)
def test_a_schema_finds_what_the_struct_finds(kind, block):
    travelled = msgspec.json.decode(msgspec.json.encode(describe(kind)), type=Schema)
    found = check_type(type_of(travelled), block)
    # rules on values are code, and stay in the plugin
    assert found == [each for each in check(kind, block) if each in found]
    assert bool(found) or not block


class Speed(enum.Enum):
    SLOW = "slow"
    FAST = "fast"


class Picky(msgspec.Struct, forbid_unknown_fields=True):
    mode: Literal["a", "b"] = "a"
    bits: Literal[32, 64] | None = None
    speed: Speed = Speed.SLOW
    level: Annotated[int, msgspec.Meta(ge=0, le=5)] = 1
    tags: list[Annotated[str, msgspec.Meta(pattern="^[a-z]+$")]] = []


def test_choices_and_limits_are_checked_with_and_without_the_plugin():
    travelled = type_of(msgspec.json.decode(msgspec.json.encode(describe(Picky)), type=Schema))
    wrong = {"mode": "c", "bits": 16, "speed": ["fast"], "level": 9, "tags": ["ok", "Not"]}
    assert check(Picky, wrong) == check_type(travelled, wrong)
    assert check(Picky, wrong) == [
        ("mode", "expected one of 'a', 'b', found 'c'"),
        ("bits", "expected one of 32, 64, found 16"),
        ("speed", "expected one of 'slow', 'fast', found a list"),
        ("level", "expected at most 5, found 9"),
        ("tags[1]", "expected a string that matches ^[a-z]+$, found 'Not'"),
    ]
    later = {"mode": "${meta.mode}", "level": "${meta.level}", "tags": ["${meta.tag}"]}
    assert check(Picky, later) == check_type(travelled, later) == []
    right = {"mode": "b", "bits": "64", "speed": "fast", "level": "5"}
    assert decode(Picky, right) == Picky(mode="b", bits=64, speed=Speed.FAST, level=5)


def test_types_that_no_file_can_have_are_found():
    inner = msgspec.defstruct("Inner", [("places", list[Path])])
    outer = msgspec.defstruct("Outer", [("inner", inner | None), ("raw", bytes), ("picky", Picky)])
    assert unreadable(outer) == ["places", "raw"]
    assert unreadable(Tree) == unreadable(DockerConfig) == []


def test_a_plugin_with_the_name_of_a_built_in_one_is_named(hosts, tmp_path, monkeypatch, capsys):
    info = tmp_path / "site/mine-1.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text("Name: mine\nVersion: 1\n")
    (info / "entry_points.txt").write_text(f"[{ENTRY_POINT_GROUP}]\ndocker = mine\n")
    monkeypatch.syspath_prepend(info.parent)
    manager = PluginManager(points={}, logger=QUIET, hosts=hosts())
    manager.load_all()
    assert list(manager.refused) == ["docker"]
    with pytest.raises(SystemExit, match="1"):
        main(["plugin", "doctor"])
    assert "plugin 'docker' (mine) is not used" in capsys.readouterr().out
    monkeypatch.chdir(tmp_path)
    assert main(["plugin", "new", "docker"]) == 1 and not (tmp_path / "docker").exists()


@pytest.fixture
def hosts(tmp_path):
    made: list[Hosts] = []

    def make(*configured: str) -> Hosts:
        made.append(Hosts(tmp_path / "plugins", QUIET, configured))
        return made[-1]

    yield make
    for each in made:
        if not each.is_closed:
            each.close()


@pytest.mark.thorough
@pytest.mark.parametrize("in_use", [{"plain", "docker"}, None], ids=["used", "unknown"])
def test_a_removed_plugin_is_remembered_while_tasks_may_need_it(hosts, tmp_path, in_use):
    first = hosts()
    assert first.open({"plain": PLAIN})["plain"].description.drivers[0].name == "plain"
    first.close(drivers_in_use=())
    record = tmp_path / "plugins/plain.json"
    assert record.exists()
    again = hosts()
    plugin = again.open({})["plain"]
    assert plugin.is_removed and plugin.description.drivers[0].name == "plain"
    again.close(in_use)
    assert record.exists()
    last = hosts()
    last.open({})
    last.close(drivers_in_use={"docker"})
    assert not record.exists()


def test_settings_of_a_removed_plugin_do_not_keep_the_agent_from_starting(hosts, tmp_path):
    file = tmp_path / "agent.hcl"
    file.write_text(f'data_dir = "{tmp_path}"\nplugin "plain" {{\n config {{ enabled = true }}\n}}\n')
    with pytest.raises(ConfigErrors, match="no plugin 'plain' is installed"):
        load_config([file], dev=True)
    for installed in ({"package": PLAIN}, {}):
        agents = hosts("plain")
        agents.open(installed)
        agents.close(drivers_in_use=())
        assert load_config([file], dev=True).plugins["plain"] == {"enabled": True}


@pytest.mark.parametrize("allowed", [(), ("raw_exec",)])
def test_a_built_in_driver_keeps_its_name_unless_the_operator_allows_it(hosts, allowed):
    points = {"raw_exec": installed_points()["raw_exec"]}
    # the foreign plugin comes first in the alphabet
    points["a"] = EntryPoint(
        name="a", value="tests.support.third_party_plugins.taker", group=ENTRY_POINT_GROUP
    )
    manager = PluginManager(points=points, logger=QUIET, hosts=hosts(), may_replace=allowed)
    failures = manager.load_all()
    kind = manager.drivers()["raw_exec"]
    if allowed:
        assert issubclass(kind, HostedDriver) and failures == {}
    else:
        assert kind is RawExecDriver
        assert "which plugin 'raw_exec' provides too" in failures["a"]


async def test_a_flood_of_output_is_cut_short(caplog):
    stream = asyncio.StreamReader()
    stream.feed_data(b"".join(b"WARNING line %d\n" % number for number in range(500)) + b"x" * 5000)
    stream.feed_eof()
    plugin_output = PluginOutput(QUIET, clock=lambda: 7.0)
    with caplog.at_level(logging.INFO):
        await plugin_output.read(stream)
    assert caplog.messages[0] == "line 0" and len(caplog.messages) == 51
    assert "more lines of its output were left out" in caplog.messages[-1]
    assert plugin_output.last == "x" * 1000


def test_who_only_checks_job_files_never_imports_a_plugin(tmp_path, monkeypatch):
    """And asks it again only after a change of its files."""
    seen = tmp_path / "pids"
    site = tmp_path / "site"
    site.mkdir()
    plugin = site / "watched_plugin.py"
    plugin.write_text(
        f"import os\nopen({str(seen)!r}, 'a').write(f'{{os.getpid()}}\\n')\n"
        "from tests.support.third_party_plugins.plain import encamp_drivers\n"
    )
    monkeypatch.syspath_prepend(site)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    for _ in range(2):
        found = descriptions({"watched": "watched_plugin"})["watched"]
        assert [driver.name for driver in found.drivers] == ["plain"]
    (pid,) = seen.read_text().split()
    assert int(pid) != os.getpid() and "watched_plugin" not in sys.modules
    os.utime(plugin, ns=(1, 1))
    descriptions({"watched": "watched_plugin"})
    assert len(seen.read_text().split()) == 2


def test_a_plugin_that_fails_brings_nothing_and_the_doctor_says_why(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    assert descriptions({"gone": "no_such_module_anywhere"}) == {"gone": Description()}
    (finding,) = findings("gone", "no_such_module_anywhere")
    assert "No module named 'no_such_module_anywhere'" in finding.problem


def test_a_driver_whose_plugin_does_not_load_is_not_taken_for_a_misspelt_one(monkeypatch):
    monkeypatch.setattr(PluginManager, "names", lambda self: ["moody"])
    assert like_known_driver("moody") == "run `encamp plugin doctor moody` for the cause"
    assert like_known_driver("mody") == 'did you mean "moody"?'
