"""Autoscaling and `pre_stop` with real tasks."""

import json
import shutil
import time
from itertools import groupby

import pytest

from tests.support.harness import wait_for
from tests.support.ingress import Browser, Load, form_cluster, routed
from tests.support.jobs import service


def scaling(target, most):
    return f'scaling {{\nmax = {most}\ntarget {{\n{target}\ndown_after = "20s"\n}}\n}}'


@pytest.mark.long
@pytest.mark.root
@pytest.mark.timeout(900)
@pytest.mark.skipif(not shutil.which("caddy"), reason="needs Caddy")
def test_a_service_follows_its_requests_from_2_to_8_and_back_without_losing_one(machines):
    first, second, _, desk = machines
    form_cluster(first, second, role="node")
    first.as_root(
        "job", "run", "-", stdin=routed(route='tls = "none"', count=2, group=scaling("requests = 1.5", 8))
    )
    browsers = [Browser(desk, each) for each in (first, second)]
    for each in browsers:
        each.wait()

    def serving(last):
        return len({each.get("alloc") for each in load.seen[-last:]})

    load = Load(*browsers)
    load.pause_s = 3.0
    with load:
        load.next(16)
        load.pause_s, began_s = 0.01, time.monotonic()
        wait_for("eight instances", lambda: serving(100) == 8, 120)
        print(f"eight instances serve after {time.monotonic() - began_s:.1f} s")
        load.next(600)
        wait_for(
            "the reason", lambda: "the group has reached its max" in first.as_root("job", "why", "shop"), 60
        )
        load.pause_s = 3.0
        wait_for("two instances", lambda: serving(24) == 2, 240)
    events = json.loads(first.as_root("job", "scaling-events", "-json", "shop"))["Events"]["g"]
    print(len(load.seen), "requests", first.as_root("job", "scaling-events", "shop"))
    grew = (each["Count"] > each["PreviousCount"] for each in reversed(events) if each.get("Count"))
    assert [each for each, _ in groupby(grew)] == [True, False] and not load.failed


@pytest.mark.long
@pytest.mark.timeout(400)
def test_a_group_follows_the_cpu_usage_of_its_tasks(dev_agent, tmp_path):
    (busy := tmp_path / "busy").touch()
    args = json.dumps(["-c", f"while [ -e {busy} ]; do :; done; exec sleep 600"])
    dev_agent.run("job", "run", dev_agent.job(service(args=args, group=scaling("cpu = 70\nmemory = 90", 2))))
    wait_for("a second instance", lambda: len(dev_agent.running("web")) == 2, 120)
    busy.unlink()
    wait_for("one instance", lambda: len(dev_agent.running("web")) == 1, 180)


@pytest.mark.parametrize(
    ("timeout", "problem"), [("30s", "exit code 3"), pytest.param("10s", "in time", marks=pytest.mark.long)]
)
def test_pre_stop_runs_between_deregistration_and_the_signal(dev_agent, tmp_path, timeout, problem):
    log, go = tmp_path / "order", tmp_path / "go"
    args = json.dumps(
        ["-c", f"trap 'echo signal >>{log}; exit' INT TERM; : >{log}; while :; do sleep 0.1; done"]
    )
    hook = json.dumps(
        ["-c", f"echo $0 >>{log}; until [ -e {go} ]; do sleep 0.1; done; exit 3", "${NOMAD_JOB_ID}"]
    )
    task = f'service {{ name = "listed" }}\npre_stop {{\ncommand = "/bin/sh"\nargs = {hook}\ntimeout = "{timeout}"\n}}'
    dev_agent.run("job", "run", dev_agent.job(service(args=args, task=task)))
    wait_for("the service", lambda: log.exists() and "listed" in dev_agent.run("service", "list").stdout)
    [alloc] = dev_agent.running("web")
    dev_agent.run("job", "stop", "-detach", "web")
    wait_for(
        "pre_stop",
        lambda: "listed" not in dev_agent.run("service", "list").stdout and log.read_text() == "web\n",
    )
    if problem != "in time":
        go.touch()
    wait_for("the signal", lambda: log.read_text() == "web\nsignal\n", 60)
    wait_for("the event", lambda: problem in dev_agent.run("alloc", "status", alloc["ID"]).stdout)
