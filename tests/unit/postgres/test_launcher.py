"""What the launcher reads from a command, refuses, and deletes."""

from pathlib import Path

import pytest

from daemon.model.errors import InvalidInput
from daemon.postgres import volume
from daemon.postgres.image import Image, options_in
from daemon.postgres.settings import check_settings


@pytest.mark.parametrize(
    ("command", "options"),
    [
        ("docker-entrypoint.sh postgres", {}),
        ("docker-entrypoint.sh -c Work_Mem=1MB -c work_mem=2MB", {"work_mem": "2MB"}),
        (
            "tini -- docker-entrypoint.sh postgres --config-file=/a -N 300",
            {"config_file": "/a", "max_connections": "300"},
        ),
        ("/usr/bin/postgres -ca.b=c=d -F", {"a.b": "c=d", "fsync": "off"}),
        ("docker-entrypoint.sh -D /srv/postgres", {"data_directory": "/srv/postgres"}),
    ],
)
def test_the_settings_of_a_command(command, options):
    assert options_in(command.split()) == options


@pytest.mark.parametrize(
    "command",
    [["sh", "-c", "docker-entrypoint.sh postgres"], ["postgres", "-Z"], ["postgres", "db"], ["psql"]],
)
def test_a_command_that_cannot_be_read_is_refused(command):
    with pytest.raises(InvalidInput, match="-c name=value"):
        options_in(command)


@pytest.mark.parametrize(
    "setting",
    [
        *("wal_level=minimal", "max_wal_senders=0", "fsync=off", "synchronous_commit=off", "hot_standby=off"),
        *("synchronous_commit=local", "synchronous_standby_names=*", "data_directory=/elsewhere"),
    ],
)
def test_a_setting_that_defeats_replication_is_refused(setting):
    name, value = setting.split("=")
    image = Image(command=(), options={}, programs=Path("/bin"), major="18", data=Path("/data"))
    check_settings({"synchronous_commit": "remote_apply", "data_directory": "/data"}, image)
    with pytest.raises(InvalidInput, match=f"{name}.*remove it"):
        check_settings({name: value}, image)


@pytest.mark.parametrize(
    ("data", "mounted", "right"),
    [
        ("/pg/18/docker", "/pg/data", "/pg"),
        ("/pg/data", "/pg", "/pg/data"),
        ("/pg/data", "/other", "/pg/data"),
    ],
)
def test_data_that_would_not_be_in_the_volume_is_refused(data, mounted, right):
    volume.check_place(Path(data), Path(right), [Path("/"), Path(right)])
    with pytest.raises(InvalidInput, match=f"mount the volume at {right}$"):
        volume.check_place(Path(data), Path(mounted), [Path("/"), Path(mounted), Path(right)])


@pytest.mark.parametrize(
    ("folder", "version", "message"),
    [
        *((folder, "17", "has data of PostgreSQL 17") for folder in (".", "data", "17/docker", "18/docker")),
        ("data", "18", "but PGDATA is"),
    ],
)
def test_data_that_the_server_would_overlook_or_not_read_is_refused(tmp_path, folder, version, message):
    (tmp_path / folder).mkdir(parents=True, exist_ok=True)
    (tmp_path / folder / "PG_VERSION").write_text(f"{version}\n")
    with pytest.raises(InvalidInput, match=message):
        volume.check_version(tmp_path / "18/docker", tmp_path, "18")


def test_only_an_unfinished_clone_is_emptied(tmp_path):
    for name in ("base", "lost+found"):
        (tmp_path / name).mkdir()
    (tmp_path / "PG_VERSION").write_text("18\n")
    volume.discard_unfinished_clone(tmp_path)
    assert volume.has_database(tmp_path)

    (tmp_path / volume.CLONE).mkdir()
    volume.discard_unfinished_clone(tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["lost+found"]
