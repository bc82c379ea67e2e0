"""`depends_on` on one machine with real tasks: the order in a stop and after a reboot."""

from contextlib import suppress
from pathlib import Path

import psutil

from contrib.cluster.local import end_relatives
from tests.support.harness import Agent, wait_for

GROUP = """
  group "{name}" {{
    {more}
    update {{
      min_healthy_time = "100ms"
    }}
    task "t" {{
      driver = "raw_exec"
      config {{
        command = "/bin/sh"
        args    = ["-c", "{script}; while :; do sleep 0.1; done"]
      }}
    }}
  }}
"""
CHECK = """
    service {{
      name = "db"
      port = "5432"
      check {{
        type     = "script"
        task     = "t"
        command  = "/bin/sh"
        args     = ["-c", "grep -q db-up {log} || exit 2"]
        interval = "1s"
        timeout  = "5s"
      }}
    }}
"""


def test_the_order_holds_after_a_reboot_and_in_a_stop(durable_agent: Agent, tmp_path: Path) -> None:
    agent, log = durable_agent, tmp_path / "order"
    db = f"trap 'echo db-down >> {log}; exit' INT; sleep 1; echo db-up >> {log}"
    web = f"trap 'sleep 1; echo web-down >> {log}; exit' INT; echo web-up >> {log}"
    groups = GROUP.format(name="db", more=CHECK.format(log=log), script=db)
    groups += GROUP.format(name="web", more='depends_on {\n group = "db"\n}', script=web)
    agent.run("job", "run", agent.job(f'job "shop" {{{groups}}}'))
    agent.kill()
    # all at once, so that none of them records the end of another
    for process in agent.relatives():
        with suppress(psutil.NoSuchProcess):
            process.suspend()
    end_relatives(agent.directory)
    (agent.data_dir / "client" / "boot_id").write_text("an earlier boot\n")
    log.write_text("")
    agent.start()
    wait_for("both tasks", lambda: len(log.read_text().split()) == 2, 60, agent.tail)
    agent.run("job", "stop", "shop")
    assert log.read_text().split() == ["db-up", "web-up", "web-down", "db-down"]
