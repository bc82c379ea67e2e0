"""The service on Debian 13, with cgroup v2, systemd, Docker and podman: `make test-guest`.

Booting is slow, so the tests share one machine and build on each other, in the order of this file. It starts with an
older release, is upgraded, and reboots once. The name of the file keeps it out of the other test runs.
"""

import json
import os
from pathlib import Path

import pytest

from tests.system.guest import image
from tests.system.guest.machine import running
from tests.system.service.page import block, single_server

DRIVERS = ("raw_exec", "exec", "docker", "podman")
ISOLATED = DRIVERS[1:]
CGROUPS = "/sys/fs/cgroup"
SLICE = f"{CGROUPS}/encamp.slice"
MIB = 2**20
IMAGE = "localhost/encamp-test:1"
CONFIG = """
plugin "raw_exec" {
  config { enabled = true }
}
plugin "docker" {
  config {
    volumes { enabled = true }
  }
}
"""
GROUP = """
  group "{driver}" {{
    restart {{ attempts = 0 }}
    task "t" {{
      driver         = "{driver}"
      shutdown_delay = "{delay}"
      resources {{
        cpu        = 100
        memory     = 32
        memory_max = 128
      }}
      config {{
        command = "/bin/sh"
        args    = ["-c", "trap exit INT TERM; echo started; sleep 1000000 & wait"]
        {more}
      }}
    }}
  }}
"""


@pytest.fixture(scope="module")
def guest(tmp_path_factory):
    cache = Path(os.environ["ENCAMP_TEST_CACHE"], "guest")
    with running(cache, image.with_older_release(cache, tmp_path_factory.mktemp("guest"))) as machine:
        yield machine


def job(name, drivers=DRIVERS, delay="0s", more=""):
    container = f'image = "{IMAGE}"\nnetwork_mode = "none"\n{more}'
    groups = (
        GROUP.format(driver=driver, delay=delay, more=container if driver in ("docker", "podman") else "")
        for driver in drivers
    )
    return f'job "{name}" {{{"".join(groups)}}}'


def sleepers(name, driver="[a-z_]*"):
    """A command that prints the pids of the `sleep` processes of a job."""
    return (
        "for pid in $(grep -lx sleep /proc/[0-9]*/comm 2>/dev/null | cut -d/ -f3); do "
        f"grep -qzx 'NOMAD_ALLOC_NAME={name}.{driver}.0.' /proc/$pid/environ && echo $pid; done 2>/dev/null"
    )


def pids(guest, name, drivers=DRIVERS):
    """Driver -> a process of its task; waits for the tasks."""
    guest.wait(f'[ "$({sleepers(name)} | wc -l)" = {len(drivers)} ]')
    return {driver: int(guest.run(sleepers(name, driver), check=False)) for driver in drivers}


def start(guest, name, drivers=DRIVERS, **options):
    guest.write(f"/tmp/{name}.hcl", job(name, drivers, **options))
    guest.run(f"encamp job run -detach /tmp/{name}.hcl")
    guest.wait(
        f'[ $(encamp job allocs -json {name} | grep -c \'"ClientStatus": *"running\') = {len(drivers)} ]'
    )
    return pids(guest, name, drivers)


def stop(guest, name):
    guest.run(f"encamp job stop -detach {name}")
    guest.wait(f'[ -z "$({sleepers(name)})" ]')


def allocations(guest, name):
    return json.loads(guest.run(f"encamp job allocs -json {name}"))


def alloc_id(guest, name, driver):
    rows = allocations(guest, name)
    return next(row["ID"] for row in rows if (row["TaskGroup"], row["ClientStatus"]) == (driver, "running"))


def cgroup(guest, pid):
    return CGROUPS + guest.run(f"cut -d: -f3 /proc/{pid}/cgroup")


def shown(guest, name, unit="encamp"):
    return guest.run(f"systemctl show --value -p {name} {unit}")


def follow(guest, *blocks):
    return "\n".join(guest.run(text) for text in blocks)


def assert_recovered(guest, name, before):
    """The agent controls the same processes as before."""
    assert pids(guest, name) == before
    # those that the reboot has drained are still listed
    rows = [row for row in allocations(guest, name) if row["ClientStatus"] != "complete"]
    assert [row["ClientStatus"] for row in rows] == ["running"] * len(DRIVERS)
    for row in rows:
        assert guest.run(f"encamp alloc exec -i=false {row['ID']} /bin/echo alive") == "alive"
    assert guest.run(f"cat {cgroup(guest, before['exec'])}/memory.max") == str(128 * MIB)


def assert_equal_shares(guest, tasks):
    """One busy loop in the cgroup of each task gets an equal part of the only CPU."""
    groups = [cgroup(guest, pid) for pid in tasks.values()]
    assert all(group.startswith(f"{SLICE}/") for group in groups), groups
    ticks = guest.run(f"""
        for group in {" ".join(groups)}; do
            sh -c "echo 0 > $group/cgroup.procs; while :; do :; done" & loops="$loops $!"
        done
        ticks() {{ for loop in $loops; do cut -d' ' -f14 /proc/$loop/stat; done; }}
        sleep 1; ticks; sleep 4; ticks; kill $loops
    """)
    numbers = list(map(int, ticks.split()))
    used = [after - before for before, after in zip(numbers[:4], numbers[4:], strict=True)]
    assert min(used) > 0.8 * max(used), dict(zip(tasks, used, strict=True))


# ---- an older release, and its upgrade ----


def test_the_older_release_runs_all_drivers(guest):
    assert guest.run(f"stat -f -c %T {CGROUPS}") == "cgroup2fs"
    guest.run(f"docker import /srv/image.tar {IMAGE}; podman import /srv/image.tar {IMAGE}")
    guest.write("/etc/encamp/drivers.hcl", CONFIG)
    guest.run("encamp operator install-service -role both; systemctl enable --now encamp encamp-leave")
    tasks = start(guest, "old")
    assert "/system.slice/encamp-tasks.service/" in cgroup(guest, tasks["exec"])


def test_an_upgrade_with_the_old_units_recovers_tasks_and_starts_new_ones(guest):
    before = pids(guest, "old")
    guest.run(f"{image.PYTHON} -m venv --clear /opt/encamp")
    # to upgrade in place, the supervisor executes its program again from the same path
    guest.run("ln -s python3.15 /opt/encamp/lib/python3.13")
    guest.run("/opt/encamp/bin/pip install --no-compile /srv/encamp-*.whl; systemctl restart encamp")
    assert_recovered(guest, "old", before)
    tasks = start(guest, "between")
    assert "/system.slice/encamp-tasks.service/" in cgroup(guest, tasks["exec"])
    # without its unit, systemd would stop the slice and its containers before the drain
    guest.run(f"test ! -e {SLICE}")
    assert "install-service" in guest.run("journalctl -u encamp --grep 'cannot share a cgroup'")
    assert guest.run(f"cat /proc/{tasks['raw_exec']}/oom_score_adj") == "0", "the supervisor was upgraded"
    stop(guest, "between")


def test_new_units_leave_running_tasks_where_they_are(guest):
    before = pids(guest, "old")
    guest.run("encamp operator install-service -role both; systemctl restart encamp")
    assert_recovered(guest, "old", before)
    assert_equal_shares(guest, start(guest, "four", delay="10s"))
    groups = [cgroup(guest, pid) for pid in before.values()]
    stop(guest, "old")
    guest.wait(" && ".join(f"[ ! -e {group} ]" for group in groups))


def test_a_reboot_drains_the_tasks_of_all_drivers(guest):
    before = {row["ID"] for row in allocations(guest, "four")}
    guest.run("echo ENCAMP_LEAVE_DEADLINE=5s > /etc/default/encamp")
    guest.reboot()
    pids(guest, "four")
    ended = {
        row["TaskGroup"]: row["ClientStatus"] for row in allocations(guest, "four") if row["ID"] in before
    }
    assert ended == dict.fromkeys(DRIVERS, "complete")


# ---- the shared parent ----


def test_equal_cpu_gives_equal_shares_also_after_a_reload_of_systemd(guest):
    tasks = pids(guest, "four")
    guest.wait(f"[ $(cat {SLICE}/memory.low) = {len(ISOLATED) * 32 * MIB} ]")
    guest.run("systemctl daemon-reload")
    assert_equal_shares(guest, tasks)


def test_reserved_memory_is_reclaimed_last(guest):
    """Each task gets as much file cache as its reservation. raw_exec has no reservation, and is the control."""
    # the multi-generational LRU only postpones a protected group in a reclaim of the whole machine, so it has no exact
    # result
    guest.run("echo n > /sys/kernel/mm/lru_gen/enabled")
    groups = {driver: cgroup(guest, pid) for driver, pid in pids(guest, "four").items()}
    for driver, group in groups.items():
        fill = f"dd if=/dev/zero of=/var/tmp/{driver} bs=1M count=30 conv=fsync"
        guest.run(f"sh -c 'echo 0 > {group}/cgroup.procs; exec {fill}'")
    is_reclaimed = f"[ $(cat {groups['raw_exec']}/memory.current) -lt {15 * MIB} ]"
    guest.run(f"until {is_reclaimed}; do [ $SECONDS -lt 300 ]; echo 16M > {CGROUPS}/memory.reclaim; done")
    kept = {driver: int(guest.run(f"cat {groups[driver]}/memory.current")) // MIB for driver in ISOLATED}
    assert min(kept.values()) >= 28, kept


def test_tasks_do_not_inherit_the_protection_from_the_oom_killer(guest):
    assert guest.run(f"cat /proc/{shown(guest, 'MainPID')}/oom_score_adj") == "-500"
    for driver, pid in pids(guest, "four").items():
        assert guest.run(f"cat /proc/{pid}/oom_score_adj") == "0", driver
    for driver in ("raw_exec", "exec"):
        command = (
            f"encamp alloc exec -i=false {alloc_id(guest, 'four', driver)} /bin/cat /proc/self/oom_score_adj"
        )
        assert guest.run(command) == "0", driver


def test_an_exec_task_sees_its_own_limit_and_cannot_change_it(guest):
    script = f"cat {CGROUPS}/memory.max; grep -c 'cgroup2 ro,' /proc/mounts"
    said = guest.run(f'encamp alloc exec -i=false {alloc_id(guest, "four", "exec")} /bin/sh -c "{script}"')
    assert said.split() == [str(128 * MIB), "1"]


def test_the_units_of_the_tasks_refuse_a_restart(guest):
    before = pids(guest, "four")
    for unit in ("encamp-tasks.service", "encamp.slice"):
        assert "refused" in guest.run(f"systemctl restart {unit}", check=False)
        assert shown(guest, "ActiveState", unit) == "active"
    assert pids(guest, "four") == before


def test_the_manual_s_command_lists_the_tasks(guest):
    listed = guest.run("systemctl status --no-pager --full encamp.slice")
    assert all(f"{pid} sleep" in listed for pid in pids(guest, "four").values()), listed


# ---- the agent's unit ----


@pytest.mark.parametrize("signal", ["KILL", "STOP"])
def test_an_agent_that_crashes_or_hangs_is_restarted(guest, signal):
    before, agent = pids(guest, "four"), shown(guest, "MainPID")
    guest.run(f"kill -{signal} {agent}")
    guest.wait(f"[ ! -e /proc/{agent} ] && systemctl is-active -q encamp", 400)
    assert_recovered(guest, "four", before)
    assert "is not its socket" not in guest.run("journalctl -b -u encamp")


def test_a_reload_needs_no_procps(guest):
    guest.run("test ! -e /bin/kill")
    guest.write("/etc/encamp/level.hcl", 'log_level = "DEBUG"')
    guest.run("systemctl reload encamp")
    guest.wait("journalctl -u encamp --grep 'the log level is DEBUG'")
    guest.run("rm /etc/encamp/level.hcl; systemctl reload encamp")


def test_backups_and_debugging(guest):
    follow(guest, *block("Backups", "shell timer"))
    guest.run("systemctl start encamp-backup")
    assert guest.run("stat -c %a /var/backups/encamp-*.snap") == "600"
    assert "encamp-debug-" in follow(guest, *block("Troubleshooting", "shell trouble"))


# ---- drivers ----


def test_a_task_stays_with_the_runtime_that_started_it(guest):
    guest.run("mv /usr/sbin/runc /usr/sbin/runc.away")
    try:
        (pid,) = start(guest, "crun", ["exec"]).values()
    finally:
        guest.run("mv /usr/sbin/runc.away /usr/sbin/runc")
    guest.run("ls /var/lib/encamp/drivers/exec/runtime/*/status")
    assert guest.run(f"cat /proc/{pid}/oom_score_adj") == "0"
    start(guest, "runc", ["exec"])
    said = guest.run(
        f"encamp alloc exec -i=false {alloc_id(guest, 'crun', 'exec')} /bin/cat {CGROUPS}/memory.max"
    )
    assert said == str(128 * MIB)
    stop(guest, "crun")
    stop(guest, "runc")
    guest.wait("! ls /var/lib/encamp/drivers/exec/runtime/*/status")


def test_a_container_mounts_the_root_of_the_host(guest):
    mount = 'mount {\ntype = "bind"\nsource = "/"\ntarget = "/host"\nreadonly = true\n}'
    (pid,) = start(guest, "exporter", ["docker"], more=mount).values()
    assert guest.run(f"cd /proc/{pid}/root; cat host/etc/hostname") == "guest"
    stop(guest, "exporter")


def test_podman_gets_gpus_as_cdi_devices(guest):
    """The specification of a GPU that only sets a variable stands in for NVIDIA's."""
    device = {"name": "GPU-1", "containerEdits": {"env": ["FROM_CDI=yes"]}}
    guest.write(
        "/etc/cdi/gpu.json",
        json.dumps({"cdiVersion": "0.5.0", "kind": "nvidia.com/gpu", "devices": [device]}),
    )
    said = guest.run("cd /; /opt/encamp/bin/python /srv/encamp/tests/system/guest/gpu_task.py GPU-1 GPU-2")
    assert "GPU-1: yes" in said and "GPU-2: this node has no CDI specification" in said


def test_the_protection_ends_with_the_tasks(guest):
    stop(guest, "four")
    # podman keeps the monitor of an `alloc exec` for five minutes
    others = f"ls -d {SLICE}/*/ | grep -v -e encamp-tasks.service -e libpod-conmon"
    guest.wait(f"[ $(cat {SLICE}/memory.low) = 0 ] && ! {others}")


# ---- other roles ----


def test_the_service_is_removed(guest):
    follow(guest, *block("Take a node out of service", "shell remove"))
    guest.run("encamp operator install-service -remove")
    guest.wait("! systemctl is-active -q encamp-tasks")
    guest.run("test ! -e /etc/systemd/system/encamp.slice; rm -r /etc/encamp/* /var/lib/encamp")


def test_an_agent_without_root_uses_its_delegated_cgroup(guest):
    guest.write("/tmp/mine.hcl", job("mine", ["raw_exec"]))
    guest.run("loginctl enable-linger alice; systemctl start user@1000")
    alice = "setpriv --reuid alice --regid alice --init-groups env -C / HOME=/home/alice XDG_RUNTIME_DIR=/run/user/1000"
    assert "needs root" in guest.run(f"{alice} encamp operator install-service -role both", check=False)
    guest.run(f"{alice} systemctl --user stop podman.socket; rm -f /run/user/1000/podman/podman.sock")
    guest.run(
        f"{alice} systemd-run --user --scope -u mine -p Delegate=yes encamp agent -dev > /tmp/mine.log 2>&1 &"
    )
    guest.wait(f"{alice} encamp job run -detach /tmp/mine.hcl")
    group = cgroup(guest, pids(guest, "mine", ["raw_exec"])["raw_exec"])
    assert "/mine.scope/encamp-" in group and guest.run(f"cat {group}/cpu.weight") == "17"
    status = guest.run(f"{alice} encamp node status -self -verbose")
    assert "without cgroups" not in status and "systemctl --user enable" in status
    guest.run(f"{alice} systemctl --user stop mine.scope")


def test_a_server_runs_without_root(guest):
    guest.run(f"{image.PYTHON} -m venv --without-pip ~/venv; touch ~/venv/bin/encamp")
    private = "PYTHONPATH=/opt/encamp/lib/python3.15/site-packages ~/venv/bin/python -P -m daemon.cli.main"
    assert "cannot access /root" in guest.run(f"{private} operator install-service -role server", check=False)
    follow(guest, *block("Three servers and their nodes", "shell keys"), single_server())
    assert shown(guest, "User") == "encamp"
    guest.wait("systemctl show -p StatusText encamp | grep -q leader")
    assert "alive" in guest.run("encamp server members")
    guest.run("systemctl reload encamp")
