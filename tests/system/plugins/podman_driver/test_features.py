"""What the podman driver adds to the docker driver, on a real podman."""

import asyncio
import contextlib
import itertools
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from plugins.docker_driver.pins import sees_our_mounts
from plugins.driver import DriverError, LogConfig, PortMapping, Stranded, TaskConfig
from plugins.kit import Bench, DriverContract, ScriptedIO, eventually
from plugins.podman_driver.driver import PodmanDriver
from tests.support.images import BUSYBOX, BUSYBOX_LATEST
from tests.support.podman import Podman
from tests.system.plugins.docker_driver.test_images import AUTH, Registry

pytestmark = [pytest.mark.root]
Story = Callable[[Bench], Awaitable[None]]
Play = Callable[..., None]


class OnPodman(DriverContract):
    """Gives stories a driver with these settings."""

    driver_class = PodmanDriver
    settings: dict[str, Any]

    def plugin_settings(self) -> dict[str, Any]:
        return self.settings


@pytest.fixture
def play(podman_engine: Podman, tmp_path: Path) -> Play:
    """Plays a story with a driver on the shared podman; keyword arguments are settings."""

    def played(story: Any, **settings: Any) -> None:
        contract = OnPodman()
        contract.settings = {"socket_path": podman_engine.endpoint, **settings}
        contract.play(tmp_path, story)

    return played


def shell(script: str, **more: Any) -> dict[str, Any]:
    return {"image": BUSYBOX, "network_mode": "none", "command": "sh", "args": ["-c", script], **more}


async def output(bench: Bench, script: str, changes: dict[str, Any] | None = None, **config: Any) -> str:
    """Run a script to its end; what it wrote."""
    task = bench.task(shell(script, **config), **(changes or {}))
    await bench.driver.start(task)
    result = await bench.driver.wait(task.id)
    await bench.driver.destroy(task.id)
    assert result.successful, (result, bench.log(task, "stderr"))
    return bench.log(task, "stdout").decode()


@pytest.mark.parametrize(
    ("config", "script", "expected"),
    [
        ({"working_dir": "/tmp"}, "pwd", "/tmp"),
        ({"image": f"docker://{BUSYBOX}"}, "echo x", "x"),
        ({"entrypoint": "env", "command": "A=1", "args": ["sh", "-c", "echo $A"]}, "", "1"),
        (
            {"tmpfs": ["/x:size=1m"]},
            "df -k /x | tail -n 1 | cut -c 1-5; df -k /x | grep -c ' 1024 '",
            "tmpfs\n1",
        ),
        ({"shm_size": "2m"}, "df -k /dev/shm | grep -c ' 2048 '", "1"),
        ({"devices": ["/dev/null:/dev/nothing:r"]}, "ls /dev/nothing", "/dev/nothing"),
        ({"ulimit": {"nofile": "123:456", "nproc": "999"}}, "ulimit -n; ulimit -Hn", "123\n456"),
        ({"sysctl": {"net.core.somaxconn": "999"}}, "cat /proc/sys/net/core/somaxconn", "999"),
        ({"extra_hosts": ["db:10.1.2.3"]}, "grep -c '10.1.2.3.*db' /etc/hosts", "1"),
        ({"readonly_rootfs": True}, "touch /x 2>/dev/null || echo no", "no"),
        ({"security_opt": ["no-new-privileges"]}, "grep -c 'NoNewPrivs:.*1' /proc/self/status", "1"),
        ({"userns": "host", "hostname": "h1"}, "hostname", "h1"),
        ({"network_mode": "bridge", "dns": ["10.9.9.9"]}, "cat /etc/resolv.conf", "nameserver 10.9.9.9"),
        ({"network_mode": "bridge"}, "cat /etc/resolv.conf", "nameserver 10.8.8.8"),
    ],
)
def test_key_has_its_effect(play: Play, config: dict[str, Any], script: str, expected: str) -> None:
    async def story(bench: Bench) -> None:
        assert (await output(bench, script, **config)).strip() == expected

    play(story, volumes={"enabled": True}, dns_servers=["10.8.8.8"])


def test_limits_of_memory(play: Play, client: Any) -> None:
    """Sizes have units; -1 means as much swap as there is."""

    async def story(bench: Bench) -> None:
        for swap, expected in (("128m", 2**27), ("-1", 2**63 - 4096)):
            config = {"memory_swap": swap, "memory_reservation": "32m", "pids_limit": 50}
            task = bench.task(shell("sleep 1000", **config))
            handle = await bench.driver.start(task)
            host = client.inspect_container(handle.state["container_id"])["HostConfig"]
            await bench.driver.destroy(task.id)
            found = [host[key] for key in ("Memory", "MemorySwap", "MemoryReservation", "PidsLimit")]
            assert found == [2**26, expected, 2**25, 50]

    play(story)


def test_sources_of_mounts_are_held(play: Play, client: Any, tmp_path: Path) -> None:
    """What was checked is what is mounted: no task can replace it by a link meanwhile."""
    if not sees_our_mounts(("podman",)):
        pytest.skip("another podman of this machine would not see the mounts of these tests")

    async def story(bench: Bench) -> None:
        task = bench.task(shell("cat /x/file; sleep 1000", volumes=["local/dir:/x"]))
        (Path(task.task_dir) / "local/dir").mkdir()
        (Path(task.task_dir) / "local/dir/file").write_text("held")
        handle = await bench.driver.start(task)
        await eventually(lambda: bench.log(task, "stdout") == b"held", "the file is there")
        mounts = client.inspect_container(handle.state["container_id"])["Mounts"]
        [source] = [mount["Source"] for mount in mounts if mount["Destination"] == "/x"]
        assert source.startswith(f"{tmp_path}/data/binds/")
        await bench.driver.destroy(task.id)
        with pytest.raises(DriverError, match=r"allowed_paths = .* in the agent's plugin \"podman\""):
            await bench.driver.start(bench.task(shell("true", volumes=["/etc:/x"])))

    play(story)


def test_a_seccomp_profile_of_the_node(play: Play, tmp_path: Path) -> None:
    profile = tmp_path / "no-mkdir.json"
    profile.write_text(
        '{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"names":["mkdir","mkdirat"],"action":"SCMP_ACT_ERRNO"}]}'
    )

    async def story(bench: Bench) -> None:
        option = f"seccomp={profile}"
        assert await output(bench, "mkdir /x 2>/dev/null || echo no", security_opt=[option]) == "no\n"

    play(story, allow_security_opt=[f"seccomp={tmp_path}/*"])


def test_a_task_joins_the_network_of_another(play: Play) -> None:
    """`task:NAME` is a task of the same allocation, which is reached at localhost."""
    serve = shell("while :; do echo hello | nc -l -p 7000; done")
    ask = shell("until nc 127.0.0.1 7000; do sleep 0.05; done; sleep 1000", network_mode="task:server")

    async def story(bench: Bench) -> None:
        def member(alloc: str, name: str, config: dict[str, Any]) -> TaskConfig:
            return bench.task(config, id=f"{alloc}/{name}/0", alloc_id=alloc, task=name)

        ours, others = (bench.task({}).alloc_id for _ in range(2))
        client, server, stranger = (
            member(ours, "client", ask),
            member(ours, "server", serve),
            member(others, "server", serve),
        )
        await bench.driver.start(stranger)
        with pytest.raises(DriverError, match="no task 'server' of this group runs in podman yet") as caught:
            await bench.driver.start(client)
        assert caught.value.recoverable
        await bench.driver.start(server)
        await bench.driver.destroy(stranger.id)
        await bench.driver.start(client)
        await eventually(lambda: bench.log(client, "stdout") == b"hello\n", "the response is logged")
        # the tasks of an allocation end in any order
        for task in (server, client):
            await bench.driver.destroy(task.id)

    play(story)


def test_a_port_of_the_machine_leads_to_the_task(play: Play) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        number = int(free.getsockname()[1])
    port = PortMapping(label="www", value=number, to=80, host_ip="127.0.0.1")

    async def ask() -> bytes:
        with contextlib.suppress(OSError):
            reader, writer = await asyncio.open_connection("127.0.0.1", number)
            try:
                return await reader.read()
            finally:
                writer.close()
        return b""

    async def story(bench: Bench) -> None:
        script = "while :; do echo hello | nc -l -p 80; done"
        task = bench.task(shell(script, network_mode="bridge", ports=["www"]), ports=(port,))
        handle = await bench.driver.start(task)
        assert handle.ip.count(".") == 3
        assert await eventually(ask, "the task answers") == b"hello\n"
        await bench.driver.destroy(task.id)

    play(story)


@pytest.mark.parametrize("count", [25_000, pytest.param(150_000, marks=pytest.mark.long)])
def test_output_survives_a_restart_of_the_agent_whole(play: Play, count: int) -> None:
    """5 or 30 MB that are written faster than anybody reads them, while the agent restarts."""
    script = (
        f"i=0; while [ $i -lt 1000 ]; do echo $i; i=$((i+1)); done; yes $(printf %0199d 7) | head -n {count}"
    )

    async def story(bench: Bench) -> None:
        logs = LogConfig(dir=bench.task({}).logs.dir, max_file_size_mb=100)
        task = bench.task(shell(script), logs=logs)
        handle = await bench.driver.start(task)
        await eventually(lambda: bench.log(task, "stdout"), "output is there")
        await bench.driver.close()
        bench.driver = bench.new_driver()
        await bench.driver.recover(handle)
        assert (await bench.driver.wait(task.id)).successful
        expected = b"".join(b"%d\n" % number for number in range(1000)) + (b"%0199d\n" % 7) * count
        await eventually(lambda: len(bench.log(task, "stdout")) >= len(expected), "all is there", 40.0)
        assert bench.log(task, "stdout") == expected
        await bench.driver.destroy(task.id)

    play(story)


def test_bursts_of_any_size_arrive_whole_while_the_task_runs(play: Play) -> None:
    ends = (1, 150, 500, 510, 4000, 4001)
    bursts = (f"seq {before + 1} {end}; sleep 0.6" for before, end in itertools.pairwise((0, *ends)))

    async def story(bench: Bench) -> None:
        task = bench.task(shell(f"{'; '.join(bursts)}; sleep 1000"))
        await bench.driver.start(task)
        await eventually(lambda: bench.log(task, "stdout").endswith(b"4001\n"), "all is there", 40.0)
        assert bench.log(task, "stdout") == b"".join(b"%d\n" % number for number in range(1, 4002))
        await bench.driver.destroy(task.id)

    play(story)


def test_latest_is_not_pulled_if_it_is_there(play: Play) -> None:
    """Unlike docker, and as in Nomad; `force_pull` pulls, here from a registry that does not exist."""

    async def story(bench: Bench) -> None:
        assert await output(bench, "echo x", image=BUSYBOX_LATEST.removesuffix(":latest")) == "x\n"
        with pytest.raises(DriverError, match=f"pull of image {BUSYBOX_LATEST}"):
            await bench.driver.start(
                bench.task(shell("true", image=BUSYBOX_LATEST.removesuffix(":latest"), force_pull=True))
            )

    play(story)


def test_credentials_reach_the_registry(play: Play, registry: Registry) -> None:
    name = registry.push()

    async def story(bench: Bench) -> None:
        for auth, why in (
            ({}, "may require an auth block"),
            ({**AUTH, "password": "x"}, "check the auth block"),
        ):
            with pytest.raises(DriverError, match=why):
                await bench.driver.start(bench.task(shell("true", image=name, auth=auth)))
        with pytest.raises(DriverError, match="is not in its registry"):
            await bench.driver.start(bench.task(shell("true", image=f"{name}2", auth=AUTH)))
        assert await output(bench, "echo x", image=name, auth=AUTH) == "x\n"

    play(story)


def test_facts_and_errors_are_about_podman(play: Play, podman_engine: Podman) -> None:
    async def story(bench: Bench) -> None:
        async def answered():
            found = await bench.driver.fingerprint()
            return found if "did not respond within" not in found.description else None

        # podman runs several helpers for its facts, which can outlast a fingerprint on a busy machine
        found = await eventually(answered, "an answer in time", 120)
        assert all(key.removeprefix("unique.").startswith("driver.podman") for key in found.attributes)
        assert found.attributes["driver.podman.version"].count(".") == 2
        assert found.attributes["driver.podman.rootless"] == "false"
        with pytest.raises(
            DriverError, match=r'allow_privileged = true in the agent\'s plugin "podman" block'
        ):
            await bench.driver.start(bench.task(shell("true", privileged=True)))
        task = bench.task(shell("true"))
        await bench.driver.start(task)
        await bench.driver.wait(task.id)
        with pytest.raises(DriverError, match="running"):
            await bench.driver.exec(task.id, ["true"], tty=False, io=ScriptedIO())
        podman_engine.stop()
        try:
            found = await bench.driver.fingerprint()
            assert (found.health, found.attributes) == ("unhealthy", {})
            assert found.description.startswith(
                f"cannot reach podman at {podman_engine.endpoint}; is podman.socket"
            )
            with pytest.raises(DriverError, match="cannot reach podman"):
                await bench.driver.start(bench.task(shell("true")))
        finally:
            podman_engine.start()
        await bench.driver.destroy(task.id)

    play(story)


def test_without_its_service_a_container_counts_as_running_until_it_ends(
    play: Play, podman_engine: Podman
) -> None:
    async def story(bench: Bench) -> None:
        task = bench.task(shell("until [ -e /local/go ]; do sleep 0.1; done; exit 6"))
        await bench.driver.start(task)
        podman_engine.stop()
        try:
            with pytest.raises(DriverError, match="cannot reach podman") as caught:
                await bench.driver.destroy(task.id)
            assert not isinstance(caught.value, Stranded)
            Path(task.task_dir, "local/go").touch()
            with pytest.raises(Stranded, match="cannot reach podman"):
                await asyncio.wait_for(bench.driver.wait(task.id), 30)
        finally:
            podman_engine.start()
        assert (await asyncio.wait_for(bench.driver.wait(task.id), 30)).exit_code == 6
        await bench.driver.destroy(task.id)

    play(story)
