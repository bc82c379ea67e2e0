"""Helper processes that hang are replaced, and no task is restarted for them."""

import pytest

from tests.support.harness import wait_for, with_word

JOB = """
job "web" {
  update { min_healthy_time = "100ms" }
  task "t" {
    driver = "raw_exec"
    config {
      command = "/bin/sleep"
      args    = ["1000"]
    }
    service {
      name = "web"
      check {
        type     = "script"
        command  = "/bin/true"
        interval = "1s"
        timeout  = "1s"
        check_restart { limit = 3 }
      }
    }
  }
}
"""


@pytest.mark.timeout(180)
def test_a_check_that_a_hung_supervisor_cannot_run_restarts_no_task(durable_agent):
    agent = durable_agent
    agent.run("job", "run", agent.job(JOB))
    (task,) = with_word("/bin/sleep", agent.relatives())
    supervisor = task.parent()
    supervisor.suspend()
    wait_for("the end of the supervisor", lambda: not supervisor.is_running(), 60, agent.tail)

    def status():
        return agent.run("alloc", "status", agent.running("web")[0]["ID"]).stdout

    wait_for("the check to pass again", lambda: "Check Passing" in status(), 60, status)
    assert task.is_running() and "Restart Signaled" not in status()
