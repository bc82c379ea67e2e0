"""Plugins of third parties that are bad in every way that we know of, on one node of a cluster: each harms only its own
tasks, and people are told which one it was."""

import fcntl
import json
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from contrib.cluster.local import LocalCluster
from tests.support.harness import wait_for
from tests.support.loopback import logs, reserve_subnet
from tests.support.third_party_plugins import troubles

pytestmark = [pytest.mark.timeout(400)]

JOB = """
job "{name}" {{
  type = "{type}"
  group "g" {{
    restart {{
      attempts = 0
      mode     = "fail"
    }}
    {more}
    task "t" {{
      driver = "{driver}"
      config {{
        command = "/bin/sleep"
        args    = ["{argument}"]
      }}
      resources {{
        cpu    = 20
        memory = 16
      }}
    }}
  }}
}}
"""
#: name of the plugin -> words of what its failed task says.
FAULTS = {
    "raising": "plugin 'raising' has a bug: ValueError: the sky is green",
    "holding": "plugin 'holding' did not respond",
    "exiting": "plugin 'exiting' exited with exit code 7",
    "crashing": "plugin 'crashing' was killed by SIGSEGV",
    "lying": "plugin 'lying' has a bug: the response to `start` is malformed",
}


@pytest.fixture
def cluster(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[LocalCluster]:
    """With the plugins that the test names, by default all of them."""
    troubles.install(tmp_path / "site", *getattr(request, "param", ()))
    made = LocalCluster(tmp_path / "cluster", servers=1, nodes=3, subnet=reserve_subnet())
    made.nodes["node1"].environment = {"PYTHONPATH": str(tmp_path / "site")}
    try:
        made.start()
        wait_for("the nodes", lambda: made.ready_nodes() == 3, 120, lambda: logs(made))
        yield made
    finally:
        made.stop()


def run(
    cluster: LocalCluster, name: str, *, type_: str = "batch", driver: str = "", argument: str = "0.1"
) -> None:
    path = cluster.directory / f"{name}.hcl"
    more = "reschedule { attempts = 0 }" if type_ != "system" else ""
    if driver == "leaving":
        # on a busy machine, the restart of their node can outlast its heartbeats
        more += '\ndisconnect {\nlost_after = "1h"\nreplace = false\n}'
    path.write_text(JOB.format(name=name, type=type_, driver=driver or name, argument=argument, more=more))
    done = cluster.run("job", "run", "-detach", str(path))
    assert done.returncode == 0, done.stderr


def statuses(cluster: LocalCluster, job: str) -> list[str]:
    rows = cluster.read("job", "allocs", "-json", job) or []
    return [row["ClientStatus"] for row in rows if row["DesiredStatus"] == "run"]


def processes(argument: str) -> set[int]:
    """The tasks with this argument."""
    found = set()
    for process in psutil.process_iter(["cmdline"]):
        if process.info["cmdline"] == ["/bin/sleep", argument]:
            found.add(process.pid)
    return found


def drivers(cluster: LocalCluster, node: str) -> dict[str, dict[str, object]]:
    rows = cluster.read("node", "status", "-json") or []
    return next((row["Drivers"] for row in rows if row["Name"] == node), {})


def test_each_bad_plugin_harms_only_its_own_tasks(cluster: LocalCluster, tmp_path: Path) -> None:
    run(cluster, "steady", type_="system", driver="raw_exec", argument="98701")
    wait_for("all of it", lambda: len(processes("98701")) == 3, detail=lambda: logs(cluster))
    steady = processes("98701")
    for name in troubles.AT_LOAD:

        def said(name: str = name) -> bool:
            found = drivers(cluster, "node1").get(name, {})
            why = str(found.get("HealthDescription"))
            return (
                not found.get("Healthy", True)
                and f"plugin {name!r}" in why
                and "has not started yet" not in why
            )

        wait_for(
            f"the trouble with {name}", said, 90, lambda: json.dumps(drivers(cluster, "node1"), indent=1)
        )
        assert troubles.AT_LOAD[name][1] in str(drivers(cluster, "node1")[name]["HealthDescription"])
    for name in troubles.IN_START:
        run(cluster, name)
    for name, words in FAULTS.items():
        wait_for(f"{name} to fail", lambda name=name: statuses(cluster, name) == ["failed"], 60)
        assert words in cluster.run("job", "why", name).stdout
    wait_for("what only floods its log", lambda: statuses(cluster, "flooding") == ["complete"], 60)
    # a plugin that failed works again, and takes further tasks
    run(cluster, "again", driver="exiting", argument="0.2")
    wait_for("the second fault", lambda: statuses(cluster, "again") == ["failed"], 60)
    assert processes("98701") == steady
    assert cluster.ready_nodes() == 3
    # also with a start that never returns an agent ends in time
    for member in cluster.nodes.values():
        began = time.monotonic()
        member.stop()
        assert member.process is not None and member.process.wait(40) == 0
        assert time.monotonic() - began < 20
    assert processes("98701") == steady


@pytest.mark.parametrize("cluster", [("leaving", "raising")], indirect=True, ids=["leaving"])
def test_tasks_of_a_plugin_that_is_gone_stay_known_and_are_taken_back(
    cluster: LocalCluster, tmp_path: Path
) -> None:
    run(cluster, "kept", type_="service", driver="leaving", argument="98702")
    run(cluster, "ended", type_="service", driver="leaving", argument="98703")
    wait_for("both", lambda: len(processes("98702") | processes("98703")) == 2, 60, lambda: logs(cluster))
    kept = processes("98702")
    site = tmp_path / "site"
    code = (site / "trouble_leaving.py").read_text()
    (site / "trouble_leaving.py").unlink()
    troubles.list_points(site, ["raising"])
    member = cluster.nodes["node1"]
    member.stop()
    assert member.process is not None
    member.process.wait(40)
    # this start fails after it has loaded the plugins, and before it knows which of them have tasks
    with (member.place / "data/client/lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        member.start()
        assert member.process.wait(60) != 0
    assert "another agent uses" in (member.place / "agent.log").read_text()
    member.start()

    def note() -> str:
        (row,) = cluster.read("job", "allocs", "-json", "kept") or [{}]
        return json.dumps(row.get("TaskStates"))

    wait_for(
        "what is wrong",
        lambda: (
            "The task keeps running, but its plugin is unreachable: plugin 'leaving' cannot be used" in note()
        ),
        60,
        lambda: logs(cluster),
    )
    wait_for("the nodes", lambda: cluster.ready_nodes() == 3, 60)
    wait_for("its status", lambda: statuses(cluster, "kept") == ["running"], 60, lambda: logs(cluster))
    assert processes("98702") == kept
    # it can be ended without its plugin
    assert cluster.run("job", "stop", "-detach", "ended").returncode == 0
    wait_for("its end", lambda: not processes("98703"), 40, lambda: logs(cluster))
    # the plugin is back, and so are the tasks
    (site / "trouble_leaving.py").write_text(code)
    troubles.list_points(site, ["raising", "leaving"])

    def stopped() -> bool:
        (row,) = cluster.read("job", "allocs", "-json", "kept") or [{}]
        return cluster.run("alloc", "exec", str(row.get("ID")), "/bin/true", timeout_s=30).returncode == 0

    wait_for("its return", stopped, 120, lambda: logs(cluster))
    assert processes("98702") == kept
    assert cluster.run("job", "stop", "-detach", "kept").returncode == 0
    wait_for("the end", lambda: not processes("98702"), 40)
