"""A task resolves names without a gap while its agent stops, crashes, hangs and starts."""

import signal

import pytest

from tests.support.agent_fixtures import BOTH_ROLES
from tests.support.harness import wait_for, with_word
from tests.support.own_network import needs_networks, own_network

pytestmark = [pytest.mark.root, pytest.mark.runc, needs_networks]

NAMES = ("db", "web.service.encamp", "web.service.consul")
ASK = (
    "until [ -e /alloc/go ]; do sleep 0.1; done; while :; do "
    f"for name in {' '.join(NAMES)}; do getent ahostsv4 $name > /dev/null; echo $name $?; done; sleep 0.1; done"
)
JOB = f"""
job "stack" {{
  colocate = true
  update {{ min_healthy_time = "100ms" }}
  group "g" {{
    network {{
      mode = "bridge"
      aliases = ["db"]
      port "http" {{}}
    }}
    service {{
      name = "web"
      port = "http"
    }}
    task "t" {{
      driver = "exec"
      kill_timeout = "1s"
      config {{
        command = "/bin/sh"
        args = ["-c", "{ASK}"]
      }}
    }}
  }}
}}
"""


@pytest.mark.timeout(300)
def test_names_resolve_while_the_agent_is_away(make_agent):
    with own_network():
        agent = make_agent(BOTH_ROLES + "consul { serve = true }\n", dev=False).start()
        agent.run("job", "run", agent.job(JOB))
        shared = agent.data_dir / "alloc" / agent.running("stack")[0]["ID"] / "alloc"

        def standbys():
            return with_word("daemon.node.dns", agent.relatives())

        def answers():
            return (shared / "logs/t.stdout.0").read_text().split("\n")[:-1]

        def goes_on(rounds=5):
            known = len(answers())
            wait_for(
                "more lookups", lambda: len(answers()) > known + rounds * len(NAMES), 60, detail=agent.tail
            )

        # before any query, because the task has no other name server
        wait_for("a standby", standbys, detail=agent.tail)
        (shared / "go").touch()
        for end in (agent.kill, agent.stop):
            wait_for("a standby", standbys, detail=agent.tail)
            # more than the interval of snapshots
            goes_on(20)
            [before] = standbys()
            end()
            goes_on()
            agent.start()
            wait_for("the old standby to exit", lambda before=before: before not in standbys())
        wait_for("a standby", standbys, detail=agent.tail)
        [hung] = standbys()
        hung.suspend()
        wait_for("another standby", lambda: standbys() not in ([], [hung]), 60, detail=agent.tail)
        goes_on(20)
        agent.process.send_signal(signal.SIGSTOP)
        goes_on()
        agent.process.send_signal(signal.SIGCONT)
        goes_on()
        assert set(answers()) == {f"{name} 0" for name in NAMES}
        agent.run("job", "stop", "-yes", "stack")
        wait_for("the standby to end", lambda: not standbys(), detail=agent.tail)
        agent.stop()
