"""What a node says about the mounts that containers write to."""

import os

import pytest

from daemon.model.job import Task
from daemon.node.disk.localities import of_engine_volume, of_path


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("disk", "local"),
        ("not/yet", "local"),
        ("nas/data", "share"),
        ("nas-like", "local"),
        ("link/data", "share"),
        ("nas/own-disk/data", "local"),
        ("pipe", "no-data"),
    ],
)
def test_the_innermost_file_system_of_the_real_path_decides(tmp_path, path, expected):
    (tmp_path / "disk").mkdir()
    (tmp_path / "link").symlink_to("nas")
    os.mkfifo(tmp_path / "pipe")
    types = {"/": "ext4", f"{tmp_path}/nas": "nfs4", f"{tmp_path}/nas/own-disk": "xfs"}
    assert of_path(f"{tmp_path}/{path}", types) == expected


@pytest.mark.parametrize(("options", "expected"), [({}, "local"), ({"type": "nfs"}, "share")])
def test_a_volume_of_the_engine_is_local_unless_it_names_a_share(options, expected):
    mount = {"source": "v", "target": "/v", "volume_options": [{"driver_config": [{"options": [options]}]}]}
    assert of_engine_volume(Task(name="t", driver="docker", config={"mount": [mount]}), "v") == expected
