"""Installations and upgrades in a real directory, with a script in place of Python and a mock of systemd."""

import os
import shutil
import subprocess
import sys

import pytest

from daemon.cli.installer import command_links
from daemon.cli.installer.rules import Outcome, Release, Unit
from daemon.cli.installer.steps import Installer
from daemon.cli.installer.versions import Versions
from daemon.model.errors import EncampError

SITE = "lib/python3.15/site-packages"
#: a module that only another Python can import.
FOREIGN = "fast.cpython-313-x86_64-linux-gnu.so"
PYTHON = """#!/bin/sh
case "$*" in
  *" plugin list "*) echo '[{"Name": "good", "Drivers": ["good"]},
    {"Name": "empty", "Drivers": [], "Fingerprinters": [], "Devices": []}]' ;;
  *" config validate "* | *conda-unpack) case "$*" in *"FAILS"*) echo wrong; exit 1 ;; esac ;;
esac
"""


class Machine:
    """A prefix, and its service."""

    def __init__(self, root):
        self.prefix, self.on_path = root / "opt", root / "bin/encamp"
        self.state, self.program = "active", str(self.prefix / "current/bin/encamp")
        self.outcomes, self.calls = {}, []

    def unit(self):
        return Unit(self.state, program=self.program)

    def update_units(self, program):
        self.program = str(program)

    def restore_units(self):
        self.calls.append("restore")

    def start(self, home, wait_s):
        self.calls.append(home.name)
        return self.outcomes.get(home.name, Outcome.UP)

    def journal(self):
        return ""

    def install(self, version, *, build="", level=1, force=False, fails="nothing at all"):
        unpacked = self.prefix / "versions/.unpacked"
        subprocess.run(["rm", "-rf", unpacked], check=True)
        for name in ("bin", "ssl", SITE):
            (unpacked / name).mkdir(parents=True)
        (unpacked / "bin/python").write_text(PYTHON.replace("FAILS", fails))
        (unpacked / "bin/python").chmod(0o755)
        release = Release(version, build or version, {"feature level": level}, ("bundled", "encamp"))
        Installer(Versions(self.prefix), self, [self.on_path], force, 1).install(unpacked, release)

    def fails(self, message, version, **options):
        with pytest.raises(EncampError, match=message):
            self.install(version, **options)

    @property
    def current(self):
        return self.on_path.resolve().parents[1].name

    @property
    def versions(self):
        return sorted(path.name for path in self.prefix.glob("versions/[!.]*"))


def installed_before(root, version):
    """A machine whose agent runs this version."""
    machine = Machine(root)
    machine.install(version)
    machine.calls.clear()
    return machine


@pytest.fixture
def machine(tmp_path):
    return installed_before(tmp_path, "1")


def add_package(home, name, *files, is_plugin=False, requires=()):
    info = f"{name}-1.dist-info"
    texts = dict.fromkeys(files, f"#!{home}/bin/python3\n") | {
        f"{info}/METADATA": "\n".join(
            [f"Name: {name}", "Version: 1", *map("Requires-Dist: {}".format, requires)]
        )
    }
    if is_plugin:
        texts[f"{info}/entry_points.txt"] = f"[encamp.plugins]\n{name} = {name}\n"
    texts[f"{info}/RECORD"] = "".join(f"{each},,\n" for each in (*texts, f"{info}/RECORD"))
    (home / SITE / info).mkdir(parents=True)
    for path, text in texts.items():
        (home / SITE / path).write_text(text)
        (home / SITE / path).chmod(0o600)


def add_plugin_folder(home, *files):
    """As `encamp plugin install` leaves the package of the plugin `good`."""
    folder = home / "share/encamp/plugins/encamp-good"
    shutil.rmtree(folder, ignore_errors=True)
    (folder / "library").mkdir(parents=True)
    for name in files:
        (folder / "library" / name).touch()
    (folder / "encamp-plugin.json").write_text('{"version": "1", "points": {"good": "good"}}')


def test_only_unused_versions_are_removed(machine):
    (machine.prefix / "versions/mine").mkdir()
    program = shutil.copy("/bin/sh", machine.prefix / "versions/1/bin")
    with subprocess.Popen(["sh"], executable=program, stdin=subprocess.PIPE):
        for version in "234":
            machine.install(version)
        assert machine.versions == ["1", "3", "4", "mine"]
    machine.install("4")
    assert machine.versions == ["3", "4", "mine"]


@pytest.mark.parametrize("name", ["PATH", "PYTHONPATH"])
def test_a_version_stays_while_a_task_searches_the_folder_of_its_plugin(machine, name):
    folder = machine.prefix / "versions/1/share/encamp/plugins/good"
    with subprocess.Popen(["/bin/sh"], env={name: f"/bin:{folder}"}, stdin=subprocess.PIPE):
        for version in "23":
            machine.install(version)
        assert machine.versions == ["1", "2", "3"]


def test_another_build_of_a_version_gets_its_own_directory(machine):
    for _ in range(2):
        machine.install("1", build="abc")
        assert (machine.current, machine.versions) == ("1+abc", ["1", "1+abc"])


def test_a_slow_start_is_left_alone_and_a_later_run_can_still_roll_back(machine):
    machine.outcomes["2"] = None
    machine.fails("left running", "2")
    assert machine.current == "2"
    machine.outcomes["2"] = Outcome.FAILED
    machine.fails("Rolled back to 1, which runs again", "2")
    assert (machine.current, machine.calls) == ("1", ["2", "2", "restore", "1"])


def test_a_finished_upgrade_is_never_rolled_back(machine):
    machine.install("2")
    machine.outcomes["2"] = Outcome.FAILED
    machine.fails("no upgrade to roll back", "2")


def test_a_higher_level_prevents_a_rollback_and_a_downgrade(machine):
    machine.outcomes["2"] = Outcome.FAILED
    machine.fails("not rolled back to 1, because its feature level is 1 instead of 2", "2", level=2)
    machine.fails("Nothing was changed", "1")
    assert (machine.current, machine.calls) == ("2", ["2"])
    machine.install("1", force=True)
    assert machine.current == "1"


@pytest.mark.parametrize(("name", "value"), [("state", "inactive"), ("program", "/usr/bin/encamp")])
def test_a_stopped_or_foreign_agent_is_not_restarted(machine, name, value):
    setattr(machine, name, value)
    machine.install("2")
    assert (machine.current, machine.calls) == ("2", [])


@pytest.mark.parametrize("force", [False, True])
@pytest.mark.parametrize("state", ["active", "activating", "deactivating"])
def test_a_running_agent_of_0_5_is_not_upgraded(tmp_path, state, force):
    machine = installed_before(tmp_path, "0.5.0")
    machine.state = state
    machine.fails("runs encamp 0.5.0.*upgrade through version 0.6, or stop all agents", "0.7.0", force=force)
    assert (machine.versions, machine.current, machine.calls) == (["0.5.0"], "0.5.0", [])


@pytest.mark.parametrize("state", ["inactive", "failed"])
def test_a_stopped_agent_of_0_5_is_upgraded_and_waits_for_the_others(tmp_path, capsys, state):
    machine = installed_before(tmp_path, "0.5.0")
    machine.state = state
    machine.install("0.7.0")
    assert (machine.current, machine.calls) == ("0.7.0", [])
    assert "Stop and upgrade all other agents" in capsys.readouterr().out


def test_a_running_agent_of_0_6_is_restarted(tmp_path, capsys):
    machine = installed_before(tmp_path, "0.6.0")
    machine.install("0.7.0")
    assert machine.calls == ["0.7.0"]
    assert "other agents" not in capsys.readouterr().out


def test_a_foreign_command_is_not_replaced(machine, capsys):
    machine.on_path.unlink()
    machine.on_path.write_text("mine")
    machine.install("2")
    assert machine.on_path.read_text() == "mine" and "another installation" in capsys.readouterr().err


def test_a_rejected_configuration_stops_the_upgrade(machine):
    machine.fails("rejects /etc/encamp", "2", fails="config validate")
    assert (machine.current, machine.calls) == ("1", [])


def test_an_unfinished_directory_is_never_used(machine):
    machine.fails("conda-unpack", "2", fails="conda-unpack")
    assert machine.versions == ["1"]
    # what SIGKILL would have left
    (machine.prefix / "versions/.unpacked").rename(machine.prefix / "versions/2")
    machine.install("2")
    assert machine.current == "2" and machine.on_path.exists()


def test_added_packages_are_carried_over(machine):
    old, new = machine.prefix / "versions/1", machine.prefix / "versions/2"
    add_package(old, "good", "good.abi3.so", "../../../bin/tool", is_plugin=True)
    add_package(old, "bundled", "bundled.py")
    add_package(old, "compiled", "c.cpython-39-x86_64-linux-gnu.so")
    machine.install("2")
    assert sorted(os.listdir(new / SITE)) == ["good-1.dist-info", "good.abi3.so"]
    assert (new / SITE / "good.abi3.so").stat().st_mode & 0o777 == 0o644
    assert (new / "bin/tool").read_text() == f"#!{new}/bin/python\n"


def test_a_plugin_that_does_not_load_stops_the_upgrade(machine):
    add_package(machine.prefix / "versions/1", "bad", is_plugin=True)
    machine.fails("bad: it does not load", "2")
    assert (machine.current, machine.calls) == ("1", [])


def test_a_plugin_that_loads_but_cannot_import_its_library_stops_the_upgrade_until_it_is_reinstalled(machine):
    old, new = machine.prefix / "versions/1", machine.prefix / "versions/2"
    add_plugin_folder(old, FOREIGN)
    for _ in range(2):
        machine.fails(f"(?s)good: library/{FOREIGN} is compiled.*{new}/bin/encamp plugin install", "2")
    assert (machine.current, machine.calls) == ("1", [])
    add_plugin_folder(new, "fast.abi3.so", f"fast.{sys.implementation.cache_tag}-x86_64-linux-gnu.so")
    machine.install("2")
    assert machine.current == "2"


def test_going_back_keeps_the_plugin_that_is_compiled_for_that_version(machine):
    old, new = machine.prefix / "versions/1", machine.prefix / "versions/2"
    add_plugin_folder(old, "fast.abi3.so")
    os.utime(next(old.rglob("encamp-plugin.json")), (1, 1))
    machine.install("2")
    add_plugin_folder(new, FOREIGN)
    machine.install("1", force=True)
    assert [path.name for path in old.rglob("*.so")] == ["fast.abi3.so"]


def test_a_plugin_of_pip_whose_library_stays_behind_stops_the_upgrade_until_it_is_reinstalled(machine):
    old = machine.prefix / "versions/1"
    add_package(old, "good", "good.py", is_plugin=True, requires=["Wrapper[binary]>=1"])
    add_package(old, "wrapper", "wrapper.py", requires=["good", 'wrapper.binary; extra == "binary"'])
    add_package(old, "wrapper_binary", FOREIGN)
    machine.fails("good: its library wrapper-binary was not carried over", "2")
    add_plugin_folder(machine.prefix / "versions/2")
    machine.install("2")


def test_what_only_the_libraries_of_encamp_needed_does_not_stop_the_upgrade(machine):
    old = machine.prefix / "versions/1"
    add_package(old, "good", "good.py", is_plugin=True, requires=["bundled"])
    add_package(old, "bundled", "bundled.py", requires=["backport"])
    add_package(old, "backport", FOREIGN)
    machine.install("2")


def test_a_plugin_that_provided_nothing_before_does_not_stop_the_upgrade(machine, capsys):
    add_package(machine.prefix / "versions/1", "empty", is_plugin=True)
    machine.install("2")
    assert machine.current == "2"
    assert "plugin empty provides nothing in either version" in capsys.readouterr().err


@pytest.mark.parametrize(
    "script", [PYTHON.replace("[]", '["one"]'), "#!/bin/sh\nexit 1"], ids=["worked", "unknown"]
)
def test_a_plugin_that_may_have_provided_something_stops_the_upgrade(machine, script):
    add_package(machine.prefix / "versions/1", "empty", is_plugin=True)
    (machine.prefix / "versions/1/bin/python").write_text(script)
    machine.fails("empty: it does not load", "2")


def test_there_is_no_rollback_to_a_virtual_environment(tmp_path):
    machine = Machine(tmp_path)
    add_package(machine.prefix, "encamp")
    (machine.prefix / "pyvenv.cfg").touch()
    machine.outcomes["2"] = Outcome.FAILED
    machine.fails("its data formats are unknown", "2")


def test_a_configuration_that_both_versions_reject_leaves_the_agent_running(machine):
    machine.install("2", fails="config validate", force=True)
    machine.fails("rejects /etc/encamp", "3", fails="config validate")
    assert machine.calls == ["2"]


def test_a_rollback_restores_both_links(machine):
    machine.install("2")
    machine.outcomes["3"] = Outcome.FAILED
    machine.fails("Rolled back", "3")
    assert [(machine.prefix / link).resolve().name for link in ("previous", "current")] == ["1", "2"]


def test_a_retry_carries_over_a_package_that_was_upgraded_since_the_rollback(machine):
    old, new = machine.prefix / "versions/1", machine.prefix / "versions/2"
    add_package(old, "good", "first.py")
    os.utime(old / SITE / "good-1.dist-info/METADATA", (1, 1))
    machine.outcomes["2"] = Outcome.FAILED
    machine.fails("Rolled back", "2")
    assert not (machine.prefix / "previous").exists()
    shutil.rmtree(old / SITE)
    add_package(old, "good", "second.py")
    machine.outcomes.clear()
    machine.install("2")
    assert sorted(os.listdir(new / SITE)) == ["good-1.dist-info", "second.py"]


def test_a_moved_installation_is_refused(machine):
    machine.prefix = machine.prefix.rename(machine.prefix.with_name("moved"))
    machine.fails("was moved", "1")


@pytest.mark.parametrize(
    ("sudo", "own_path", "folders"),
    [
        ("echo /usr/local/sbin:/usr/local/bin:/usr/bin", "/usr/bin", ["/usr/local/bin"]),
        ("echo /sbin:/bin:/usr/sbin:/usr/bin", "/usr/local/bin", ["/usr/local/bin", "/usr/bin"]),
        ("exit 1", "/usr/local/bin/", ["/usr/local/bin"]),
        ("exit 1", "/usr/bin", ["/usr/local/bin", "/usr/bin"]),
    ],
)
def test_the_command_is_linked_where_sudo_searches(tmp_path, monkeypatch, sudo, own_path, folders):
    (tmp_path / "sudo").write_text(f"#!/bin/sh\n{sudo}\n")
    (tmp_path / "sudo").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{own_path}")
    assert [str(path.parent) for path in command_links.wanted()] == folders
