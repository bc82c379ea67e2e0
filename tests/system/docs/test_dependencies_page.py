"""The examples of the page about dependencies run on a real agent."""

import re

from tests.support.harness import ROOT, Agent, wait_for

PAGE = (ROOT / "docs/manual/dependencies.md").read_text()
SHOP, REPORT = re.findall(r"^```hcl\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)


def test_the_examples_run_in_order(tmp_path):
    def order(job, version):
        mine = [
            each for each in agent.allocs(job) if each["JobVersion"] == version and each["TaskGroup"] != "db"
        ]
        return [each["TaskGroup"] for each in sorted(mine, key=lambda each: each["CreateIndex"])]

    agent = Agent(tmp_path / "agent")
    try:
        agent.start().run("job", "run", "-detach", agent.job(REPORT))
        wait_for(
            "the reason", lambda: 'job "shop" does not exist' in agent.run("job", "why", "report").stdout
        )
        for version in (0, 1):
            done = agent.run("job", "run", agent.job(SHOP.replace("schema 1", f"schema {version}")))
            assert "is up: 3 running" in done.stdout + done.stderr
            assert order("shop", version) == ["migrate", "web", "web"]
        agent.run("job", "run", "-wait", agent.job(REPORT))
        assert order("report", 0) == ["export", "send"]
        fails = 'restart { attempts = 0 }\nreschedule { attempts = 0 }\ntask "export"'
        broken = REPORT.replace("/bin/true", "/bin/false", 1).replace('task "export"', fails)
        done = agent.run("job", "run", "-wait", agent.job(broken), check=False)
        assert (
            done.returncode == 1 and 'Group "send" has not run: group "export"' in done.stdout + done.stderr
        )
    finally:
        agent.clean_up()
