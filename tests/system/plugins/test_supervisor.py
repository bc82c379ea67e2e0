"""The supervisor with other users and a full disk."""

import asyncio
import os
import socket
import subprocess

import pytest

from plugins.common import DriverError
from plugins.kit import eventually
from plugins.supervisor.types import key_of
from tests.support.disks import disk
from tests.support.supervisorkit import (
    log_of,
    spec_of,
    supervised,
)


@pytest.mark.root
async def test_user_and_groups(tmp_path):
    async with supervised(tmp_path) as client:
        await client.start(
            spec_of(
                tmp_path,
                "w",
                "id -u; id -g; id -G; echo again > /dev/stdout",
                uid=65534,
                gid=65534,
                groups=[65534, 33],
            )
        )
        assert (await client.wait("w")).successful
        assert log_of(tmp_path, "w").split(b"\n")[:4] == [b"65534", b"65534", b"65534 33", b"again"]


@pytest.mark.root
async def test_full_disk_blocks_the_writer_and_loses_nothing(tmp_path):
    """A small tmpfs stands for a full disk."""
    (tmp_path / "logs").mkdir()
    mounted = await asyncio.to_thread(
        subprocess.run,
        ["mount", "-t", "tmpfs", "-o", "size=200k", "tmpfs", str(tmp_path / "logs")],
        check=False,
    )
    if mounted.returncode:
        pytest.skip("cannot mount a tmpfs here")
    try:
        async with supervised(tmp_path) as client:
            filler = tmp_path / "logs/filler"
            with open(filler, "wb") as file:
                file.write(b"x" * 150_000)
            await client.start(spec_of(tmp_path, "w", "seq 100000; echo end"))
            # sleep: time in which the task must not get all its output written
            await asyncio.sleep(0.5)
            size = len(log_of(tmp_path, "w"))
            assert size < 100_000
            subprocess.run(["mount", "-o", "remount,size=4m", str(tmp_path / "logs")], check=True)
            await eventually(lambda: log_of(tmp_path, "w").endswith(b"end\n"), "it goes on")
            assert log_of(tmp_path, "w") == b"".join(b"%d\n" % n for n in range(1, 100001)) + b"end\n"
    finally:
        subprocess.run(["umount", str(tmp_path / "logs")], check=True)


@pytest.mark.root
async def test_a_disk_that_stays_full_blocks_no_writer_and_hides_no_exit(tmp_path):
    with disk(tmp_path / "small", 16) as small:
        place, go = small.place, tmp_path / "go"
        async with supervised(place) as client:
            script = f"until [ -e {go} ]; do sleep 0.05; done; seq 1000000; exit 7"
            info = await client.start(spec_of(place, "w", script))
            small.fill()
            go.touch()
            assert (await asyncio.wait_for(client.wait("w"), 60)).exit_code == 7
            assert not os.path.exists(f"/proc/{info.pid}")
            small.free()
            await eventually(lambda: log_of(place, "w").endswith(b"\n1000000\n"), "the newest output")
            assert b" bytes were dropped" in log_of(place, "w")
            record = place / "sup/tasks" / key_of("w") / "task.json"
            await eventually(lambda: '"exit_code":7' in record.read_text(), "the record")


@pytest.mark.root
@pytest.mark.parametrize("lines", [10_000, 1_000_000])
async def test_the_output_of_a_task_that_is_deleted_on_a_full_disk_is_written_later(tmp_path, lines):
    # only for the logs, because the removal of the task's record would free some space
    with disk(tmp_path / "logs", 16) as small:
        place, go = tmp_path, tmp_path / "go"
        async with supervised(place) as client:
            await client.start(spec_of(place, "w", f"until [ -e {go} ]; do sleep 0.05; done; seq {lines}"))
            small.fill()
            go.touch()
            await asyncio.wait_for(client.wait("w"), 60)
            await client.destroy("w")
            with pytest.raises(DriverError, match="not written yet"):
                await client.shutdown()
            small.free()
            await eventually(lambda: log_of(place, "w").endswith(b"\n%d\n" % lines), "the last output")
            assert (b" bytes were dropped" in log_of(place, "w")) == (lines > 10_000)


@pytest.mark.root
async def test_other_users_are_refused(tmp_path):
    if not os.path.exists("/usr/bin/python3"):
        pytest.skip("needs a Python that other users can run")
    async with supervised(tmp_path) as client:
        os.chmod(tmp_path / "sup", 0o777)
        os.chmod(tmp_path / "sup/supervisor.sock", 0o777)
        path = str(tmp_path / "sup/supervisor.sock")
        for parent in (tmp_path, tmp_path.parent, tmp_path.parent.parent):
            os.chmod(parent, os.stat(parent).st_mode | 0o055)
        code = (
            "import socket,sys; s=socket.socket(socket.AF_UNIX,socket.SOCK_SEQPACKET); s.connect(sys.argv[1]);"
            's.settimeout(5); s.send(b\'{"n":1,"op":"list"}\'); print(len(s.recv(1000)))'
        )
        done = await asyncio.to_thread(
            subprocess.run,
            ["/usr/bin/python3", "-c", code, path],
            user=65534,
            capture_output=True,
            check=False,
            timeout=20,
        )
        assert done.stdout.strip() in (b"0", b""), done
        assert socket and key_of("x") and await client.list() == []
