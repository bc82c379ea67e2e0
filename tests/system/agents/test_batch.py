"""`encamp batch` with a real agent: inputs, results, limits, signals, and Python environments that uv builds."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from contrib.cluster import local
from plugins.python_command import find_program
from tests.support.banks import bank
from tests.support.engine import new_engine
from tests.support.harness import LIMIT_S, environment, wait_for
from tests.support.images import BUSYBOX
from tests.support.podman import podman_engine
from tests.support.small_wheels import wheel

__all__ = ["podman_engine"]
pytestmark = [pytest.mark.root, pytest.mark.runc, pytest.mark.timeout(300)]

NAMES = ["plain", "two words", 'it\'s "quoted"', "line\nbreak", "${NOMAD_JOB_ID}", "-rf", "grüße"]
UPPER = """
import pathlib, sys
(source,) = map(pathlib.Path, sys.argv[1:])
if source.read_text() == "bad":
    sys.exit(f"cannot read {source.name}")
pathlib.Path("results", source.name).write_text(source.read_text().upper())
"""


class Project:
    def __init__(self, agent):
        self.agent = agent
        self.folder = agent.directory / "project"
        self.env = environment() | {"ENCAMP_ADDR": f"ipc://{agent.socket}"}

    def write(self, files):
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)

    def batch(self, *words, code=0, stdin=None):
        self.folder.mkdir(exist_ok=True)
        command = [sys.executable, "-m", "daemon.cli.main", "batch", *words]
        done = local.execute(command, env=self.env, cwd=self.folder, input=stdin, timeout=120)
        assert done.returncode == code, f"{done.stdout}\n{done.stderr}\n{self.agent.tail()}"
        return done.stdout

    @contextmanager
    def started(self, *words):
        command = [sys.executable, "-m", "daemon.cli.main", "batch", *words]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        with subprocess.Popen(command, env=self.env, cwd=self.folder, **pipes) as process:
            try:
                yield process
            finally:
                process.kill()

    def results(self):
        top = self.folder / "results"
        return {str(path.relative_to(top)): path.read_text() for path in top.rglob("*") if path.is_file()}

    def allocs(self, job):
        return self.agent.json("job", "allocs", "-json", job)

    def builds(self, job):
        allocs = (self.agent.json("alloc", "status", "-json", alloc["ID"]) for alloc in self.allocs(job))
        return sum(json.dumps(alloc).count("Building the Python environment") > 0 for alloc in allocs)


@pytest.fixture
def project(dev_agent):
    return Project(dev_agent)


def test_failed_inputs_are_retried_alone_and_all_results_arrive(project):
    project.write({"main.py": UPPER, ".gitignore": "inputs/\n", "inputs/broken": "bad"})
    project.write({f"inputs/{name}": name for name in NAMES})
    words = ("-name", "upper", "-each", "inputs/*", "-output", "results", "--", "python", "main.py", "{}")
    said = project.batch("run", *words, code=2)
    assert "Failed: 'inputs/broken'" in said
    assert "| cannot read broken" in said
    assert "7 of 8 succeeded, 1 failed" in said
    expected = {name: name.upper() for name in NAMES}
    assert project.results() == expected

    project.write({"inputs/broken": "repaired"})
    assert "8 of 8 succeeded" in project.batch("retry", "-upload", "upper")
    assert project.results() == expected | {"broken": "REPAIRED"}
    assert len(project.allocs("upper")) == 9


def test_a_single_run_shows_its_output_and_sees_no_secret_and_writes_only_its_output(project):
    project.write({".env": "KEY=secret", ".gitignore": "*.log\n", "old.log": "", "results/earlier": "kept"})
    script = "ls -A . results; id -u; touch x 2>/dev/null || echo read-only; echo new >results/new"
    listing = project.batch("run", "-output", "results", "--", "sh", "-c", script).split()
    assert listing[:4] == [".:", ".gitignore", "results", "results:"]
    assert listing[4] != "0"
    assert listing[5:] == ["read-only"]
    assert project.results() == {"earlier": "kept", "new": "new\n"}


@pytest.mark.long
def test_an_input_that_fills_the_disk_fails_alone(make_agent, tmp_path):
    (disk := tmp_path / "disk").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m,mode=711", "tmpfs", disk], check=True)
    try:
        project = Project(make_agent(f'client {{\n alloc_dir = "{disk}/alloc"\n}}').start())
        project.write({"main.sh": "test $1 = flood || exec sleep 4; cat /dev/zero >/tmp/all; sleep 600"})
        words = ("-name", "work", "-each-line", "-", "-memory", "600", "sh", "main.sh")
        said = project.batch("run", *words, stdin="flood\na\nb\n", code=2)
        assert "2 of 3 succeeded, 1 failed" in said
        assert re.search(r"evicted: it had written [34]\d\d.* with a reservation of 30", said)
        assert len(project.allocs("work")) == 5
        wait_for("the space", lambda: shutil.disk_usage(disk).free > 300 << 20)
    finally:
        subprocess.run(["umount", "-l", disk], check=True)


def test_a_program_dies_of_its_own_signals(project):
    program = (
        "import os, signal, sys, time; os.kill(os.getpid(), getattr(signal, sys.argv[1])); time.sleep(1)"
    )
    said = project.batch(
        "run", "-each-line", "-", "python", "-c", program, stdin="SIGALRM\nSIGKILL\n", code=2
    )
    assert "0 of 2 succeeded, 2 failed" in said


def test_the_log_of_the_command_may_be_in_the_folder(project):
    project.write({"run.log": "earlier\n"})
    command = [sys.executable, "-m", "daemon.cli.main", "batch", "run", "seq", "300000"]
    with (project.folder / "run.log").open("a") as log:
        subprocess.run(command, env=project.env, cwd=project.folder, stdout=log, stderr=log, check=True)
    numbers = [line for line in (project.folder / "run.log").read_text().splitlines() if line.isdigit()]
    assert numbers == list(map(str, range(1, 300_001)))


@pytest.mark.long
def test_output_that_a_pipe_has_missed_is_a_failure(project):
    project.write({"main.sh": "echo begun; head -c 300M /dev/zero"})
    with project.started("run", "-name", "flood", "sh", "main.sh") as command:
        wait_for(
            "its end",
            lambda: (
                '"IsOver": true' in project.agent.run("batch", "status", "-json", "flood", check=False).stdout
            ),
        )
        output, errors = command.communicate(timeout=LIMIT_S)
    assert len(output) < 300 << 20
    assert command.returncode == 1
    assert "some output is missing" in errors


def test_a_killed_worker_and_a_slow_input_fail_once_and_more_memory_helps(project):
    script = """case $1 in
        slow) test -e fast || sleep 600;;
        hungry) python -c 'b"x" * (150 << 20)'; true;;
    esac"""
    words = (
        "-name",
        "limits",
        "-each-line",
        "-",
        "-memory",
        "64",
        "-timeout",
        "5s",
        "sh",
        "-c",
        script,
        "sh",
    )
    said = project.batch("run", *words, stdin="slow\nhungry\nfine\n", code=2)
    assert "it ran longer than its limit of 5s" in said
    assert "lack of memory (OOM); the limit is 64 MB" in said
    assert len(project.allocs("limits")) == 3
    assert "limits" not in project.agent.run("alerts", check=False).stdout
    assert "With -timeout TIME" in said
    project.write({"fast": ""})
    assert "3 of 3 succeeded" in project.batch(
        "retry", "-upload", "-memory", "300", "-timeout", "1m", "limits"
    )


def test_sigterm_reaches_a_program_behind_a_shell_and_a_cancelled_job_continues(project):
    program = """
import os, signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit(time.sleep(0.5) or print("checkpoint")))
print("ready")
os.path.exists("go") or signal.pause()
"""
    project.write({"main.py": program})
    with project.started("run", "-name", "long", "--", "sh", "-c", "python main.py; echo after") as command:
        assert command.stdout.readline() == "ready\n"
        command.send_signal(signal.SIGINT)
        assert command.wait(LIMIT_S) == 130
        assert "encamp batch results long" in command.stderr.read()
    project.batch("cancel", "long")
    assert "was stopped: 0 of 1 succeeded" in project.batch("results", "long", code=2)
    assert "checkpoint" in project.agent.run("alloc", "logs", project.allocs("long")[0]["ID"]).stdout
    project.write({"go": ""})
    assert "1 of 1 succeeded" in project.batch("retry", "-upload", "long")


@pytest.mark.parametrize("declaration", bank(["requirements.txt"], ["pyproject.toml"]))
def test_the_environment_is_built_once_and_is_read_only(project, declaration):
    project.folder.mkdir()
    wheel(project.folder / "wheels", "shout", "1.0", {"shout.py": "def shout(text): return text + '!'"})
    texts = {
        "requirements.txt": "shout==1.0\n",
        "pyproject.toml": '[project]\nname = "work"\nversion = "1"\ndependencies = ["shout"]\n',
    }
    program = """
import os, shout, sys
assert not os.access(shout.__file__, os.W_OK)
open(f"results/{sys.argv[1]}", "w").write(shout.shout(sys.argv[1]))
"""
    project.write({declaration: texts[declaration], "main.py": program})
    project.write({"uv.toml": 'no-index = true\nfind-links = ["wheels"]\n'})
    words = ("-each-line", "-", "-output", "results", "python", "main.py")
    project.batch("run", "-name", "first", *words, stdin="a\nb\nc\n")
    assert project.results() == {"a": "a!", "b": "b!", "c": "c!"}
    project.batch("run", "-name", "second", *words, stdin="d\n")
    assert project.builds("first")
    assert not project.builds("second")


def test_the_lock_of_a_uv_workspace_is_obeyed_or_the_run_is_refused(project):
    member = (
        '[project]\nname = "report"\nversion = "1"\nrequires-python = ">=3.11"\ndependencies = ["rates%s"]\n'
    )
    root = '[tool.uv]\nno-index = true\nfind-links = ["wheels"]\nworkspace.members = ["report"]\n'
    project.write({"pyproject.toml": root, "report/pyproject.toml": member % ""})
    for version in ("1.0", "2.0"):
        wheel(project.folder / "wheels", "rates", version, {"rates.py": f"print({version})"})
    uv = [find_program("uv"), "--no-cache", "--quiet"]
    subprocess.run([*uv, "lock", "--resolution=lowest-direct"], cwd=project.folder, check=True)
    words = ("run", "python", "-c", "import rates")
    assert project.batch(*words) == "1.0\n"

    exported = subprocess.check_output(
        [*uv[:2], "export", "--frozen", "--format=pylock.toml"], cwd=project.folder, text=True
    )
    project.write({"pylock.toml": exported.replace(str(project.folder), "/work")})
    project.write({"report/pyproject.toml": member % ">=2"})
    with project.started(*words) as outdated:
        assert "run `uv lock`" in outdated.communicate(timeout=LIMIT_S)[1]
    (project.folder / "uv.lock").unlink()
    assert project.batch(*words) == "1.0\n"

    (project.folder / "pylock.toml").unlink()
    project.write(
        {"pyproject.toml": member % "" + root.rpartition("workspace")[0], "requirements.txt": "rates==1.0"}
    )
    assert project.batch(*words) == "1.0\n"


def test_a_failed_build_and_a_missing_program_fail_once(project):
    lines = "".join(f"{number}\n" for number in range(100))
    said = project.batch("run", "-name", "typo", "-each-line", "-", "pyhton", stdin=lines, code=2)
    assert said.count("could not start") == 1
    assert "pyhton" in said
    project.write({"requirements.txt": "--no-index\nno-such-library\n"})
    said = project.batch("run", "-name", "lib", "-each-line", "-", "python", "-V", stdin=lines, code=2)
    assert said.count("the Python environment could not be built") == 1
    assert "no-such-library" in said
    assert len(project.allocs("lib")) <= 4 * os.cpu_count()
    with project.started("run", "python", "-V") as single_run:
        assert "no-such-library" in single_run.communicate(timeout=LIMIT_S)[1]


HAND_WRITTEN = """
job "own" {
  type = "batch"
  group "g" {
    inputs = ["1", "2", "3"]
    restart {
      attempts = 1
      delay    = "100ms"
    }
    task "t" {
      driver = "exec"
      workspace { output = "results" }
      config {
        command = "/bin/sh"
        args    = ["/work/main.sh"]
      }
      resources {
        cpu    = %d
        memory = 64
      }
    }
  }
}
"""


def test_a_job_file_waits_for_its_turns_and_starts_afresh_after_a_killed_worker(project):
    script = """
        echo row >>/tmp/rows
        if mkdir /local/tried; then python3 -c 'b"x" * (150 << 20)'; fi
        cp /tmp/rows /work/results/$ENCAMP_INPUT
    """
    # a whole node, so that the inputs take turns
    whole_node = project.batch("run", "-print", "-cpu", str(os.cpu_count() * 0.9), "true")
    cpu_mhz = int(re.search(r"cpu = (\d+)", whole_node)[1])
    project.write({"main.sh": script, "own.hcl": HAND_WRITTEN % cpu_mhz})
    said = project.agent.run("job", "run", "-wait", str(project.folder / "own.hcl"), limit_s=120).stdout
    assert "is complete" in said
    project.batch("results", "own")
    assert project.results() == dict.fromkeys("123", "row\n")
    for alloc in project.allocs("own"):
        assert alloc["TaskStates"]["t"]["Restarts"] == 1


def test_two_writers_of_one_file_are_kept_and_a_link_is_no_result(project):
    script = "if [ $1 = link ]; then ln -s /etc/passwd results/x; else echo $1 >results/same; fi"
    words = ("-each-line", "-", "-output", "results", "sh", "-c", script, "sh")
    said = project.batch("run", *words, stdin="a\nb\nlink\n", code=2)
    assert "its output was not stored: 'x' is a link" in said
    assert project.results() == {"same": "a\n", "encamp-conflicts/1/same": "b\n"}


def test_inputs_outlast_a_killed_agent_and_run_once(make_agent):
    agent = make_agent("server { enabled = true }\nclient { enabled = true }", dev=False).start()
    project = Project(agent)
    script = "sleep 2; echo $1 >results/$1"
    words = ("-name", "steady", "-detach", "-each-line", "-", "-output", "results", "sh", "-c", script, "sh")
    project.batch("run", "-max-running", "2", *words, stdin="a\nb\nc\n")
    wait_for("two inputs", lambda: len(agent.running("steady")) == 2)
    agent.kill()
    agent.start()
    project.batch("results", "steady")
    assert project.results() == {name: f"{name}\n" for name in "abc"}
    assert len(project.allocs("steady")) == 3


@pytest.fixture(
    params=[pytest.param(name, marks=getattr(pytest.mark, name)) for name in ("docker", "podman")]
)
def engine_agent(request, make_agent):
    if request.param == "docker":
        with new_engine() as engine:
            yield make_agent(f'plugin "docker" {{\n config {{ endpoint = "{engine.endpoint}" }}\n}}').start()
    else:
        endpoint = request.getfixturevalue("podman_engine").endpoint
        config = f'plugin "podman" {{\n config {{ socket_path = "{endpoint}" }}\n}}\n'
        yield make_agent(
            config + 'plugin "docker" {\n config { endpoint = "unix:///nonexistent" }\n}'
        ).start()


def test_an_image_gets_the_folder_and_returns_results(engine_agent):
    project = Project(engine_agent)
    project.write({f"inputs/{name}": name for name in NAMES[:5]})
    words = ("-image", BUSYBOX, "-each", "inputs/*", "-output", "results", "--", "cp", "{}", "results/")
    project.batch("run", *words)
    assert project.results() == {name: name for name in NAMES[:5]}
