"""Prometheus scrapes an agent, and evaluates the alert rules of contrib/monitoring on what it reads."""

import json
import re
import urllib.error
import urllib.parse
import urllib.request

import pytest

from daemon.agent.metrics.names import METRICS
from tests import ROOT
from tests.support.harness import LIMIT_S, wait_for
from tests.support.jobs import service

ALERTS = ROOT / "contrib/monitoring/alerts.yml"
CONFIG = """
global:
  scrape_interval: 2s
  evaluation_interval: 500ms
rule_files: ["{alerts}"]
scrape_configs:
  - job_name: encamp
    metrics_path: /v1/metrics
    params:
      format: [prometheus]
    static_configs:
      - targets: ["{target}"]
"""


def read(prometheus, path, **query):
    """The data of an answer of its API; nothing while it starts."""
    url = f"{prometheus.url}/api/v1/{path}?{urllib.parse.urlencode(query)}"
    try:
        with urllib.request.urlopen(url, timeout=LIMIT_S) as response:
            return json.load(response)["data"]
    except urllib.error.HTTPError as error:
        with error:
            assert error.code == 503, error.read()
        return {}


def test_all_metrics_are_scraped_and_the_alerts_are_evaluated(agent, start, tmp_path):
    (tmp_path / "prometheus.yml").write_text(CONFIG.format(alerts=ALERTS, target=agent.http))
    prometheus = start("prometheus", "--config.file=prometheus.yml", "--web.listen-address=127.0.0.1:0")
    agent.run("job", "run", "-detach", agent.job(service("small")))
    agent.run("job", "run", "-detach", agent.job(service("huge", memory=10_000_000)))

    def missing():
        # this agent has no sidecar, no route, no loop that has failed, no TLS, and no failures or launches
        absent = (
            "encamp_connect_",
            "encamp_route_",
            "encamp_node_loop_failures_total",
            "encamp_certificate_",
            "encamp_job_la",
        )
        expected = {name for name in METRICS if not name.startswith(absent)}
        return expected - set(read(prometheus, "label/__name__/values"))

    wait_for("all metrics", lambda: not missing(), detail=lambda: f"{missing()}\n{prometheus.log()}")
    query = 'encamp_task_restarts_total{exported_job="small"}'
    [series] = wait_for("the task's series", lambda: read(prometheus, "query", query=query)["result"])
    assert series["value"][1] == "0"

    def rules():
        return [rule for group in read(prometheus, "rules")["groups"] for rule in group["rules"]]

    def active():
        return [rule["name"] for rule in rules() if rule["state"] != "inactive"]

    wait_for(
        "the alert about the job that does not fit", lambda: "EncampNothingFits" in active(), detail=active
    )
    healthy = ["ok"] * ALERTS.read_text().count("- alert:")
    wait_for(
        "all rules to be evaluated", lambda: [rule["health"] for rule in rules()] == healthy, detail=rules
    )


@pytest.mark.long
def test_the_rules_fire_for_a_failed_service_and_a_missed_launch(agent, start, tmp_path):
    (tmp_path / "alerts.yml").write_text(re.sub(r"for: \w+", "for: 5s", ALERTS.read_text()))
    (tmp_path / "prometheus.yml").write_text(CONFIG.format(alerts=tmp_path / "alerts.yml", target=agent.http))
    prometheus = start("prometheus", "--config.file=prometheus.yml", "--web.listen-address=127.0.0.1:0")
    agent.run(
        "job",
        "run",
        "-detach",
        agent.job(service("mailer", args='["-c", "exit 3"]', group="restart { attempts = 0 }")),
    )
    for name, cron, memory in (("stuck", "*/2 * * * * * *", 10_000_000), ("fine", "@yearly", 32)):
        text = service(name, type_="batch", args='["-c", "true"]', memory=memory)
        periodic = f'periodic {{\ncrons = ["{cron}"]\nprohibit_overlap = true\n}}\ngroup "g"'
        agent.run("job", "run", "-detach", agent.job(text.replace('group "g"', periodic)))
    agent.run("job", "periodic", "force", "fine")

    def firing():
        found = (each for each in read(prometheus, "alerts").get("alerts", ()) if each["state"] == "firing")
        return {each["annotations"]["summary"] for each in found if "exported_job" in each["labels"]}

    wanted = {
        "Job mailer or its last launch has failed",
        "Job mailer has had a failure",
        "Job stuck has missed a launch",
    }
    wait_for("the alerts", lambda: firing() == wanted, 90, lambda: str(firing()))
    for query in (
        'encamp_job_last_success_timestamp_seconds{exported_job="fine"}',
        'nomad_nomad_job_summary_failed{task_group="g"} > 0',
    ):
        assert len(read(prometheus, "query", query=query)["result"]) == 1
