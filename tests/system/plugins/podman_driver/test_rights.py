"""What the processes of a Podman task may do, as root and as another user."""

import pytest

from plugins.docker_driver.driver import DockerDriver
from plugins.kit import ScriptedIO
from tests.support.images import busybox_tar, import_image
from tests.system.plugins.podman_driver.test_features import OnPodman, output, play, shell

__all__ = ["play"]
pytestmark = [pytest.mark.root]

#: as in linux/capability.h.
CHOWN, KILL, SETUID, NET_BIND_SERVICE, NET_RAW, MKNOD = (1 << bit for bit in (0, 5, 7, 10, 13, 27))
#: what root has in a task of Docker.
USUAL = 0xA80405FB
SHOW = "grep ^Cap /proc/self/status"
NOBODY = {"user": "65534"}


def capabilities(text):
    """The effective, ambient and bounding sets."""
    sets = {name: int(bits, 16) for name, bits in (line.split(":") for line in text.splitlines())}
    return sets["CapEff"], sets["CapAmb"], sets["CapBnd"]


async def of_task_and_command(bench, changes, **config):
    """The capabilities of a task, after a check that a command inside it has no others."""
    task = bench.task(shell("sleep 999", **config), **changes)
    await bench.driver.start(task)
    try:
        own, command = ScriptedIO(), ScriptedIO()
        await bench.driver.exec(task.id, ["grep", "^Cap", "/proc/1/status"], tty=False, io=own)
        await bench.driver.exec(task.id, SHOW.split(), tty=False, io=command)
    finally:
        await bench.driver.destroy(task.id)
    effective, ambient, bounding = capabilities(own.stdout.decode())
    assert all(extra & ~effective == 0 for extra in capabilities(command.stdout.decode())[:2])
    return effective, ambient, bounding


@pytest.fixture
def image_with_user(client):
    import_image(client, "localhost/unprivileged:latest", busybox_tar(), ["USER 1234"])
    return "localhost/unprivileged:latest"


def test_a_user_has_no_capabilities(play):
    async def story(bench):
        effective, ambient, bounding = await of_task_and_command(bench, NOBODY)
        assert (effective, ambient, bounding & ~USUAL) == (0, 0, 0)
        # a setuid program such as sudo still works
        assert bounding & SETUID

    play(story)


@pytest.mark.long
@pytest.mark.parametrize(
    ("user", "config", "settings", "effective", "most"),
    [
        ("", {}, {}, USUAL, USUAL),
        ("root", {"cap_drop": ["mknod"]}, {}, USUAL & ~MKNOD, USUAL & ~MKNOD),
        ("0:5", {}, {"allow_caps": ["kill"]}, KILL, KILL),
        ("7:0", {"cap_drop": ["chown"]}, {}, 0, USUAL & ~CHOWN),
        ("7", {"cap_add": ["net_bind_service"]}, {}, NET_BIND_SERVICE, USUAL),
        ("7", {"cap_add": ["CAP_KILL"], "cap_drop": ["all"]}, {}, KILL, KILL),
        ("7", {"cap_add": ["net_raw"]}, {"allow_caps": ["net_raw", "kill"]}, NET_RAW, NET_RAW | KILL),
        ("7", {}, {"allow_caps": ["all"]}, 0, USUAL),
    ],
)
def test_the_job_and_the_agent_choose_the_capabilities(play, user, config, settings, effective, most):
    async def story(bench):
        has, _, bounding = await of_task_and_command(bench, {"user": user}, **config)
        assert (has, bounding & ~most) == (effective, 0)

    play(story, **settings)


@pytest.mark.long
def test_the_user_of_an_image_counts_unless_the_task_has_one(play, image_with_user):
    async def story(bench):
        assert (await of_task_and_command(bench, {}, image=image_with_user))[0] == 0
        assert (await of_task_and_command(bench, {"user": "0"}, image=image_with_user))[0] == USUAL

    play(story)


@pytest.mark.long
def test_the_same_holds_for_the_docker_driver_on_podmans_socket(podman_engine, tmp_path):
    async def story(bench):
        assert (await of_task_and_command(bench, NOBODY))[:2] == (0, 0)

    contract = OnPodman()
    contract.driver_class, contract.settings = DockerDriver, {"endpoint": podman_engine.endpoint}
    contract.play(tmp_path, story)


@pytest.mark.parametrize(
    ("config", "listens"),
    [
        ({}, True),
        pytest.param({"network_mode": "bridge"}, True, marks=pytest.mark.long),
        pytest.param(
            {"sysctl": {"net.ipv4.ip_unprivileged_port_start": "100"}}, False, marks=pytest.mark.long
        ),
    ],
)
def test_a_user_listens_on_a_low_port_of_its_own_network(play, config, listens):
    async def story(bench):
        said = await output(bench, "httpd -p 80 2>&1 && echo listens; true", NOBODY, **config)
        assert ("listens" in said) == listens, said

    play(story)
