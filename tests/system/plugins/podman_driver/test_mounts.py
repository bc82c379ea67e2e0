"""Mounts on Podman, whose Docker API drops some options of a request, and reads others out of a path."""

import io
import tarfile
from functools import partial

import pytest

from plugins.docker_driver.driver import DockerDriver
from plugins.driver import DriverError, Mount
from tests.support.images import busybox_tar, import_image
from tests.system.plugins.podman_driver.test_features import OnPodman, output, play, shell

__all__ = ["play"]
pytestmark = [pytest.mark.root]

OWNER = 70
STAT = "stat -c '%u %a' /srv/db /srv/db/seed"


@pytest.fixture
def image(client):
    """Like that of a database: its VOLUME belongs to its user, and has a file. No volume may outlast a test."""
    archive = io.BytesIO(busybox_tar())
    with tarfile.open(fileobj=archive, mode="a") as tar:
        for name, kind, mode in (("srv/db", tarfile.DIRTYPE, 0o700), ("srv/db/seed", tarfile.REGTYPE, 0o640)):
            entry = tarfile.TarInfo(name)
            entry.type, entry.mode, entry.uid = kind, mode, OWNER
            tar.addfile(entry)
    name = "localhost/database:latest"
    import_image(client, name, archive.getvalue(), [f"USER {OWNER}", "VOLUME /srv/db"])
    # podman ignores the tag of an import, and the docker driver would pull `latest`
    client.tag(name, "localhost/database", "1")
    before = client.volumes()["Volumes"], client.containers(all=True)
    yield "localhost/database:1"
    assert (client.volumes()["Volumes"], client.containers(all=True)) == before


def play_as_docker(podman_engine, tmp_path, story, **settings):
    """A Compose project has `docker` tasks, also where Podman is behind Docker's socket."""
    contract = OnPodman()
    contract.driver_class = DockerDriver
    contract.settings = {"endpoint": podman_engine.endpoint, **settings}
    contract.play(tmp_path, story)


@pytest.fixture(params=["podman", "docker"])
def play_either(request, play, podman_engine, tmp_path):
    return play if request.param == "podman" else partial(play_as_docker, podman_engine, tmp_path)


@pytest.fixture
def volume(tmp_path):
    (tmp_path / "volume").mkdir()
    return tmp_path / "volume"


def test_a_populated_volume_keeps_what_its_first_container_writes(play_either, image, volume):
    async def story(bench):
        mounts = {"mounts": (Mount(host_path=str(volume), task_path="/srv/db", populate=True),)}
        modes = await output(bench, f"echo row > /srv/db/table; {STAT}", mounts, image=image)
        assert modes == f"{OWNER} 700\n{OWNER} 640\n"
        assert sorted(file.name for file in volume.iterdir()) == ["seed", "table"]
        assert await output(bench, "cat /srv/db/table", mounts, image=image) == "row\n"

    play_either(story)


def test_an_anonymous_volume_outlasts_its_container(play_either, image, tmp_path):
    async def story(bench):
        lasting = {"anonymous_volumes_dir": str(tmp_path / "anonymous")}
        await output(bench, "echo row > /srv/db/table", lasting, image=image)
        assert [file.read_text() for file in tmp_path.glob("anonymous/**/table")] == ["row\n"]

    play_either(story)


@pytest.mark.long
def test_a_read_only_volume_is_populated(play, image, volume):
    async def story(bench):
        mount = Mount(host_path=str(volume), task_path="/srv/db", populate=True, read_only=True)
        script = "touch /srv/db/x 2>/dev/null; ls /srv/db"
        assert await output(bench, script, {"mounts": (mount,)}, image=image) == "seed\n"

    play(story)


@pytest.mark.long
def test_a_volume_is_mounted_where_the_image_has_nothing(play, volume):
    async def story(bench):
        mount = Mount(host_path=str(volume), task_path="/new", populate=True)
        await output(bench, "touch /new/file", {"mounts": (mount,)})
        assert (volume / "file").exists()

    play(story)


def test_a_named_volume_gets_the_options_of_its_driver(podman_engine, client, volume, tmp_path):
    driver = {"name": "local", "options": {"type": "none", "o": "bind", "device": str(volume)}}
    mount = {"source": "share", "target": "/share", "volume_options": {"driver_config": driver}}

    async def story(bench):
        for name in ("first", "second"):
            await output(bench, f"touch /share/{name}", mount=[mount])
        assert sorted(file.name for file in volume.iterdir()) == ["first", "second"]
        with pytest.raises(DriverError, match="needs a name"):
            await bench.driver.start(bench.task(shell("true", mount=[mount | {"source": ""}])))

    play_as_docker(podman_engine, tmp_path, story, volumes={"enabled": True})
    client.remove_volume("share")


@pytest.mark.parametrize(("options", "mode"), [({"size": 2**20}, "1777"), ({"mode": 0o700}, "700")])
def test_a_tmpfs_has_the_mode_that_docker_gives_it(podman_engine, tmp_path, options, mode):
    async def story(bench):
        mount = {"type": "tmpfs", "target": "/cache", "tmpfs_options": options}
        assert await output(bench, "stat -c %a /cache", mount=[mount]) == f"{mode}\n"

    play_as_docker(podman_engine, tmp_path, story)


def test_the_path_in_the_container_cannot_name_another_source(play_either, volume, tmp_path):
    async def story(bench):
        mount = Mount(host_path=str(volume), task_path=f"/data,src={tmp_path}")
        with pytest.raises(DriverError, match="has a comma"):
            await bench.driver.start(bench.task(shell("true"), mounts=(mount,)))

    play_either(story)


def test_the_folders_of_an_overlay_are_host_paths(play, volume, tmp_path):
    (tmp_path / "work").mkdir()
    overlay = f"local:/data:O,upperdir={volume},workdir={tmp_path / 'work'}"

    async def story(bench):
        with pytest.raises(DriverError, match=r"volumes \{ enabled = true \}"):
            await bench.driver.start(bench.task(shell("true", volumes=[overlay])))

    play(story)
