"""The reference is complete, true and current, and `encamp explain` finds its entries."""

import re
import subprocess
import sys

import pytest

from daemon.cli.reference.blocks import default_of
from daemon.cli.reference.drivers import PLUGINS
from daemon.cli.reference.pages import PAGES, index
from daemon.cli.registry import TABLE
from daemon.config.load import load_config
from daemon.config.tables import AGENT
from daemon.jobspec import support
from daemon.jobspec.hcl.functions import registry
from daemon.jobspec.parse import parse_job
from daemon.jobspec.schema.tables import JOB
from daemon.model.node import (
    BRIDGE_BLOCKED,
    CUT_OFF,
    CUT_OFF_CAUSE,
    DISK_PROBLEM,
    ENGINE_BLOCKED,
    LOST_ADDRESSES,
    MESH_FAILING,
    MESH_PROBLEM,
    MOVED_ADDRESSES,
)
from daemon.model.security.vault import version_attribute
from daemon.template.render import NAMES
from plugins.manager import PluginManager
from tests import ROOT

#: a least block of each kind, where an empty one is not valid.
LEAST = {
    "job": 'type = "service"', "group": "", "task": 'driver = "mock_driver"',
    "constraint": 'attribute = "${meta.a}"\nvalue = "b"', "affinity": 'attribute = "${meta.a}"\nvalue = "b"',
    "spread": 'attribute = "${meta.a}"', "scaling": "max = 3", "volume": 'source = "a"',
    "volume_mount": 'volume = "a"\ndestination = "/a"', "service": 'port = "80"',
    "check": 'type = "http"\npath = "/"\ninterval = "5s"\ntimeout = "1s"', "change_script": 'command = "a"',
    "template": 'data = "a"\ndestination = "local/a"', "artifact": 'source = "https://a.example/a"',
    "secret": 'path = "a"', "identity": 'aud = ["a"]\nttl = "1h"', "lifecycle": 'hook = "prestart"',
    "periodic": 'crons = ["@daily"]',
}  # fmt: skip


def names(topic: str) -> set[str]:
    return {path.partition(".")[2] for path, page, _, entry in index() if page.topic == topic and entry}


def pattern(names_: set[str]) -> re.Pattern[str]:
    return re.compile("|".join(re.sub(r"<\w+>", "[^.]+", each.replace(".", r"\.")) for each in names_))


def source(*places: str) -> str:
    return "".join(path.read_text() for place in places for path in sorted(ROOT.glob(place)))


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.topic)
def test_the_page_is_current_and_explains_each_entry(page) -> None:
    assert (ROOT / "docs/reference" / f"{page.topic}.md").read_text() == page.markdown(), "run `make docs`"
    assert [
        each.name for section in page.sections() for each in section.entries if not each.doc.strip()
    ] == []


def test_there_are_no_other_pages() -> None:
    assert {path.stem for path in (ROOT / "docs/reference").iterdir()} == {page.topic for page in PAGES}


def test_every_function_and_command_is_listed() -> None:
    registry.load_all()
    assert names("template-functions") == NAMES
    assert names("hcl-functions") == {*registry.REGISTRY, "can", "try", "convert"}
    titles = {section.title for _, page, section, _ in index() if page.topic == "commands"}
    assert titles == {"Global options", *(f"encamp {entry.path}" for entry in TABLE if entry.target)}


def test_every_unsupported_key_is_listed() -> None:
    listed = names("unsupported")
    for table in (support.UNSUPPORTED, support.IGNORED, support.REFUSED):
        assert {f"{block}.{key}" for block, key in table} <= listed


def test_every_built_in_plugin_is_listed_with_its_own_structs() -> None:
    plugins = PluginManager()
    plugins.load_all()
    drivers = plugins.drivers()
    assert {*drivers, *plugins.devices()} == set(PLUGINS)
    for name, driver in drivers.items():
        assert (driver.task_config, driver.plugin_config) == PLUGINS[name], name


def test_every_variable_that_the_node_sets_is_listed_and_no_other() -> None:
    text = source(
        "daemon/node/env/taskenv.py", "daemon/model/security/credentials.py", "plugins/nvidia/gpus.py"
    )
    text += source(
        "daemon/node/runner/hooks/vault.py", "daemon/node/devices/cuda.py", "daemon/model/runs/batch.py"
    )
    found = {
        re.sub(r"\{[^}]*\}", "<>", each)
        for each in re.findall(r'"((?:NOMAD|NVIDIA|CUDA|VAULT|ENCAMP)_[^" ]+)"', text)
    }
    assert found - {"NOMAD_LICENSE", "ENCAMP_*"} == {
        re.sub(r"<\w+>", "<>", each) for each in names("environment")
    }


def test_every_attribute_that_the_node_sets_is_listed_and_no_other() -> None:
    text = source(
        *(f"plugins/fingerprint/{name}.py" for name in "cpu host network storage".split()),
        "plugins/*/facts.py", "plugins/*/driver.py", "plugins/*/jvm.py", "daemon/node/fingerprint.py",
        "daemon/node/network/networks.py", "daemon/node/env/interpolate.py", "daemon/model/levels.py",
        "daemon/node/consul/front.py", "daemon/model/networking/consul.py",
    )  # fmt: skip
    kinds = "consul|cpu|numa|memory|unique|kernel|os|network|driver|nomad|node"
    found = set(re.findall(rf'"((?:{kinds})\.[\w.-]+|encamp\.feature_level)"(?:: |\] = |\n)', text))
    # this one is a link of the probe, and no attribute
    found = {
        each if each.startswith("node.") else f"attr.{each}" for each in found - {"unique.network.interface"}
    }
    found |= {
        f"attr.{each}"
        for each in (
            version_attribute("default"),
            BRIDGE_BLOCKED,
            CUT_OFF,
            CUT_OFF_CAUSE,
            DISK_PROBLEM,
            ENGINE_BLOCKED,
            LOST_ADDRESSES,
            MOVED_ADDRESSES,
            MESH_PROBLEM,
            MESH_FAILING,
        )
    }
    listed = names("node-attributes")
    assert {each for each in found if not pattern(listed).fullmatch(each)} == set()
    assert {each for each in listed if "<" not in each and not each.startswith("device.")} <= found


def walk(block, path=()):
    yield block, path
    for child in block.children:
        if child.block is not None and not child.within:
            yield from walk(child.block, (*path, child))


def literal_defaults(root):
    """Each key whose default is a value, at the first place of its block."""
    seen = set()
    for block, path in walk(root):
        if block not in seen:
            seen.add(block)
            for key in block.keys:
                if not key.hidden and re.fullmatch(r'`(".*"|\[.*\]|\d+|true|false)`', default_of(key)):
                    yield pytest.param(
                        path, f"{key.name} = {default_of(key).strip('`')}", id=f"{block.name}.{key.name}"
                    )


def nested(path, line: str) -> str:
    for child in reversed(path):
        least = LEAST.get(child.name, "")
        line = (
            "\n".join(each for each in least.splitlines() if each.split()[0] != line.partition(" ")[0])
            + f"\n{line}"
        )
        line = f"{child.name} {'a' if child.labels else ''} {{\n{line}\n}}".replace(
            f"{child.name} a ", f'{child.name} "a" '
        )
    return line


@pytest.mark.parametrize(("path", "line"), list(literal_defaults(JOB)))
def test_the_default_of_a_job_key_is_what_the_reference_says(path, line: str, monkeypatch) -> None:
    # only the values matter here, and not whether the job as a whole is valid
    monkeypatch.setattr("daemon.jobspec.parse.validate_job", lambda *args, **more: [])
    without, written = (
        parse_job(f'job "a" {{\n{nested(path, each)}\n}}', filename="a.hcl") for each in ("", line)
    )
    assert without.job is not None and without.job == written.job, written.diagnostics


@pytest.mark.parametrize(("path", "line"), list(literal_defaults(AGENT)))
def test_the_default_of_an_agent_key_is_what_the_reference_says(path, line: str, tmp_path) -> None:
    base = tmp_path / "base.hcl"
    base.write_text(f'data_dir = "{tmp_path}"\nserver {{\nenabled = true\n}}\n')
    if path and path[-1].name == "filter":
        # its lists are required
        lists = 'endpoints = ["*"]\nstages = ["*"]\noperations = ["*"]'
        base.write_text(f'{base.read_text()}audit {{\nfilter "a" {{\n{lists}\n}}\n}}\n')
    for child in reversed(path):
        label = '"a" ' if child.labels else ""
        line = f"{child.name} {label}{{\n{line}\n}}"
    (tmp_path / "more.hcl").write_text(line)
    assert load_config([base]) == load_config([base, tmp_path / "more.hcl"])


@pytest.mark.parametrize(
    ("name", "wanted"),
    [
        (
            "task.template.change_mode",
            'job.task.template.change_mode  (string, default: "restart")\n  What happens',
        ),
        ("docker.cap_add", "Linux capabilities to add, such as `net_admin`"),
        ("jvm_options", "Options for the JVM"),
        ("plugin.docker.gc.image_delay", '(string, default: "3m")'),
        ("NOMAD_SECRETS_DIR", "private directory"),
        ("NOMAD_PORT_http", "The port to listen on"),
        ("${attr.kernel.name}", "`linux`."),
        ("agent.client.gc_max_allocs", "(integer, default: 50)"),
        ("restart", "  attempts  (integer, default: 2; batch: 3)"),
        ("cidrhost", "cidrhost(prefix, number)"),
        ("sprig_trunc", "sprig_trunc COUNT TEXT"),
        ("job run -detach", "-detach"),
        ("task.schedule", "Not supported."),
    ],
)
def test_explain(encamp, name: str, wanted: str) -> None:
    code, out, _ = encamp("explain", "--", *name.split())
    assert code == 0 and wanted in out


def test_explain_shows_one_entry_for_a_key_and_suggests_a_name(encamp) -> None:
    assert len(encamp("explain", "restart.attempts").out.splitlines()) == 3
    code, _, err = encamp("explain", "template.change_mod")
    assert code == 1 and "did you mean 'template.change_mode'" in err
    assert encamp("explain", "(").code == 1


@pytest.mark.thorough
def test_building_the_reference_does_not_change_the_commands() -> None:
    code = (
        "from daemon.cli.main import main\n"
        "assert main(['explain', 'version']) == 0 and main(['version', '-help']) == 0"
    )
    done = subprocess.run([sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
