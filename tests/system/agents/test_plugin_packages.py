"""Plugins with libraries of their own, from their installation to their removal."""

import base64
import hashlib
import shutil
import subprocess
import sys

import pytest

from daemon.cli.installer import packages
from plugins.damage import damage
from tests.support.harness import wait_for
from tests.support.small_wheels import environment, wheel

DRIVER = """
import os, time, msgspec
from encamp import Command, ProcessDriver, hookimpl

class Config(msgspec.Struct, forbid_unknown_fields=True):
    script: str = ""

class Driver(ProcessDriver):
    name = __name__
    task_config = Config
%s

@hookimpl
def encamp_drivers():
    return [Driver]
"""
TELLS_LIBRARIES = """
    def command(self, task, config):
        import click, daemon
        script = 'echo $0 $1 $(click-version)'
        return Command(argv=["sh", "-c", script, click.VERSION, getattr(daemon, "DaemonContext", "-")])
"""
PREPARES = """
    def prepare(self, task, config, progress):
        def fill(folder):
            for step in range(20):
                progress(f"step {step}")
                time.sleep(0.55)  # sleep: longer in all than a plugin may be silent
            (folder / "built").write_text(task.id)
            (folder / "built").chmod(0o600)
        if "built" in config.script:
            self.context.cache.ensure("key", fill)

    def command(self, task, config):
        return Command(argv=["sh", "-c", config.script, str(self.context.cache.path("key"))], limit_memory=True)
"""
PLAIN = """
    def command(self, task, config):
        return Command(argv=["sh", "-c", config.script])
"""
MISBEHAVES = """
    def prepare(self, task, config, progress):
        import subprocess
        if error := {"exit": SystemExit(3), "next": StopIteration()}.get(config.script):
            raise error
        self.context.cache.ensure("key", lambda folder: subprocess.run(["sh", "-c", config.script, folder]))

    def command(self, task, config):
        return Command(argv=["cat", f"{self.context.cache.path('key')}/data"])
"""
#: like setuptools, it prefers the result of an earlier build, and leaves files in the source.
BACKEND = """
import pathlib, shutil

def build_wheel(wheel_directory, config_settings=None, metadata_directory=None):
    here = pathlib.Path()
    file = [*here.glob("*/*.whl"), *here.glob("*.whl")][0]
    (here / "left-over").touch()
    shutil.copy(file, wheel_directory)
    return file.name
"""
HOG = "dd if=/dev/zero of=/dev/null bs=100M count=1 && echo unlimited"


@pytest.fixture
def agent(make_agent, tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "executable", environment(tmp_path / "old"))
    return make_agent()


def install(agent, name, body, *requires, version="1", check=True):
    wheels = agent.directory.parent / "wheels"
    file = wheel(wheels, name, version, {f"{name}.py": DRIVER % body}, requires=requires, plugin=name)
    return agent.run("plugin", "install", "-wheels", str(wheels), str(file), check=check, limit_s=120)


def submit(agent, name, driver, script="", task=""):
    text = f"""job "{name}" {{
      type = "batch"
      reschedule {{ attempts = 0 }}
      task "t" {{
        driver = "{driver}"
        {task}
        restart {{ attempts = 0 }}
        resources {{ memory = 32 }}
        config {{ script = "{script}" }}
      }}
    }}"""
    agent.run("job", "run", "-detach", agent.job(text))


def result(agent, name):
    """Its output, and its status with the events."""
    wait_for(
        "its end", lambda: any(a["ClientStatus"] in ("complete", "failed") for a in agent.allocs(name)), 60
    )
    id_ = agent.allocs(name)[0]["ID"]
    return agent.run("alloc", "logs", id_, check=False).stdout.strip(), agent.run(
        "alloc", "status", id_
    ).stdout


def test_conflicting_plugins_run_side_by_side_through_an_upgrade_and_leave_no_trace(
    agent, tmp_path, monkeypatch
):
    for version in "79":
        files = {"click.py": f"VERSION = '{version}'\ndef main(): print(VERSION)"}
        wheel(tmp_path / "wheels", "click", version, files, script="click-version")
    wheel(tmp_path / "wheels", "python_daemon", "3", {"daemon/__init__.py": "DaemonContext = 'theirs'"})
    install(agent, "plugone", TELLS_LIBRARIES, "click<8", "python-daemon", "encamp", "msgspec")
    install(agent, "plugtwo", TELLS_LIBRARIES, "click>8")
    assert "does not load" in install(agent, "plugone", "import absent", version="2", check=False).stderr
    assert (
        "nothing was changed" in install(agent, "plugone", "", "msgspec<0.1", version="3", check=False).stderr
    )
    broken = TELLS_LIBRARIES + "    def __init__(self, context): raise KeyError('typo')"
    assert "KeyError" in install(agent, "plugone", broken, version="4", check=False).stderr

    def both_run(job):
        agent.start()
        for driver, output in (("plugone", "7 theirs 7"), ("plugtwo", "9 - 9")):
            submit(agent, job + driver, driver)
            assert result(agent, job + driver)[0] == output

    both_run("before")
    agent.stop()
    monkeypatch.setattr(sys, "executable", environment(tmp_path / "new"))
    assert len(list(packages.carry_over(tmp_path / "old", tmp_path / "new", ()))) == 2
    shutil.rmtree(tmp_path / "old")
    both_run("after")

    for name in ("plugone", "plugtwo"):
        agent.run("plugin", "remove", name)
    agent.stop()
    assert not list(tmp_path.glob("new/share/encamp/plugins/*"))
    assert not list(agent.data_dir.rglob("plug[ot]*"))


@pytest.mark.root
def test_slow_preparation_memory_limits_and_the_settings_of_every_driver(agent, tmp_path):
    for folder in (agent.directory, *agent.directory.parents):
        if not folder.stat().st_mode & 1:
            folder.chmod(folder.stat().st_mode | 0o11)
    for name, body in (("slow", PREPARES), ("plain", PLAIN), ("off", PLAIN)):
        install(agent, name, body)
    with agent.config.open("a") as config:
        config.write('plugin "off" {\nconfig { enabled = false }\n}\n')
        config.write('plugin "slow" {\nconfig { denied_host_uids = "0" }\n}\n')
    agent.start()
    for name, script in (("first", "cat $0/built"), ("second", "cat $0/built"), ("hog", HOG)):
        submit(agent, name, "slow", script, 'user = "nobody"')
    submit(agent, "root", "slow")
    submit(agent, "free", "plain", HOG)

    (first, events), (second, more_events) = result(agent, "first"), result(agent, "second")
    assert first == second != ""
    assert (events + more_events).count("step 1") == 1
    assert "OOM" in result(agent, "hog")[1]
    assert result(agent, "free")[0] == "unlimited"
    assert "denied_host_uids" in result(agent, "root")[1]
    assert "disabled in the agent" in agent.run("node", "status", "-self", "-verbose").stdout


def test_a_failed_or_stopped_preparation_harms_neither_other_tasks_nor_the_cache(agent):
    install(agent, "odd", MISBEHAVES)
    assert "driver 'odd' too" in install(agent, "twin", MISBEHAVES + "    name = 'odd'", check=False).stderr
    agent.start()
    submit(agent, "hung", "odd", "while echo partial >>$0/data; do sleep 0.1; done")
    wait_for("its program", lambda: list(agent.data_dir.glob("plugin-cache/*/*/data")))
    for script, error in (("exit", "SystemExit(3)"), ("next", "StopIteration")):
        submit(agent, script, "odd", script)
        assert error in result(agent, script)[1]
    assert [alloc["ClientStatus"] for alloc in agent.allocs("hung")] == ["pending"]
    agent.run("job", "stop", "hung")
    submit(agent, "good", "odd", "echo whole >>$0/data")
    assert result(agent, "good")[0] == "whole"


def test_a_folder_is_built_from_a_clean_copy(agent, tmp_path):
    source = tmp_path / "source"
    for folder, version in ((".", "2"), ("build", "1"), ("mine.egg-info", "1"), ("env", "1")):
        wheel(source / folder, "mine", version, {"mine.py": DRIVER % PLAIN}, plugin="mine")
    (source / "env/pyvenv.cfg").touch()
    (source / "backend.py").write_text(BACKEND)
    (source / "pyproject.toml").write_text(
        '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'
    )
    before = set(source.rglob("*"))
    assert "Installed mine 2," in agent.run("plugin", "install", str(source), limit_s=120).stdout
    assert set(source.rglob("*")) == before


def test_a_plugin_stays_while_a_task_uses_its_programs(agent, tmp_path):
    wheel(tmp_path / "wheels", "tool", "1", {"tool.py": "def main(): print('used')"}, script="tool")
    install(agent, "needed", PLAIN, "tool")
    agent.start()
    submit(agent, "user", "needed", "while tool; do sleep 0.2; done")
    wait_for("its output", lambda: "used" in agent.run("job", "logs", "user", check=False).stdout)
    assert "the tasks of user" in agent.run("plugin", "remove", "needed", check=False).stderr
    agent.run("job", "stop", "user")
    agent.run("plugin", "remove", "needed")


def test_what_pip_has_damaged_is_named_and_repaired(tmp_path):
    def pip(home, *words):
        subprocess.run([tmp_path / home / "bin/python", "-m", "pip", "-q", *words], check=True)

    def add(home, *wheels):
        pip(home, "install", "--no-deps", "--no-index", *wheels)

    digest = base64.urlsafe_b64encode(hashlib.sha256(b"ours").digest()).decode().rstrip("=")
    own = wheel(tmp_path, "encamp", "9", {"daemon/__init__.py": "ours"}, requires=["library>=8.4"])
    for home in ("intact", "used"):
        environment(tmp_path / home)
        add(home, own, wheel(tmp_path, "library", "8.10", {"library.py": "new"}))
    site = next(tmp_path.glob("used/lib/*/site-packages"))
    (site / "encamp-9.dist-info/RECORD").write_text(f"daemon/__init__.py,sha256={digest},4")
    assert damage(site) == ""
    theirs = wheel(tmp_path, "python_daemon", "3", {"daemon/__init__.py": "theirs"})
    add("used", theirs, wheel(tmp_path, "library", "8.1", {"library.py": "old"}))
    assert "daemon/__init__.py was replaced; library is 8.1, but must be >=8.4" in damage(site)
    assert list(packages.repair(tmp_path / "intact", tmp_path / "used"))
    assert [(site / name).read_text() for name in ("daemon/__init__.py", "library.py")] == ["ours", "new"]
    assert damage(site) == ""


def test_a_python_without_pip_is_told_how_to_get_it(tmp_path):
    # as in the environments that uv makes
    script = "import sys; sys.modules['pip'] = None; from daemon.cli.main import main; sys.exit(main())"
    words = [sys.executable, "-c", script, "plugin", "install", wheel(tmp_path, "plugin", "1", {})]
    done = subprocess.run(words, capture_output=True, text=True)
    assert done.returncode == 1 and "-m ensurepip" in done.stderr, done
