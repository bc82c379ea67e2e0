"""exec jobs on a real runtime: isolated, answered, survive agent and supervisor, leave nothing."""

import os
import shutil
import subprocess
from pathlib import Path

import psutil
import pytest

from plugins.supervisor import launch
from tests.support.agent_fixtures import BOTH_ROLES, AgentFactory
from tests.support.harness import Agent, wait_for
from tests.support.jobs import service

pytestmark = [
    pytest.mark.runc,
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0 or shutil.which("runc") is None, reason="needs root and runc"),
]

COUNTER = "i=0; while true; do i=$((i+1)); echo line $i; sleep 0.02; done"


@pytest.fixture
def agent(make_agent: AgentFactory) -> Agent:
    return make_agent(BOTH_ROLES, dev=False).start()


def supervisor_of(agent: Agent) -> psutil.Process:
    return psutil.Process(launch.pid_of(agent.data_dir / "supervisor"))


def lines(agent: Agent, job: str) -> int:
    done = agent.run("job", "logs", job, check=False)
    return done.stdout.count("line ") if done.returncode == 0 else 0


def mounts_of(agent: Agent) -> list[str]:
    return [
        line for line in Path("/proc/self/mountinfo").read_text().splitlines() if str(agent.data_dir) in line
    ]


def test_an_exec_job_is_isolated_and_survives(agent: Agent) -> None:
    agent.run("job", "run", agent.job(service("jail", driver="exec", args=f'["-c", "{COUNTER}"]')))
    [alloc] = agent.running("jail")
    wait_for("some lines", lambda: lines(agent, "jail") > 20, detail=agent.tail)
    inside = agent.run(
        "alloc", "exec", alloc["ID"], "/bin/sh", "-c", "id -u; ls /; echo $NOMAD_TASK_DIR"
    ).stdout.split()
    assert inside[0] != "0"
    assert "local" in inside and "secrets" in inside and "alloc" in inside
    assert inside[-1] == "/local"
    with pytest.raises(subprocess.TimeoutExpired):  # which kills the caller
        agent.run("alloc", "exec", alloc["ID"], "/bin/sh", "-c", "sleep 43210; true", limit_s=4)
    wait_for(
        "the command to end with its caller",
        lambda: (
            not any(
                ["sleep", "43210"] == process.info["cmdline"] for process in psutil.process_iter(["cmdline"])
            )
        ),
        15,
        agent.tail,
    )

    agent.kill()
    agent.start()
    [after] = wait_for("the allocation", lambda: agent.running("jail"), detail=agent.tail)
    assert after["ID"] == alloc["ID"] and after["TaskStates"]["t"]["Restarts"] == 0
    seen = lines(agent, "jail")
    wait_for("more lines", lambda: lines(agent, "jail") > seen + 20)
    supervisor_of(agent).kill()
    seen = lines(agent, "jail")
    wait_for(
        "lines after the supervisor's death", lambda: lines(agent, "jail") > seen + 20, detail=agent.tail
    )
    text = agent.run("job", "logs", "jail").stdout
    numbers = [int(line.split()[-1]) for line in text.splitlines() if "line " in line]
    assert numbers == list(range(1, len(numbers) + 1))

    agent.run("job", "stop", "-yes", "jail", limit_s=15)
    wait_for("its mounts to be gone", lambda: not mounts_of(agent), 15, agent.tail)
    assert agent.stop() == 0
    wait_for("all its processes to be gone", lambda: not agent.relatives(), 20)
    # os.walk bears that groups of others go meanwhile
    left = [path for path, _, _ in os.walk("/sys/fs/cgroup") if alloc["ID"][:8] in os.path.basename(path)]
    assert left == []


def test_too_much_memory_is_said(agent: Agent) -> None:
    hog = "x=a; while true; do x=$x$x; done"
    restart = (
        'restart {\n  attempts = 0\n  mode = "fail"\n}\nreschedule {\n  attempts = 0\n  unlimited = false\n}'
    )
    job = service("hog", driver="exec", args=f'["-c", "{hog}"]', group=restart)
    agent.run("job", "run", "-detach", agent.job(job))
    wait_for(
        "the failure", lambda: any(a["ClientStatus"] == "failed" for a in agent.allocs("hog")), 60, agent.tail
    )
    assert "OOM" in agent.run("job", "why", "hog", check=False).stdout


OWN_FILES = """
job "own" {
  group "g" {
    task "t" {
      driver = "exec"
      config {
        command = "/bin/sh"
        args = ["-c", "while sleep 0.1; do echo $(cat /etc/shop/word /alloc/data/x; echo; id -un; ls /etc/os-*); done"]
      }
      template {
        destination = "etc/shop/word"
        data        = "{{ (nomadVar \\"nomad/jobs/own\\").word }}"
        change_mode = "noop"
        wait { min = "10ms" }
      }
      template {
        destination = "alloc/data/x"
        data        = " shared"
      }
    }
  }
}
"""


def test_an_exec_task_sees_its_templates_in_etc_and_alloc_and_their_changes(agent: Agent) -> None:
    agent.run("var", "put", "nomad/jobs/own", "word=one")
    agent.run("job", "run", "-detach", agent.job(OWN_FILES))
    for word in ("one", "two"):
        line = f"{word} shared nobody /etc/os-release"
        wait_for(
            line,
            lambda line=line: line in agent.run("job", "logs", "own", check=False).stdout,
            30,
            agent.tail,
        )
        agent.run("var", "put", "-force", "nomad/jobs/own", "word=two")
