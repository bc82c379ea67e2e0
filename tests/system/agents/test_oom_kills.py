"""The kernel kills a child of a task for lack of memory, and the task's main process does not mind."""

import pytest

from tests.support.engine import docker_engine
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX
from tests.support.podman import podman_engine

__all__ = ["docker_engine", "podman_engine"]
pytestmark = [pytest.mark.root]

#: `tail` keeps its endless line in memory.
LOSES_A_CHILD = "tail /dev/zero; "
JOB = """
job "%(name)s" {
  type = "batch"
  group "work" {
    restart { attempts = 0 }
    reschedule { attempts = 0 }
    task "work" {
      driver = "%(driver)s"
      kill_timeout = "1s"
      %(key)s
      config {
        %(image)s
        command = "/bin/sh"
        args    = ["-c", "%(script)s"]
      }
      resources { memory = 24 }
    }
  }
}
"""
DRIVERS = [
    pytest.param("exec", marks=pytest.mark.runc),
    pytest.param("docker", marks=[pytest.mark.docker, pytest.mark.long]),
    pytest.param("podman", marks=[pytest.mark.podman, pytest.mark.long]),
]


@pytest.fixture(params=DRIVERS)
def driver(request):
    return request.param


@pytest.fixture
def agent(driver, make_agent, request):
    """Without a usage history, on which the record of a kill must not depend."""
    config = "client { usage_history_mb = 0 }\n"
    if driver == "docker":
        config += (
            f'plugin "docker" {{\n config {{ endpoint = "{request.getfixturevalue("docker_engine")}" }}\n}}'
        )
    if driver == "podman":
        socket = request.getfixturevalue("podman_engine").endpoint
        config += f'plugin "podman" {{\n config {{ socket_path = "{socket}" }}\n}}'
    return make_agent(config).start()


def job_file(agent, driver, name, script, key=""):
    image = "" if driver == "exec" else f'image = "{BUSYBOX}"\nnetwork_mode = "none"'
    return agent.job(JOB % {"name": name, "driver": driver, "key": key, "image": image, "script": script})


def failures(agent, name):
    return [(row["Cause"], row["Count"]) for row in agent.json("job", "failures", "-json", name)]


def test_the_kill_is_recorded_and_fails_a_batch_task_unless_it_opts_out(agent, driver):
    strict, lenient = "", "fail_on_oom = false"
    # Podman 4 reports no kill, so the task must live until the agent's next sample
    ending = "sleep 15; exit 0" if driver == "podman" else "exit 0"
    cases = [
        ("lenient", LOSES_A_CHILD + ending, lenient, 0, True),
        ("strict", LOSES_A_CHILD + ending, strict, 1, True),
        ("hanging", LOSES_A_CHILD + "sleep 999", strict, 1, True),
        ("modest", "exit 0", strict, 0, False),
    ]
    for name, script, key, exit_code, is_killed in cases:
        file = job_file(agent, driver, name, script, key)
        done = agent.run("job", "run", "-wait", file, check=False, limit_s=90)
        assert done.returncode == exit_code, done.stdout + done.stderr
        assert ("killed for lack of memory" in done.stdout) == is_killed, done.stdout
        assert failures(agent, name) == ([("oom", 1)] if is_killed else []), name


@pytest.mark.long
def test_a_task_that_goes_on_has_the_kill_recorded_once(agent, driver):
    script = LOSES_A_CHILD + "until [ -e $NOMAD_TASK_DIR/go ]; do sleep 0.1; done"
    agent.run("job", "run", job_file(agent, driver, "patient", script, "fail_on_oom = false"), limit_s=90)
    wait_for("the failure", lambda: failures(agent, "patient"), 60)
    [alloc] = agent.running("patient")
    agent.run("alloc", "exec", alloc["ID"], "/bin/sh", "-c", "touch $NOMAD_TASK_DIR/go", check=False)
    wait_for("its end", lambda: agent.allocs("patient")[0]["ClientStatus"] == "complete", 60)
    assert failures(agent, "patient") == [("oom", 1)]
