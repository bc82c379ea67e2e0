"""A node whose state is on a full disk."""

import pytest

from daemon.model.enums import ClientStatus
from daemon.model.policies import SECOND, RestartPolicy
from plugins import mounts
from plugins.folder import Folder
from tests.support.nodekit import Server, make_job, running, until


@pytest.mark.root
async def test_a_full_state_disk_starts_nothing_and_says_so(data_dir):
    state = data_dir / "state"
    state.mkdir()
    with Folder.at(state) as folder:
        mounts.mount_tmpfs(folder, size_mb=1, mode=0o700, uid=0, gid=0)
    server = Server()
    try:
        async with running(data_dir, server, state_dir=state) as agent:
            job = make_job(restart_policy=RestartPolicy(attempts=1000, delay_ns=SECOND // 20))
            before = server.place(job)
            await server.status(before, ClientStatus.RUNNING)
            filler = state / "filler"
            with pytest.raises(OSError), filler.open("wb", buffering=0) as file:
                while True:
                    file.write(b"x" * 4096)
            alloc_id = server.place(job)
            # what SQLite has set aside may take a few more records
            others = [server.place(job) for _ in range(5)]
            states = lambda: server.allocs[others[-1]].task_states.get("web")  # noqa: E731
            await until(lambda: states() and "cannot be written" in str(states().events))
            assert states().state == "pending"
            server.stop(before)
            await server.status(before, ClientStatus.COMPLETE)
            filler.unlink()
            for one in (alloc_id, *others):
                await server.status(one, ClientStatus.RUNNING)
            assert len(agent.runners) == 7
    finally:
        mounts.unmount_below(state)
