"""What the exec driver promises about isolation, with a real runtime: each test can see the other side."""

import asyncio
import errno
import os
import re
import shutil
import signal
import socket
import subprocess
from pathlib import Path

import psutil
import pytest

from plugins.configblock import decode
from plugins.driver import ConfigError, DeviceNode, DriverError, Limits, Mount, Reservation
from plugins.exec_driver import etc
from plugins.exec_driver.bundle import Wanted, configuration
from plugins.exec_driver.config import ExecPluginConfig
from plugins.exec_driver.driver import ExecDriver
from plugins.kit import Bench, DriverContract, ScriptedIO, eventually
from plugins.supervisor.users import find_account
from tests.support.supervisorkit import is_dead, reconnected

pytestmark = [pytest.mark.root, pytest.mark.runc]


class Exec(DriverContract):
    driver_class = ExecDriver
    needs_supervisor = True
    settings = {}

    def plugin_settings(self):
        return self.settings


def play(root, story, **settings):
    contract = Exec()
    contract.settings = settings
    contract.play(root, story)


def shell(script, **more):
    return {"command": "/bin/sh", "args": ["-c", script], **more}


async def output(bench: Bench, script: str, config=None, **changes) -> str:
    """Run a script to its end; its output, both streams."""
    task = bench.task(shell(script, **(config or {})), **changes)
    await bench.driver.start(task)
    result = await bench.driver.wait(task.id)
    await bench.driver.destroy(task.id)
    assert result.successful, (result, bench.log(task, "stderr"))
    return (bench.log(task, "stdout") + bench.log(task, "stderr")).decode()


def test_who_and_where(tmp_path):
    """Not root, no capabilities, no new privileges, own pids, the task directory as root."""

    async def story(bench):
        text = await output(
            bench,
            "id -u; id -un; pwd; echo $$; grep -E '^(CapEff|CapPrm|CapAmb|NoNewPrivs|Seccomp):' /proc/self/status;"
            "ls -d /local /secrets /tmp /alloc/logs; ls /root /home 2>&1; ls /proc | grep -c '^[0-9]'",
        )
        lines = text.splitlines()
        assert lines[:4] == ["65534", "nobody", "/", "1"]
        for name, value in (
            ("CapEff", "0" * 16),
            ("CapPrm", "0" * 16),
            ("CapAmb", "0" * 16),
            ("NoNewPrivs", "1"),
        ):
            assert re.search(rf"{name}:\s+{value}$", text, re.M), text
        assert re.search(r"Seccomp:\s+2$", text, re.M)
        assert {"/local", "/secrets", "/tmp", "/alloc/logs"} <= set(lines)
        assert "cannot access '/root'" in text and "cannot access '/home'" in text
        assert int(lines[-1]) < 8, "other processes of the machine are visible"

    play(tmp_path, story)


def test_system_directories_are_read_only(tmp_path):
    async def story(bench):
        text = await output(
            bench,
            "for d in /bin /usr /usr/bin /lib /etc/ssl /sys /proc/sys/kernel; do"
            " touch $d/x 2>/dev/null && echo wrote $d; done;"
            "ls /etc/shadow /etc/ssl/private/* 2>&1;"
            "echo y > /local/x && echo y > /tmp/x && echo y > /alloc/data/x && echo written",
            user="nobody",
        )
        assert "wrote" not in text.replace("written", ""), text
        assert "cannot access '/etc/shadow'" in text
        assert text.endswith("written\n")

    play(tmp_path, story)


def test_system_directories_are_read_only_for_root_too(tmp_path):
    async def story(bench):
        text = await output(
            bench,
            "for d in /usr /lib /etc/ssl /sys/kernel; do touch $d/x 2>/dev/null && echo wrote $d; done;"
            "mount -o remount,rw /usr 2>/dev/null && echo remounted;"
            "mknod /local/sda b 8 0 2>/dev/null && cat /local/sda 2>/dev/null && echo read a disk;"
            "id -u",
            user="root",
        )
        assert text == "0\n"

    play(tmp_path, story, allow_root=True)


def test_etc_is_there_without_its_secrets(tmp_path):
    """The configuration of most programs; Java, for one, has its security settings there."""

    async def story(bench, **changes):
        names = set((await output(bench, "ls /etc", **changes)).split())
        assert {"os-release", "passwd", "default", "security"} <= names
        assert not names & {"shadow", "gshadow", ".pwd.lock"}
        # a file that not everybody may read, in a directory that everybody may
        assert (
            await output(bench, "ls /etc/security/opasswd /etc/ssl/private 2>/dev/null || true", **changes)
            == ""
        )
        assert "root" in await output(bench, "cat /etc/passwd", **changes)
        with pytest.raises(AssertionError, match="Read-only"):
            await output(bench, "echo x >> /etc/os-release; echo x > /etc/new", **changes)

    play(tmp_path, story)
    play(tmp_path / "root", lambda bench: story(bench, user="root"), allow_root=True)


def test_etc_is_copied_again_when_it_has_changed(tmp_path, monkeypatch):
    fake = tmp_path / "etc"
    (fake / "app").mkdir(parents=True)
    (fake / "app/conf").write_text("one")
    (fake / "app/key").write_text("secret")
    (fake / "app/key").chmod(0o600)
    monkeypatch.setattr(etc, "ETC", str(fake))
    monkeypatch.setattr(etc, "_LOOK_S", 0)
    bundles = tmp_path / "bundles"
    (bundles / "task").mkdir(parents=True)
    copies = etc.PublicEtc(tmp_path / "copies", bundles)
    [first] = copies.pieces()
    assert [first] == copies.pieces()
    assert [path.name for path in Path(first.host, "app").iterdir()] == ["conf"]
    copies.note(bundles / "task", [first])
    found = [first.host]
    for text in ("second", "and third"):
        (fake / "app/conf").write_text(text)
        os.utime(found[-1], (0, 0))  # nobody has asked for it lately
        [piece] = copies.pieces()
        assert Path(piece.host, "app/conf").read_text() == text
        found.append(piece.host)
    assert {str(path) for path in (tmp_path / "copies").iterdir()} == {found[0], found[2]}, (
        "a task has the first"
    )


def test_java_makes_a_key(tmp_path):
    if shutil.which("keytool") is None:
        pytest.skip("keytool is not installed (Debian: default-jre-headless)")

    async def story(bench):
        words = "-genkeypair -keyalg EC -alias a -dname CN=a -storepass secret -keystore /tmp/keys"
        limits = Limits(cpu_mhz=1000, memory_mb=512)
        said = await output(bench, f"keytool {words} </dev/null && test -s /tmp/keys", limits=limits)
        assert "rror" not in said

    play(tmp_path, story)


def test_the_operator_chooses_what_is_shown(tmp_path):
    shown = {"/usr": "/usr", "/lib": "/lib", "/lib64": "/lib64", "/bin": "/bin", "/etc/default": "/etc/other"}

    async def story(bench):
        assert (await output(bench, "ls /etc; test ! -e /opt")).split() == ["other"]

    play(tmp_path, story, chroot_env=shown)


@pytest.mark.parametrize(
    ("host", "inside"), [("lib", "/lib"), ("/lib", "lib"), ("/", "/x"), ("/dev/x", "/x"), ("/x", "/alloc/x")]
)
def test_what_cannot_be_shown(host, inside):
    with pytest.raises(ConfigError, match="chroot_env"):
        decode(ExecPluginConfig, {"chroot_env": {host: inside}})


def test_root_needs_the_operator(tmp_path):
    async def story(bench):
        for user in ("root", "0"):
            with pytest.raises(DriverError, match="allow_root"):
                await bench.driver.start(bench.task(shell("id"), user=user))
        with pytest.raises(DriverError, match="denied_host_uids"):
            await bench.driver.start(bench.task(shell("id"), user="daemon"))
        with pytest.raises(DriverError, match="does not exist"):
            await bench.driver.start(bench.task(shell("id"), user="nobody-knows"))

    play(tmp_path, story, denied_host_uids="1-3")


def test_dangerous_calls_are_refused(tmp_path):
    """unshare needs no capability in the kernel, so seccomp alone can refuse it."""

    async def story(bench):
        script = (
            "unshare -U true 2>&1 || echo refused; unshare -m true 2>&1 || echo refused; "
            "python3 -c 'import os,ctypes; l=ctypes.CDLL(None,use_errno=True); "
            'print("keyctl", l.syscall(250,0,0,0,0), ctypes.get_errno())\' 2>&1'
        )
        text = await output(bench, script)
        assert text.count("refused") == 2, text
        if os.uname().machine == "x86_64":
            assert "keyctl -1 1" in text, text

    play(tmp_path, story)


#: prints the error number of each attempt to create a socket; 0 if it succeeds.
SOCKETS = """
import ctypes, sys
libc = ctypes.CDLL(None, use_errno=True)
for family, kind in zip(sys.argv[1::2], sys.argv[2::2]):
    made = libc.syscall(*map(ctypes.c_long, (41, int(family), int(kind), 0)))
    print(ctypes.get_errno() if made < 0 else 0)
"""
#: a 32-bit program that exits with the error number of socketcall(SYS_SOCKET, AF_INET), or of socket(AF_VSOCK).
SOCKETS_32 = """
void _start(void) {
    int arguments[] = {2, 1, 0}, result;
    __asm__ volatile("int $0x80" : "=a"(result) : "a"(CALL), "b"(FIRST), "c"(SECOND), "d"(0) : "memory");
    __asm__ volatile("int $0x80" : : "a"(1), "b"(result < 0 ? -result : 0));
}
"""
on_x86 = pytest.mark.skipif(os.uname().machine != "x86_64", reason="uses the numbers of x86's system calls")


@on_x86
@pytest.mark.parametrize("restricted", [False, True])
def test_sockets_that_lead_out_of_the_sandbox_are_refused(tmp_path, restricted):
    flags, upper_half = socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK, 1 << 32
    refused = [
        (family | extra_family, kind | extra_kind)
        for family, kind in ((socket.AF_VSOCK, socket.SOCK_STREAM), (socket.AF_ALG, socket.SOCK_SEQPACKET))
        for extra_family, extra_kind in ((0, 0), (0, flags), (upper_half, 0), (0, upper_half))
    ]
    allowed = [(family, socket.SOCK_DGRAM) for family in (socket.AF_UNIX, socket.AF_INET, socket.AF_NETLINK)]

    async def story(bench):
        words = " ".join(f"{family:d} {kind:d}" for family, kind in refused + allowed)
        text = await output(bench, f"python3 -c '{SOCKETS}' {words}", restricted=restricted)
        assert list(map(int, text.split())) == [errno.EPERM] * len(refused) + [0] * len(allowed)

    play(tmp_path, story)


@on_x86
@pytest.mark.skipif(not shutil.which("gcc"), reason="needs gcc")
@pytest.mark.parametrize("restricted", [False, True])
def test_32_bit_programs_keep_their_network_unless_the_namespace_is_restricted(tmp_path, restricted):
    programs = tmp_path / "programs"
    programs.mkdir()
    for name, call, first, second in (("socketcall", 102, 1, "arguments"), ("socket", 359, 40, 1)):
        values = (f"-DCALL={call}", f"-DFIRST={first}", f"-DSECOND={second}")
        options = ("-m32", "-static", "-nostdlib", "-fno-pic", "-xc", "-o", programs / name)
        subprocess.run(["gcc", *values, *options, "-"], input=SOCKETS_32, text=True, check=True)
    try:
        subprocess.run(programs / "socketcall", check=True)
    except OSError:
        pytest.skip("the kernel runs no 32-bit programs")

    async def story(bench):
        mounts = (Mount(host_path=str(programs), task_path="/programs"),)
        script = "/programs/socketcall; echo $?; /programs/socket; echo $?"
        text = await output(bench, script, mounts=mounts, restricted=restricted)
        assert list(map(int, text.split())) == [errno.EPERM if restricted else 0, errno.EPERM]

    play(tmp_path, story)


def test_shared_memory_is_as_large_as_the_memory_limit(tmp_path):
    async def story(bench):
        async def size_mb(**limits):
            text = await output(bench, "df -m --output=size /dev/shm", limits=Limits(**limits))
            return int(text.split()[-1])

        assert await size_mb(memory_mb=32) == 64
        assert await size_mb(memory_mb=300) == 300
        assert await size_mb(memory_mb=100, memory_max_mb=500) == 500
        assert await size_mb(memory_mb=100, memory_max_mb=-1) >= psutil.virtual_memory().total // 2**20

    play(tmp_path, story)


def test_capabilities_by_job_and_operator(tmp_path):
    async def story(bench):
        with pytest.raises(DriverError, match="SYS_ADMIN"):
            await bench.driver.start(bench.task(shell("true", cap_add=["SYS_ADMIN"])))
        text = await output(bench, "grep CapEff /proc/self/status", {"cap_add": ["net_raw"]})
        assert int(text.split()[1], 16) == 1 << 13
        text = await output(bench, "grep CapBnd /proc/self/status", {"cap_drop": ["all"]})
        assert int(text.split()[1], 16) == 0

    play(tmp_path, story, allow_caps=["NET_RAW"])


def test_out_of_memory_is_told_as_such(tmp_path):
    async def story(bench):
        config = {"command": "/usr/bin/python3", "args": ["-c", "x = bytearray(500 * 1024 * 1024)"]}
        if not shutil.which("python3", path="/usr/bin"):
            config = shell("x=$(head -c 500000000 /dev/zero | tr '\\0' x)")
        task = bench.task(config, limits=Limits(cpu_mhz=100, memory_mb=32))
        await bench.driver.start(task)
        result = await bench.driver.wait(task.id)
        assert result.oom_killed and not result.successful, result
        await bench.driver.destroy(task.id)
        roomy = bench.task(config, limits=Limits(cpu_mhz=100, memory_mb=32, memory_max_mb=900))
        await bench.driver.start(roomy)
        assert (await bench.driver.wait(roomy.id)).successful
        await bench.driver.destroy(roomy.id)

    play(tmp_path, story)


def keeps_soft_limits(directories):
    """Recent kernels accept a soft limit of version 1 and forget it. This overwrites the one that is set."""
    [file] = [file for each in directories for file in Path(each).glob("memory.soft_limit_in_bytes")]
    file.write_text(str(2**20))
    return int(file.read_text()) == 2**20


def test_limits_are_in_the_cgroup(tmp_path):
    async def story(bench):
        machine, _ = bench.supervisor.cgroups()
        if machine.version != 1:
            pytest.skip("reads version 1 files")
        task = bench.task(shell("sleep 1000"), limits=Limits(cpu_mhz=300, memory_mb=48, memory_max_mb=96))
        handle = await bench.driver.start(task)
        read = {}
        for path in handle.state["cgroup"]["dirs"]:
            for name in ("cpu.shares", "memory.limit_in_bytes", "memory.soft_limit_in_bytes", "pids.max"):
                if os.path.exists(f"{path}/{name}"):
                    with open(f"{path}/{name}") as file:
                        read[name] = int(file.read())
        mib = 1024 * 1024
        soft = read.pop("memory.soft_limit_in_bytes")
        assert soft == 48 * mib or not keeps_soft_limits(handle.state["cgroup"]["dirs"])
        assert read == {"cpu.shares": 300, "memory.limit_in_bytes": 96 * mib, "pids.max": 77}
        stats = await bench.driver.stats(task.id)
        assert stats.pids >= 1 and stats.memory_rss_bytes + stats.memory_cache_bytes > 0
        await bench.driver.destroy(task.id)

    play(tmp_path, story, pids_limit=77)


def test_fork_bomb_is_bounded(tmp_path):
    async def story(bench):
        text = await output(bench, "for i in $(seq 200); do sleep 1000 & done 2>&1; echo survived >&2", {})
        assert "survived" in text or "fork" in text.lower()

    async def story_bounded(bench):
        task = bench.task(shell("for i in $(seq 200); do sleep 1000 & done"))
        await bench.driver.start(task)
        result = await bench.driver.wait(task.id)
        assert result.exit_code != 0 and b"fork" in bench.log(task, "stderr").lower()
        await bench.driver.destroy(task.id)

    play(tmp_path / "a", story, pids_limit=0)
    play(tmp_path / "b", story_bounded, pids_limit=50)


def container(limits):
    return Wanted(
        argv=["true"],
        env={},
        work_dir="/",
        account=find_account("root"),
        task_dir="/t",
        pieces=[],
        capabilities=([], []),
        host_pid=False,
        host_ipc=False,
        network="host",
        limits=limits,
        pids_limit=0,
        cgroup_path="/x",
        has_weight=True,
        has_swap=False,
        has_recursive_read_only=False,
    )


def test_the_runtime_is_asked_to_reserve_memory_whatever_the_kernel():
    found = configuration(container(Limits(memory_mb=48, memory_max_mb=96)))["linux"]["resources"]
    assert found["memory"] == {"limit": 96 * 2**20, "reservation": 48 * 2**20}


def test_the_weight_of_cpu_is_ours_whatever_the_runtime():
    """Runtimes before runc 1.3.2 would give 39 where raw_exec has 99."""
    wanted = container(Limits(cpu_mhz=1000))
    found = configuration(wanted)["linux"]["resources"]
    assert (found["cpu"], found["unified"]) == ({}, {"cpu.weight": "99"})
    found = configuration(wanted._replace(has_weight=False))["linux"]["resources"]
    assert (found["cpu"], "unified" in found) == ({"shares": 1000}, False)


def test_host_volumes_and_read_only(tmp_path):
    async def story(bench):
        data = tmp_path / "volume"
        data.mkdir()
        data.chmod(0o777)
        (data / "in").write_text("from the host\n")
        mounts = (
            Mount(host_path=str(data), task_path="/data/rw"),
            Mount(host_path=str(data), task_path="/data/ro", read_only=True),
        )
        text = await output(
            bench,
            "cat /data/ro/in; echo new > /data/rw/out; touch /data/ro/x 2>/dev/null && echo wrote; echo end",
            mounts=mounts,
        )
        assert text == "from the host\nend\n"
        assert (data / "out").read_text() == "new\n"
        with pytest.raises(DriverError, match="does not exist"):
            missing = (Mount(host_path=str(tmp_path / "gone"), task_path="/data"),)
            await bench.driver.start(bench.task(shell("true"), mounts=missing))
        with pytest.raises(DriverError, match="cannot be mounted"):
            await bench.driver.start(
                bench.task(shell("true"), mounts=(Mount(host_path=str(data), task_path="/proc/x"),))
            )

    play(tmp_path / "bench", story)


def test_network_modes(tmp_path):
    async def story(bench):
        own = await output(
            bench, "readlink /proc/self/ns/net; cat /proc/net/dev | wc -l", network_mode="none"
        )
        host = await output(bench, "readlink /proc/self/ns/net")
        assert host.strip() == os.readlink("/proc/self/ns/net")
        assert own.splitlines() != [host.strip()] and own.splitlines()[1] == "3", (
            "only lo and two lines of heading"
        )
        with pytest.raises(DriverError, match="bridge"):
            await bench.driver.start(bench.task(shell("true"), network_mode="bridge"))

    play(tmp_path, story)


def test_pid_and_ipc_modes(tmp_path):
    async def story(bench):
        script = "readlink /proc/self/ns/pid /proc/self/ns/ipc"
        host = [os.readlink(f"/proc/self/ns/{kind}") for kind in ("pid", "ipc")]
        private = (await output(bench, script)).split()
        shared = (await output(bench, script, {"pid_mode": "host", "ipc_mode": "host"})).split()
        assert shared == host
        assert private[0] != host[0] and private[1] != host[1]

    play(tmp_path, story, allowed_modes={"pid": ["host"], "ipc": ["host"]})


def test_namespaces_of_the_host_need_the_operator(tmp_path):
    async def story(bench):
        for kind in ("pid", "ipc"):
            with pytest.raises(
                DriverError, match=rf'{kind}_mode = "host" .* allowed_modes {{ {kind} = \["host"\] }}'
            ):
                await bench.driver.start(bench.task(shell("true", **{f"{kind}_mode": "host"})))

    async def story_of_default(bench):
        script = "readlink /proc/self/ns/pid"
        assert (await output(bench, script)).strip() == os.readlink("/proc/self/ns/pid")
        assert (await output(bench, script, {"pid_mode": "host"})).strip() == os.readlink("/proc/self/ns/pid")

    play(tmp_path / "a", story)
    play(tmp_path / "b", story_of_default, default_pid_mode="host")


def test_task_with_host_pids_is_still_killed_wholly(tmp_path):
    async def story(bench):
        task = bench.task(shell("(setsid sleep 4000 &) ; echo up; exec sleep 4000", pid_mode="host"))
        handle = await bench.driver.start(task)
        await eventually(lambda: bench.log(task, "stdout"), "it is up")
        await bench.driver.stop(task.id, "SIGTERM", 5)
        await bench.driver.destroy(task.id)
        assert not any(os.path.exists(path) for path in handle.state["cgroup"]["dirs"])

    play(tmp_path, story, allowed_modes={"pid": ["host"]})


def test_missing_command_says_where_it_looked(tmp_path):
    async def story(bench):
        with pytest.raises(DriverError, match=r"command not found.*'webserver'.*/local.*/usr/bin") as caught:
            await bench.driver.start(bench.task({"command": "webserver"}))
        assert not caught.value.recoverable
        task = bench.task({"command": "local/app"})
        path = os.path.join(task.task_dir, "local/app")
        with open(path, "w") as file:
            file.write("#!/no/such/interpreter\n")
        os.chmod(path, 0o644)
        with pytest.raises(DriverError, match=r"'/local/app' is not an executable file.*chmod"):
            await bench.driver.start(task)
        os.chmod(path, 0o755)
        # the runtime has left by the time that this fails, so it is the task that ends, with words in its log
        await bench.driver.start(task)
        assert (await bench.driver.wait(task.id)).exit_code != 0
        await eventually(lambda: b"/local/app" in bench.log(task, "stderr"), "the reason is in the log")
        await bench.driver.destroy(task.id)
        bad = bench.task({**shell("true"), "work_dir": "/usr/bin/env"})
        with pytest.raises(DriverError, match="cannot run"):
            await bench.driver.start(bad)

    play(tmp_path, story)


def test_reopening_dev_stdout_works(tmp_path):
    """Servers are told to log to /dev/stdout, and are not root."""

    async def story(bench):
        assert await output(bench, "echo one > /dev/stdout; echo two > /dev/stderr") == "one\ntwo\n"

    play(tmp_path, story)


def test_commands_inside(tmp_path):
    async def story(bench):
        task = bench.task(shell("echo up; while :; do sleep 0.05; done"))
        await bench.driver.start(task)
        io = ScriptedIO()
        argv = [
            "sh",
            "-c",
            "id -u; echo $KIT $MORE; echo complaint >&2; ls -d /local; grep CapEff /proc/self/status",
        ]
        result = await bench.driver.exec(task.id, argv, tty=False, io=io, env={"MORE": "more"})
        assert result.successful, io.stderr
        assert io.stdout.decode().split()[:4] == ["65534", "conformance", "more", "/local"]
        assert io.stdout.split()[-1] == b"0" * 16 and io.stderr == b"complaint\n"
        io = ScriptedIO(sizes=((33, 101),))
        argv = [
            "sh",
            "-c",
            "test -t 0 && test -t 1 && until stty size | grep 101; do sleep 0.05; done && exit 3",
        ]
        result = await bench.driver.exec(task.id, argv, tty=True, io=io)
        assert result.exit_code == 3 and b"33 101" in io.stdout, io.stdout
        # a caller who goes away leaves nothing running inside
        with pytest.raises(TimeoutError):
            hold, command = ScriptedIO(hold=True), ["sh", "-c", "sleep 7777; true"]
            await asyncio.wait_for(bench.driver.exec(task.id, command, tty=False, io=hold), 1)
        io = ScriptedIO()

        async def gone():
            io.stdout = b""
            await bench.driver.exec(task.id, ["sh", "-c", "cat /proc/[0-9]*/cmdline"], tty=False, io=io)
            return b"7777" not in io.stdout

        await eventually(gone, "the command inside is gone")
        await bench.driver.destroy(task.id)

    play(tmp_path, story)


def test_supervisor_killed_beneath_a_container(tmp_path):
    """The container runs on, its status and output arrive."""

    async def story(bench):
        task = bench.task(
            shell("trap 'echo end; exit 6' TERM; i=0; while :; do i=$((i+1)); echo $i; sleep 0.01; done")
        )
        await bench.driver.start(task)
        for _ in range(3):
            await eventually(lambda: bench.log(task, "stdout"), "it writes")
            pid = bench.supervisor.pid
            os.kill(pid, signal.SIGKILL)
            await reconnected(bench.supervisor, pid)
        await bench.driver.stop(task.id, "SIGTERM", 10)
        result = await bench.driver.wait(task.id)
        assert (result.exit_code, result.error) == (6, "")
        await eventually(lambda: bench.log(task, "stdout").endswith(b"end\n"), "the last line")
        numbers = [int(line) for line in bench.log(task, "stdout").split()[:-1]]
        assert numbers == list(range(1, len(numbers) + 1))
        await bench.driver.destroy(task.id)

    play(tmp_path, story)


def test_supervisor_killed_while_the_runtime_starts(tmp_path):
    """At any moment of the launch: either it runs once and its status is told, or the start says that it failed."""

    async def story(bench):
        started = 0
        for turn in range(12):
            task = bench.task(shell("echo once; sleep 0.3; exit 7"))
            starting = asyncio.ensure_future(bench.driver.start(task))
            # sleep: chooses the moment of the kill
            await asyncio.sleep(0.008 * turn)
            pid = bench.supervisor.pid
            os.kill(pid, signal.SIGKILL)
            try:
                await starting
            except DriverError:
                pass
            else:
                result = await asyncio.wait_for(bench.driver.wait(task.id), 30)
                if not result.error:
                    started += 1
                    assert result.exit_code == 7, result
                    await eventually(lambda task=task: bench.log(task, "stdout"), "it wrote")
                    assert bench.log(task, "stdout") == b"once\n"
            await reconnected(bench.supervisor, pid)
            await bench.driver.destroy(task.id)
            with pytest.raises(DriverError):
                await bench.supervisor.recover(task.id)
        assert started >= 6, "the status of a task that ran is known"

    play(tmp_path, story)


def test_undetected_with_the_reason(tmp_path, monkeypatch):
    async def story(bench):
        monkeypatch.setattr("plugins.exec_driver.runtime._RUNTIMES", ("no-such-runtime",))
        found = await bench.driver.fingerprint()
        assert found.health == "undetected" and "runc" in found.description
        assert found.attributes["driver.exec"] == ""
        with pytest.raises(DriverError, match="runc"):
            await bench.driver.start(bench.task(shell("true")))

    play(tmp_path, story)


@pytest.mark.skipif(not shutil.which("crun"), reason="crun is not installed")
def test_with_crun(tmp_path, monkeypatch):
    monkeypatch.setattr("plugins.exec_driver.runtime._RUNTIMES", ("crun",))

    async def story(bench):
        machine, _ = bench.supervisor.cgroups()
        if "unified" in machine.roots:
            found = await bench.driver.fingerprint()
            assert found.health == "undetected" and "hybrid" in found.description
            return
        assert (await bench.driver.fingerprint()).attributes["driver.exec.runtime"].startswith("crun")
        assert await output(bench, "id -un; echo $$") == "nobody\n1\n"
        task = bench.task(shell("exec sleep 1000"))
        await bench.driver.start(task)
        io = ScriptedIO(b"through crun")
        assert (await bench.driver.exec(task.id, ["cat"], tty=False, io=io)).successful
        assert io.stdout == b"through crun"
        info = await bench.supervisor.recover(task.id)
        await bench.driver.stop(task.id, "SIGTERM", 0.2)
        await is_dead(info.pid)
        await bench.driver.destroy(task.id)

    play(tmp_path, story)


@pytest.mark.skipif(
    not (os.path.exists("/dev/fuse") and os.path.exists("/dev/loop-control")),
    reason="needs devices that tasks do not have anyway",
)
def test_a_task_has_the_devices_that_it_was_given_and_no_others(tmp_path):
    """With the rights that it was given: one device may be read and written, the other one only read."""
    (tmp_path / "library").mkdir()
    (tmp_path / "library" / "text").write_text("of the vendor")
    both = Reservation(
        nodes=(
            DeviceNode(host_path="/dev/fuse", task_path="/dev/acme/0", permissions="rw"),
            DeviceNode(host_path="/dev/loop-control", permissions="r"),
        ),
        mounts=(Mount(host_path=str(tmp_path / "library"), task_path="/acme"),),
    )
    script = (
        "for each in /dev/acme/0 /dev/loop-control /dev/fuse; do"
        "  (exec 3<$each) 2>/dev/null && echo $each can be read;"
        "  (exec 3>$each) 2>/dev/null && echo $each can be written;"
        "done; cat /acme/text"
    )

    async def story(bench):
        lines = (await output(bench, script, devices=both)).splitlines()
        assert lines == [
            "/dev/acme/0 can be read",
            "/dev/acme/0 can be written",
            "/dev/loop-control can be read",
            "of the vendor",
        ]
        for path, words in (("/dev/none", "No such file"), ("/etc/passwd", "expected a path in /dev")):
            with pytest.raises(DriverError, match=words):
                await output(bench, "true", devices=Reservation(nodes=(DeviceNode(host_path=path),)))

    play(tmp_path, story)


def test_a_task_reads_its_memory_limit_and_cannot_change_it(tmp_path):
    script = "cd /sys/fs/cgroup; cat memory.max memory/memory.limit_in_bytes 2>&-; "
    script += "grep -c ' cgroup2* rw' /proc/mounts; :"

    async def story(bench):
        assert (await output(bench, script)).split() == [str(64 * 2**20), "0"]

    play(tmp_path, story)


def test_a_task_stays_with_the_runtime_that_started_it(tmp_path, monkeypatch):
    async def story(bench):
        task = bench.task(shell("sleep 1000"))
        await bench.driver.start(task)
        monkeypatch.setattr("plugins.exec_driver.runtime.find_program", lambda: "/bin/false")
        await bench.driver.fingerprint()
        try:
            assert (await bench.driver.exec(task.id, ["true"], tty=False, io=ScriptedIO())).successful
        finally:
            await bench.driver.destroy(task.id)

    play(tmp_path, story)
