"""The log on a disk that is really full."""

import subprocess

import pytest

from daemon.consensus.options import LogOptions
from daemon.model.errors import (
    Unavailable,
)
from daemon.state.commands import JobRegister
from tests.support.logkit import opened, register
from tests.support.state_factory import job

__all__ = ["opened"]


@pytest.mark.root
async def test_a_full_disk_for_real(opened, tmp_path):
    place = tmp_path / "tiny"
    place.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", str(place)], check=True)
    try:
        ballast = place / "ballast"
        ballast.write_bytes(bytes(3_000_000))
        log = await opened(place / "log", options=LogOptions(full_pause_s=0.0))
        good = 0
        with pytest.raises(Unavailable, match="no space left"):
            while True:
                await log.propose(JobRegister(time_ns=1, job=job(f"j{good}", meta={"x": "y" * 9000})))
                good += 1
        assert good > 3
        assert len(list(log.state.jobs())) == good
        ballast.unlink()
        await log.propose(register(1))
        await log.close()
        log = await opened(place / "log")
        assert len(list(log.state.jobs())) == good + 1
        await log.close()
    finally:
        subprocess.run(["umount", "-l", str(place)], check=True)
