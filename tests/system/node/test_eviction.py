"""On a disk that is nearly full, a node ends the restricted allocation that fills it, and no other."""

import pytest
from msgspec.structs import replace

from daemon.model.policies import EphemeralDisk
from daemon.node.disk import space
from daemon.node.disk.allocdisk import AllocDisk
from daemon.node.gc import DiskUse
from tests.support.images import BUSYBOX
from tests.support.nodekit import Server, make_job, make_task, running, until
from tests.system.node.test_bridge_networks import containers, isolated, output

pytestmark = [pytest.mark.root, pytest.mark.runc, pytest.mark.docker]

WRITE = "head -c 30000000 /dev/zero"
WAYS = {
    "its directory": ("exec", f"{WRITE} >/tmp/large"),
    "a deleted file": ("exec", f"exec 3>/tmp/large; rm /tmp/large; {WRITE} >&3"),
    "its container": ("docker", f"{WRITE} >/large"),
    "a deleted file of its container": ("docker", f"exec 3>/large; rm /large; {WRITE} >&3"),
}


def writer(name, driver, script, *, restricted=True, **disk):
    image = {"image": BUSYBOX} if driver == "docker" else {}
    config = {"command": "sh", "args": ["-c", f"{script}; echo end; exec sleep 100"], **image}
    task = make_task("t", driver=driver, config=config, kill_timeout_ns=1)
    job = make_job(task, job_id=name, ephemeral_disk=EphemeralDisk(**{"size_mb": 10} | disk))
    return replace(job, restricted=restricted)


@pytest.mark.parametrize("way", WAYS)
async def test_only_who_exceeds_a_reservation_by_more_than_is_free_is_evicted(
    data_dir, docker_engine, monkeypatch, way
):
    monkeypatch.setattr(space, "CHECK_S", 0.1)
    more = "head -c 40000000 /dev/zero >/tmp/large"
    server = Server()
    async with running(
        data_dir, server, raw_exec=True, extra=isolated(), **containers(docker_engine)
    ) as agent:
        # the engine has the image, which a restricted job would pull again
        filling = server.place(writer("filling", *WAYS[way], restricted=False))
        others = [
            server.place(writer("trusted", "exec", more, restricted=False)),
            server.place(writer("reserved", "exec", more, size_mb=35)),
            server.place(writer("sticky", "exec", more, sticky=True)),
        ]
        for alloc in (filling, *others):
            await until(lambda alloc=alloc: output(data_dir, alloc, "t") == "end\n")
        server.jobs["default", "filling", 1] = replace(writer("filling", *WAYS[way]), version=1)
        server.change(filling, job_version=1)
        await until(lambda: agent.runners[filling].placed.job.restricted)
        monkeypatch.setattr(AllocDisk, "use", lambda self: DiskUse(free_bytes=10 << 20, total_bytes=1 << 40))
        await server.status(filling, "failed")
        assert "with a reservation of 10" in server.allocs[filling].client_description
        assert [server.allocs[alloc].client_status for alloc in others] == ["running"] * 3
        for alloc in others:
            server.stop(alloc)
            await server.status(alloc, "complete")
