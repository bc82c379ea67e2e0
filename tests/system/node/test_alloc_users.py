"""Each allocation of isolated tasks has a user of its own, for as long as its directory is there."""

import os
import pwd
import threading

import psutil
import pytest

from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import EphemeralDisk, VolumeMount, VolumeRequest
from daemon.model.node import HostVolume
from daemon.node.disk.layout import AllocLayout
from daemon.node.disk.prepare import TaskDirs, make_root, move_sticky, prepare, remove, tear_down
from plugins.alloc_user import own_user
from plugins.driver import DriverError
from tests.support.nodekit import Server, make_agent, make_job, make_task, running, until
from tests.system.node.test_processes import read_logs

pytestmark = pytest.mark.root

NOBODY = pwd.getpwnam("nobody").pw_uid
TASK = TaskDirs(name="web", isolated=True)
UIDS = [range(80000, 80004)]


@pytest.fixture
def made(data_dir):
    """Makes allocations, and removes them at the end."""
    make_root(data_dir, data_dir)
    found: dict[str, AllocLayout] = {}

    def make(name: str, *tasks: TaskDirs) -> AllocLayout:
        found[name] = AllocLayout(data_dir, name)
        prepare(found[name], tasks or (TASK,))
        return found[name]

    yield make
    for layout in found.values():
        remove(layout)


def test_a_number_is_given_once_kept_and_free_again_when_the_directory_is_gone(made):
    layouts = [made(f"alloc-{number}") for number in range(4)]
    given: dict[str, int | None] = {}

    def ask(layout):
        given[layout.root.name] = own_user(layout.root, UIDS)

    threads = [threading.Thread(target=ask, args=(layout,)) for layout in layouts for _ in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert sorted(given.values()) == [80000, 80001, 80002, 80003]
    prepare(layouts[0], (TASK,))
    # it is the allocation's, whatever the operator says since
    assert own_user(layouts[0].root, [range(90000, 90001)]) == given["alloc-0"]
    late = made("late")
    with pytest.raises(DriverError, match="all 4 user ids .* dynamic_uids") as caught:
        own_user(late.root, UIDS)
    assert caught.value.recoverable
    tear_down(layouts[2])
    remove(layouts[2])
    assert own_user(late.root, UIDS) == given["alloc-2"]


def test_who_shares_files_shares_the_user(made):
    assert own_user(made("volumes", TaskDirs(name="web", isolated=True, has_volumes=True)).root, UIDS) is None
    assert own_user(made("off").root, []) is None
    # a running allocation of the version before: open, and without a record
    old = made("old")
    old.root.chmod(0o711)
    for _ in range(2):
        assert own_user(old.root, UIDS) is None
        prepare(old, (TASK,))
    assert old.root.stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize("was_open", [False, True])
def test_a_replacement_that_takes_over_files_takes_over_their_user(made, was_open):
    old = made("old")
    user = None
    if was_open:
        old.root.chmod(0o711)
    else:
        user = own_user(old.root, UIDS)
    tear_down(old)
    new = made("new")
    move_sticky(old, new, ("web",))
    assert own_user(new.root, UIDS) == user


def shell(script: str, **facts):
    config = {"command": "/bin/sh", "args": ["-c", script], **facts.pop("config", {})}
    return make_task(driver="exec", config=config, **facts)


@pytest.mark.runc
async def test_one_job_reads_nothing_of_another_even_with_all_processes_in_sight(data_dir):
    from plugins.exec_driver.driver import ExecDriver

    facts = {
        "raw_exec": True,
        "extra": [ExecDriver],
        "plugin_config": {"exec": {"allowed_modes": {"pid": ["host"]}}},
    }
    keeper = shell(
        'echo key > /secrets/key; echo "$(id -u) $(id -un) $(id -gn)" > /local/who; echo x > /alloc/data/x;'
        "test -e /local/again && echo again >> /local/who; touch /local/again; exec sleep 1000",
        env={"PASSWORD": "precious"},
    )
    server = Server()
    agent = make_agent(data_dir, server, **facts)
    await agent.start()
    try:
        await agent.ready.wait()
        kept = server.place(make_job(keeper, job_id="keeper"))
        who = data_dir / "alloc" / kept / "web/local/who"
        await until(lambda: who.exists() and who.read_text())
        uid, *names = who.read_text().split()
        assert 80000 <= int(uid) <= 89999 and names == ["nobody", "nogroup"]

        def keepers():
            return [
                each.pid
                for each in psutil.process_iter(["name", "environ"])
                if each.info["name"] == "sleep" and (each.info["environ"] or {}).get("PASSWORD") == "precious"
            ]

        await until(keepers)
        (pid,) = keepers()
        thief = shell(
            f"id -u; cat /proc/{pid}/environ /proc/{pid}/cwd/secrets/key 2>&1; kill {pid} 2>&1; true",
            config={"pid_mode": "host"},
        )
        other = server.place(make_job(thief, type=JobType.BATCH, job_id="thief"))
        await server.status(other, ClientStatus.COMPLETE)
        said = await read_logs(agent, other)
        assert said.split()[0] not in (uid, str(NOBODY))
        assert "precious" not in said and "key" not in said.replace("secrets/key", "")
        assert said.lower().count("permission denied") == 2 and "not permitted" in said.lower()

        await agent.stop(kill_tasks=False)
        agent = make_agent(data_dir, server, **facts)
        await agent.start()
        os.kill(pid, 9)
        await until(lambda: "again" in who.read_text())
        assert who.read_text().split()[0] == uid
    finally:
        await agent.stop(kill_tasks=True)


@pytest.mark.runc
async def test_jobs_that_share_a_volume_or_name_a_user_run_as_before(data_dir):
    from plugins.exec_driver.driver import ExecDriver

    volume = data_dir / "volume"
    volume.mkdir(mode=0o700)
    os.chown(volume, NOBODY, NOBODY)
    volumes = {"v": VolumeRequest(name="v", source="shared")}
    mount = (VolumeMount(volume="v", destination="/data"),)
    server = Server()
    host_volumes = {"shared": HostVolume(name="shared", path=str(volume))}
    async with running(data_dir, server, raw_exec=True, extra=[ExecDriver], host_volumes=host_volumes):
        task = shell("echo $(id -u) >> /data/log", volume_mounts=mount)
        for _ in range(2):
            alloc_id = server.place(make_job(task, type=JobType.BATCH, volumes=volumes))
            await server.status(alloc_id, ClientStatus.COMPLETE)
        assert (volume / "log").read_text() == f"{NOBODY}\n" * 2
        named = shell("id -u > /local/who", user="daemon")
        alloc_id = server.place(make_job(named, type=JobType.BATCH, job_id="named"))
        await server.status(alloc_id, ClientStatus.COMPLETE)
        uid = pwd.getpwnam("daemon").pw_uid
        assert (data_dir / "alloc" / alloc_id / "web/local/who").read_text() == f"{uid}\n"


@pytest.mark.runc
async def test_a_sticky_replacement_writes_what_its_predecessor_wrote(data_dir):
    from plugins.exec_driver.driver import ExecDriver

    task = shell("umask 077; echo x >> /alloc/data/log && echo x >> /local/log")
    job = make_job(task, type=JobType.BATCH, ephemeral_disk=EphemeralDisk(sticky=True))
    server = Server()
    async with running(data_dir, server, raw_exec=True, extra=[ExecDriver]):
        first = server.place(job)
        await server.status(first, ClientStatus.COMPLETE)
        second = server.place(job, previous_allocation=first)
        await server.status(second, ClientStatus.COMPLETE)
        root = data_dir / "alloc" / second
        assert (root / "alloc/data/log").read_text() == (root / "web/local/log").read_text() == "x\nx\n"
