"""The logs of terminated allocations outlast their directories and records, within a budget."""

import json
import os
import subprocess
import sys

import pytest

from daemon.api import catalog as api
from daemon.rpc.sync_client import Connection
from tests.support.agent_fixtures import BOTH_ROLES, WITH_RAW_EXEC
from tests.support.disks import disk
from tests.support.harness import wait_for
from tests.support.jobs import service


def start(make_agent, settings=""):
    config = BOTH_ROLES.replace("client {", f"client {{\ngc_max_allocs = 2\n{settings}\n")
    return make_agent(config + WITH_RAW_EXEC, dev=False).start()


def batch(name, script, *, job="", task=""):
    return f"""
job "{name}" {{
  type = "batch"
  {job}
  task "t" {{
    driver = "raw_exec"
    {task}
    config {{
      command = "/bin/sh"
      args = {json.dumps(["-c", script])}
    }}
  }}
}}"""


def finish(agent, name, text, *options):
    agent.run("job", "run", *options, agent.job(text))
    wait_for("its end", lambda: agent.json("job", "inspect", *options, name)["Job"]["Status"] == "dead")


def collect(agent, remaining=0):
    def is_collected():
        agent.run("system", "gc")
        return len(list(agent.directory.glob("data/alloc/*/alloc"))) == remaining

    wait_for("the collection", is_collected, 60)


def words(agent, *arguments):
    return [
        line.split()[-1] for line in agent.run("job", "logs", *arguments, limit_s=120).stdout.splitlines()
    ]


def on_disk(agent, word):
    return not subprocess.run(["grep", "-rq", word, agent.directory / "data/alloc"], check=False).returncode


@pytest.mark.timeout(1200)
@pytest.mark.parametrize(("launches", "versions"), [(6, 2), pytest.param(1000, 11, marks=pytest.mark.long)])
def test_every_output_of_launches_and_deployments_can_be_read(make_agent, launches, versions):
    agent = start(make_agent)
    for version in range(versions):
        args = json.dumps(["-c", f"echo v{version}; exec sleep 9999"])
        agent.run("job", "run", agent.job(service("web", command="/bin/sh", args=args)))
    agent.run("job", "run", agent.job(batch("work", "echo $NOMAD_JOB_ID", job="parameterized {}")))
    with Connection.open(f"ipc://{agent.socket}") as connection:
        request = api.JOB_DISPATCH.request(job_id="work")
        ids = [connection.call(api.JOB_DISPATCH, request).dispatched_job_id for _ in range(launches)]
    wait_for("their ends", lambda: agent.json("job", "inspect", ids[-1])["Job"]["Status"] == "dead", 600)
    wait_for("all outputs", lambda: sorted(words(agent, "-all", "work")) == sorted(ids), 120)
    assert agent.run("alloc", "logs", "-job", ids[0]).stdout == f"{ids[0]}\n"

    collect(agent, remaining=1)
    agent.stop()
    agent.start()
    assert sorted(words(agent, "-since", "24h", "work")) == sorted(ids)
    assert words(agent, ids[0]) == ids[:1]
    assert words(agent, "-since", "24h", "web") == [f"v{version}" for version in range(versions)]
    assert words(agent, "web") == [f"v{versions - 1}"]
    assert agent.run("job", "logs", "-since", "24h", "web").stderr == ""

    agent.run("job", "stop", "-purge", ids[0])
    assert sorted(words(agent, "-all", "work")) == sorted(ids[1:])


def test_a_purge_deletes_logs_and_a_new_namespace_never_sees_them(make_agent):
    agent = start(make_agent)
    at = "-namespace", "team"
    for word, removal in (
        ("first", ("namespace", "delete", "team")),
        ("second", ("job", "stop", *at, "-purge", "a")),
    ):
        agent.run("namespace", "apply", "team")
        finish(agent, "a", batch("a", f"echo {word}"), *at)
        collect(agent)
        assert words(agent, *at, "-all", "a") == [word]
        agent.run(*removal)
    finish(agent, "a", batch("a", "echo third"), *at)
    assert words(agent, *at, "-all", "a") == ["third"]
    assert on_disk(agent, "third")
    agent.run("job", "stop", *at, "-purge", "a")
    wait_for("their deletion", lambda: not on_disk(agent, r"^\(first\|second\|third\)$"))


@pytest.mark.parametrize("first_without_launches", [False, True])
def test_a_purge_with_launches_deletes_their_logs(make_agent, first_without_launches):
    agent = start(make_agent)
    agent.run("job", "run", agent.job(batch("work", "echo private", job="parameterized {}")))
    for _ in range(2):
        agent.run("job", "dispatch", "-wait", "work")
    if first_without_launches:
        assert "-launches" in agent.run("job", "stop", "-purge", "work").stderr
    agent.run("job", "stop", "-purge", "-launches", "work")
    wait_for("their deletion", lambda: not on_disk(agent, "^private"), 90)


def test_following_a_parent_shows_each_new_launch_once(make_agent, tmp_path):
    agent = start(make_agent)
    job = 'parameterized { meta_required = ["word"] }'
    agent.run("job", "run", agent.job(batch("work", "echo $NOMAD_META_word", job=job)))
    agent.run("job", "dispatch", "-wait", "-meta", "word=before", "work")
    output = tmp_path / "output"
    command = [sys.executable, "-m", "daemon.cli.main", "job", "logs", "-address", f"ipc://{agent.socket}"]
    with (
        output.open("w") as file,
        subprocess.Popen([*command, "-f", "-since", "1h", "work"], stdout=file) as logs,
    ):
        try:
            wait_for("the old launch", lambda: "before" in output.read_text(), 60)
            for word in ("one", "two"):
                agent.run("job", "dispatch", "-wait", "-meta", f"word={word}", "work")
            agent.run("job", "stop", "work")
            assert logs.wait(60) == 0
        finally:
            logs.kill()
    assert sorted(output.read_text().split()[1::2]) == ["before", "one", "two"]


def test_the_id_of_a_collected_job_is_no_prefix_of_another(make_agent):
    agent = start(make_agent)
    finish(agent, "one", batch("one", "echo output"))
    collect(agent)
    agent.run("job", "run", agent.job(service("one-more", command="/bin/sleep", args='["9999"]')))
    assert "only of: t" in agent.run("job", "logs", "-since", "1h", "-task", "u", "one", check=False).stderr
    agent.run("job", "stop", "-purge", "-yes", "one")
    assert agent.running("one-more")
    # the node asks once a minute
    wait_for("their deletion", lambda: not on_disk(agent, "^output"), 90)


def test_a_restore_neither_deletes_newer_logs_nor_shows_those_of_another_namespace(make_agent, tmp_path):
    agent = start(make_agent)
    at, snapshot = ("-namespace", "team"), str(tmp_path / "state.snap")
    agent.run("namespace", "apply", "team")
    finish(agent, "a", batch("a", "echo first"), *at)
    collect(agent)
    agent.run("operator", "snapshot", "save", snapshot)
    agent.run("namespace", "delete", "team")
    agent.run("namespace", "apply", "team")
    finish(agent, "a", batch("a", "echo second"), *at)
    finish(agent, "newer", batch("newer", "echo kept"))
    agent.run("operator", "snapshot", "restore", "-yes", snapshot)
    assert agent.run("job", "logs", *at, "-all", "a", check=False).stdout == ""
    wait_for("the deletion", lambda: not on_disk(agent, "^second"), 90)
    assert words(agent, "-all", "newer") == ["kept"]


def test_ten_times_the_budget_stays_within_it_and_spares_a_quiet_job(make_agent):
    agent = start(make_agent, "log_archive_mb = 3")
    finish(agent, "quiet", batch("quiet", "echo precious"))
    for run in range(3):
        script = f"yes $(printf %01000d 0) | head -n 11000; echo end{run}"
        finish(agent, "noisy", batch("noisy", script, task="logs { max_file_size = 1 }"))
        said = agent.run("job", "logs", "-since", "1h", "-grep", "end", "noisy")
        assert f"end{run}" in said.stdout
        assert "has deleted some logs from before" in said.stderr
        assert "were rotated out" in said.stderr
        assert "were rotated out" in agent.run("job", "logs", "-all", "-grep", "end", "noisy").stderr
        folders = [agent.directory / "data/alloc/.logs", *agent.directory.glob("data/alloc/*/alloc/logs")]
        assert int(subprocess.check_output(["du", "-skc", *folders]).split()[-2]) <= 3 * 1024
    collect(agent)
    assert words(agent, "quiet") == ["precious"]


@pytest.mark.root
def test_logs_go_when_the_disk_fills(make_agent, tmp_path):
    with disk(tmp_path / "agent/data/alloc", 600) as small:
        agent = start(make_agent, 'gc_interval = "1h"')
        finish(agent, "a", batch("a", "yes output$(printf %01000d 0) | head -n 5000"))
        collect(agent)
        assert on_disk(agent, "^output")
        agent.stop()
        agent.start()
        small.fill()
        wait_for("the gap", lambda: "for lack of room" in agent.run("job", "logs", "a", check=False).stderr)
        small.free()
        assert not on_disk(agent, "^output")
        agent.stop()


@pytest.mark.root
def test_logs_whose_directory_is_gone_survive_a_power_loss(make_agent, tmp_path):
    with disk(tmp_path / "agent/data/alloc", 600) as small:
        agent = start(make_agent)
        finish(agent, "a", batch("a", "echo precious"))
        collect(agent)
        # commits the journal, and with it the removal of the directory
        with (small.place / "other").open("w") as file:
            os.fsync(file.fileno())
        small.lose_power()
        agent.stop()
        small.replug()
        agent.start()
        assert words(agent, "-since", "1h", "a") == ["precious"]
        agent.stop()
