"""Data returns to the paths at which services and their owners know it, with real containers and real restic."""

import json
import re
import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.disks import disk
from tests.support.engine import api
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX, ensure_busybox
from tests.system.docs.test_compose_page import make_agent, private_engine, private_runtime_directory

__all__ = ["make_agent", "private_engine", "private_runtime_directory"]
pytestmark = [
    pytest.mark.root,
    pytest.mark.docker,
    pytest.mark.timeout(400),
    pytest.mark.skipif(not shutil.which("restic"), reason="needs restic"),
]

IDLE = {"image": BUSYBOX, "command": "sleep 9999", "stop_signal": "SIGKILL", "restart": "always"}
BACKUP = {"backup": {"target": "nas"}}
_AGENT = """
name = "%(name)s"
client {
  host_volume_roots = ["%(root)s"]
  %(client)s
}
plugin "docker" {
  config {
    endpoint = "%(endpoint)s"
    volumes { allowed_paths = %(allowed)s }
  }
}
"""
_GROUP = """
group "%(name)s" {
  volume "data" { source = "%(name)s" }
  task "writer" {
    driver      = "docker"
    kill_signal = "SIGKILL"
    config {
      image = "%(image)s"
      args  = ["sh", "-c", "echo %(version)s >/data/row; exec sleep 9999"]
    }
    volume_mount {
      volume      = "data"
      destination = "/data"
    }
  }
}
"""


class Home:
    """One machine, whose projects and data are below `root`."""

    def __init__(self, make_agent, engine, place):
        with closing(api(engine.endpoint)) as client:
            ensure_busybox(client)
        self._make_agent, self._engine = make_agent, engine
        self._inside = ("nsenter", f"--net=/proc/{engine._pid('dockerd')}/ns/net")
        subprocess.run([*self._inside, "ip", "link", "set", "lo", "up"], check=True)
        self.root = place / "srv"
        self.folder = self.root / "photos"
        self.folder.mkdir(parents=True)
        (place / "backups").mkdir()
        self.agent = None
        self.agent = self.machine("m1")
        self.run("backup-target", "apply", self.agent.job(f'name = "nas"\nrepository = "{place}/backups"'))

    def machine(self, name, allowed=None):
        """The first one is the server too."""
        facts = {"name": name, "root": self.root, "endpoint": self._engine.endpoint, "client": ""}
        facts["allowed"] = json.dumps([str(self.root)] if allowed is None else allowed)
        if self.agent is not None:
            address = re.search(r"tcp://(127\.0\.0\.1:\d+)", self.agent.log.read_text())[1]
            facts["client"] = f'enabled = true\nservers = ["{address}"]\n'
            facts["client"] += (
                f'bridge_network_name = "{name}"\nbridge_network_subnet = "10.99.{name[1]}.0/24"'
            )
        agent = self._make_agent(_AGENT % facts, name=name, dev=self.agent is None)
        agent.prefix = self._inside
        agent.start()
        wait_for("the node", lambda: re.search(rf"{name} .* ready", agent.run("node", "status").stdout))
        return agent

    def lose(self, machine):
        machine.kill()
        machine.clean_up()
        with closing(api(self._engine.endpoint)) as client:
            for container in client.containers(all=True):
                client.remove_container(container["Id"], force=True)
        shutil.rmtree(self.root)
        self.root.mkdir()
        wait_for("the loss", lambda: "down" in self.run("node", "status"), 90)

    def run(self, *words, code=0):
        done = self.agent.run(*map(str, words), check=False, limit_s=200)
        assert done.returncode == code, f"{words}: {done.stdout}{done.stderr}\n{self.agent.tail()}"
        return done.stdout + done.stderr

    def deploy(self, mounts, *options, verb="job run", settings=BACKUP, code=0, **service):
        services = {"web": IDLE | {"volumes": mounts} | service, "cache": IDLE}
        whole = {"x-encamp": settings, "services": services, "volumes": {"named": {}}}
        (self.folder / "compose.yaml").write_text(json.dumps(whole))
        return self.run(*verb.split(), *options, self.folder / "compose.yaml", code=code)

    def register(self, path, name="m1"):
        block = 'backup {\ntarget = "nas"\nstop_tasks = true\n}'
        text = f'name = "pictures"\nnode_id = "{name}"\nhost_path = "{path}"\n{block}'
        self.run("volume", "register", self.agent.job(text))

    def shell(self, script):
        words = ("alloc", "exec", "-job", "photos", "-group", "web", "sh", "-c", script)

        def attempt():
            done = self.agent.run(*words, check=False)
            return not done.returncode and done

        return wait_for("the service", attempt).stdout.split()

    def volumes(self):
        return {volume["Name"]: volume for volume in self.agent.json("volume", "list", "-json")}


@pytest.fixture
def home(make_agent, private_engine, tmp_path):
    return Home(make_agent, private_engine, tmp_path)


def files_below(folder):
    return {str(path.relative_to(folder)) for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    "inner", ["pictures", pytest.param("", marks=pytest.mark.long)], ids=["folder", "whole-disk"]
)
def test_a_directory_that_is_mounted_by_its_path_gets_its_data_back_and_stays_backed_up(
    home, tmp_path, inner
):
    with disk(home.root / "disk", 64) as second:
        pictures = second.place / inner
        pictures.mkdir(exist_ok=True)
        home.deploy([f"{pictures}:/data"], settings={})
        home.register(pictures)
        start_time = "cut -d' ' -f22 /proc/1/stat"
        before_the_pause = home.shell(f"echo 1 >/data/one; echo 2 >/data/two; {start_time}")
        home.run("volume", "backup", "pictures")
        assert home.shell(f"{start_time}; rm /data/one; echo 3 >/data/three") != before_the_pause

        assert "-in-place" in home.run("volume", "restore", "pictures", code=1)
        home.run("volume", "restore", "-path", "one", "-to", tmp_path / "out", "pictures")
        assert (tmp_path / "out/one").read_text() == "1\n"
        assert "exists" in home.run(
            "volume", "restore", "-path", "one", "-to", tmp_path / "out", "pictures", code=1
        )

        home.run("volume", "restore", "-in-place", "-job", "photos")
        assert home.shell("cat /data/one /data/two; ls /data/three 2>/dev/null; echo 4 >/data/four") == [
            "1",
            "2",
        ]
        [previous] = (volume for volume in home.volumes().values() if volume["State"] == "superseded")
        assert files_below(Path(previous["HostPath"])) == {"two", "three"}
        assert previous["HostPath"].startswith(f"{second.place}/")

        home.run("volume", "backup", "pictures")
        home.run("volume", "restore", "-path", pictures / "four", "-to", tmp_path / "out", "pictures")
        assert (tmp_path / "out/four").read_text() == "4\n"
        assert re.search(r" 6 B +3 .* photos v0", home.run("volume", "backups", "pictures"))
        home.run("volume", "delete", "-superseded", "-job", "photos", "-yes")
        assert files_below(second.place / inner) == {"one", "two", "four"} and list(home.volumes()) == [
            "pictures"
        ]
        assert len(files_below(second.place)) == 3
        home.run("job", "stop", "photos")


def test_a_bad_upgrade_is_undone_with_its_data_and_the_projects_own_files_stay(home, tmp_path):
    def release(number, *options):
        # each start converts the data one way
        script = f"echo {number} >>/data/schema; exec sleep 9999"
        mounts = ["./data:/data", "./config:/config:ro", "named:/named"]
        home.deploy(mounts, *options, verb="deploy", command=["sh", "-c", script], ports=["2283:80"])

    (home.folder / "data/album").mkdir(parents=True)
    (home.folder / "config").mkdir()
    (home.folder / "config/app.conf").write_text("first")
    release(1, "-backup")
    home.shell("echo old >/named/row; echo sun >/data/album/beach; chown -R 7:8 /data/album")
    release(2, "-backup")
    home.shell("echo new >/named/row; rm -r /data/album")
    (home.folder / "config/app.conf").write_text("edited")
    compose_file = (home.folder / "compose.yaml").read_text()

    home.run("volume", "restore", "-path", "data/album", "-to", tmp_path / "out", "photos..folder")
    assert files_below(tmp_path / "out") == {"album/beach"}
    home.run("volume", "restore", "-path", "data/album/beach", "-to", tmp_path / "out", "photos..folder")
    assert {(path.stat().st_uid, path.stat().st_gid) for path in (tmp_path / "out").rglob("*")} == {(7, 8)}
    asked = home.run("rollback", "-with-data", "photos", code=1)
    assert "are given up" in asked and "-yes" in asked and home.shell("cat /named/row") == ["new"]
    assert "is up" in home.run("rollback", "-with-data", "-yes", "photos")
    assert home.shell("cat /named/row /data/album/beach /config/app.conf") == ["old", "sun", "edited"]
    assert set((home.folder / "data/schema").read_text().split()) == {"1"}
    assert (home.folder / "compose.yaml").read_text() == compose_file
    [previous] = home.root.glob("photos.encamp-*")
    assert files_below(previous) == {"data/schema"} and "2" in (previous / "data/schema").read_text()


@pytest.mark.long
def test_a_swap_that_fails_halfway_is_undone_before_the_service_starts(home):
    with disk(home.root / "disk", 64) as second:
        pictures = second.place / "pictures"
        pictures.mkdir()
        home.deploy([f"{pictures}:/data"], settings={})
        home.register(pictures)
        home.shell("echo old >/data/a; echo old >/data/z")
        home.run("volume", "backup", "pictures")
        home.shell("echo new >/data/a; echo new >/data/z")
        subprocess.run(["chattr", "+i", pictures / "z"], check=True)
        assert "its data is unchanged" in home.run("volume", "restore", "-in-place", "pictures", code=1)
        assert home.shell("cat /data/a /data/z") == ["new", "new"]
        wait_for("the removal of the copy", lambda: len(files_below(second.place)) == 2, 60)
        home.run("job", "stop", "photos")


@pytest.mark.long
@pytest.mark.parametrize("is_cancelled", [False, True])
def test_no_service_sees_half_a_swap_after_its_agent_was_killed(home, is_cancelled):
    home.run("node", "eligibility", "-disable", "m1")
    node = home.machine("m2")
    pictures = home.root / "pictures"
    pictures.mkdir()
    names = [f"{number:05}" for number in range(8000)]
    for name in names:
        (pictures / f"old{name}").touch()
    counting = "ls /data | cut -c1-3 | uniq -c >>/seen/starts; exec sleep 9999"
    home.deploy([f"{pictures}:/data", f"{home.root}/seen:/seen"], settings={}, command=["sh", "-c", counting])
    home.register(pictures, "m2")
    home.run("volume", "backup", "pictures")
    for name in names:
        (pictures / f"old{name}").rename(pictures / f"new{name}")
    home.run("volume", "restore", "-in-place", "-detach", "pictures")
    while (pictures / "new00100").exists():
        assert node.process.poll() is None
    node.kill()
    assert (pictures / "new07999").exists()
    if is_cancelled:
        home.run("volume", "cancel", "pictures")
    node.start()
    assert home.shell("ls /data | cut -c1-3 | uniq -c") in (
        ["8000", "new"],
        ["8000", "old"][: 2 * (not is_cancelled)],
    )
    assert set((home.root / "seen/starts").read_text().split()) <= {"8000", "old", "new"}


@pytest.mark.long
def test_a_project_that_names_a_lost_machine_returns_at_its_paths_on_another(home):
    home.run("node", "eligibility", "-disable", "m1")
    old = home.machine("m2")
    pictures = home.root / "disk/pictures"
    pictures.mkdir(parents=True)
    settings = BACKUP | {"node": "m2", "directory": str(home.folder)}
    home.deploy([f"{pictures}:/pictures", "./data:/data", "named:/named"], settings=settings)
    home.register(pictures, "m2")
    home.shell("echo 1 >/pictures/row; echo 2 >/data/row; echo 3 >/named/row")
    home.run("volume", "backup", "-job", "photos")
    home.lose(old)

    restore = ("volume", "restore", "-lost", "-force", "-node", "m3")
    new = home.machine("m3", allowed=[])
    assert "-yes" in home.run(*restore, "-in-place", code=1)
    assert "add -in-place" in home.run(*restore, "-yes", code=1)
    assert "allowed_paths" in home.run(*restore, "-in-place", "-yes", code=1)
    assert files_below(home.root) == set()
    new.stop()
    new.config.write_text(new.config.read_text().replace("paths = []", f'paths = ["{home.root}"]'))
    new.start()
    assert "write m3 instead of m2" in home.run(*restore, "-in-place", "-yes")
    assert home.shell("cat /pictures/row /data/row /named/row") == ["1", "2", "3"]
    assert files_below(home.root) == {"disk/pictures/row", "photos/compose.yaml", "photos/data/row"}
    home.run("cluster", "remove", "-yes", "m2")


@pytest.mark.long
def test_one_command_takes_the_newest_data_of_a_lost_machine(home):
    home.run("node", "eligibility", "-disable", "m1")
    home.machine("m2")
    home.deploy(["named:/named"], settings=BACKUP)
    home.shell("echo backup >/named/row")
    home.run("volume", "backup", "-job", "photos")
    home.shell("echo move >/named/row")
    doomed = home.machine("m3")
    home.run("volume", "move", "photos-named", "m3")
    home.shell("echo later >/named/row")
    home.lose(doomed)

    output = home.run("volume", "restore", "-lost", "-force")
    assert "which a move had left on m2. What was written after that is lost" in output
    assert home.shell("cat /named/row") == ["move"]
    home.run("volume", "backup", "-job", "photos")
    home.run("cluster", "remove", "-yes", "m3")


@pytest.mark.long
def test_a_link_to_another_disk_is_never_followed_and_its_advice_works(home):
    pictures = home.root / "pictures"
    pictures.mkdir()
    (home.folder / "media").symlink_to(pictures)
    logging = {"command": ["sh", "-c", "hostname >>/media/starts; exec sleep 9999"]}
    mounts = ["./data:/data", "named:/named"]
    assert f"write {pictures} in place" in home.deploy(["./media:/media", *mounts], **logging)
    home.register(pictures)
    home.shell("echo row >/data/row")
    assert "is a link to" in home.run("volume", "backup", "-job", "photos")
    assert "through the link" in home.run("volume", "backup", "pictures")
    assert "through the link" in home.run("volume", "restore", "-in-place", "pictures", code=1)
    starts = (pictures / "starts").read_text()
    assert "a rehearsal does not follow" in home.run("job", "rehearse", "photos", code=1)
    assert (pictures / "starts").read_text() == starts

    assert "warning" not in home.deploy([f"{pictures}:/media", *mounts], **logging)
    assert "link" not in home.run("volume", "backup", "-job", "photos")
    starts = (pictures / "starts").read_text()
    # the named volume has always been empty
    home.run("job", "rehearse", "photos")
    assert (pictures / "starts").read_text() == starts


@pytest.mark.long
def test_a_folder_that_the_backup_lacks_is_never_replaced_by_nothing(home):
    home.deploy(["./data:/data"], verb="deploy")
    home.shell("echo old >/data/row")
    home.deploy(["./data:/data", "./added:/added"], "-backup", verb="deploy")
    home.shell("echo new >/data/row; echo new >/added/row")
    assert "has no added" in home.run("volume", "restore", "-in-place", "-job", "photos")
    assert home.shell("cat /data/row /added/row") == ["old", "new"]
    home.run("job", "stop", "photos")
    (home.folder / "data").rename(home.folder / "storage")
    home.deploy(["./storage:/data"], "-discard", verb="deploy")
    assert "the backup has no storage" in home.run("job", "rehearse", "photos", code=1)
    assert "it lacks storage" in home.run("volume", "restore", "-in-place", "-job", "photos", code=1)
    assert home.shell("cat /data/row") == ["old"]


@pytest.mark.long
def test_the_backup_from_before_an_update_outlasts_the_retention(home):
    settings = {"backup": {"target": "nas", "cron": "never", "keep": {"last": 1}}}
    mounts = ["./config:/config:ro", "named:/named"]
    (home.folder / "config").mkdir()
    home.deploy(mounts, verb="deploy", settings=settings)
    home.shell("echo old >/named/row")
    home.deploy(mounts, "-backup", verb="deploy", settings=settings, command="sleep 8888")
    home.shell("echo new >/named/row")
    (home.folder / "config/app.conf").write_text("edited")
    home.run("volume", "backup", "-job", "photos")
    assert "Removed the old" in home.run("volume", "backup", "photos-named")
    home.run("rollback", "-with-data", "-yes", "photos")
    assert home.shell("cat /named/row /config/app.conf") == ["old", "edited"]


@pytest.mark.long
@pytest.mark.parametrize("was_restored", [True, False])
def test_the_steps_that_change_the_folder_of_a_project(home, was_restored):
    home.deploy(["./data:/data"])
    home.shell("echo old >/data/row")
    home.run("volume", "backup", "-job", "photos")
    if was_restored:
        assert "add -in-place" in home.run("volume", "restore", "-job", "photos", code=1)
        home.run("volume", "restore", "-yes", "-job", "photos")
        assert "has left its folder" in home.run("volume", "restore", "-in-place", "-job", "photos")
    home.shell("echo new >/data/row")
    home.run("job", "stop", "photos")
    if was_restored:
        shutil.copytree(home.volumes()["photos..folder"]["HostPath"], home.folder, dirs_exist_ok=True)
    else:
        (home.root / "moved").mkdir()
        home.folder = home.folder.rename(home.root / "moved/photos")
    home.run("volume", "delete", "-superseded", "-job", "photos", "-yes")
    home.run("volume", "delete", "photos..folder")
    home.deploy(["./data:/data"], "-discard", settings=BACKUP | {"directory": str(home.folder)})
    assert home.shell("cat /data/row; echo newer >/data/row") == ["new"]
    assert (home.folder / "data/row").read_text() == "newer\n"
    home.run("volume", "backup", "-job", "photos")


@pytest.mark.long
def test_a_restore_says_when_a_library_lands_on_the_system_disk(home):
    home.run("node", "eligibility", "-disable", "m1")
    old = home.machine("m2")
    with disk(home.root / "disk", 64) as second:
        pictures = second.place / "pictures"
        pictures.mkdir()
        home.deploy([f"{pictures}:/data"], settings={})
        home.register(pictures, "m2")
        home.shell("echo 1 >/data/row")
        home.run("volume", "backup", "pictures")
        home.run("job", "stop", "photos")
        gallery = {
            "name": "gallery",
            "services": {"web": IDLE | {"volumes": [f"{pictures}:/p:ro"], "scale": 0}},
        }
        (home.folder / "gallery.yaml").write_text(json.dumps(gallery))
        home.run("job", "run", home.folder / "gallery.yaml")
    home.lose(old)
    home.machine("m3")
    (pictures / "inbox").mkdir(parents=True)
    said = home.run("volume", "restore", "-force", "-in-place", "-node", "m3", "pictures")
    assert f"was on a disk at {second.place}, but none is mounted" in said
    assert f'job "gallery" reads {pictures} by its path' in said


@pytest.mark.long
def test_a_disk_inside_a_project_is_missed_and_no_advice_hides_data_below_it(home):
    home.run("node", "eligibility", "-disable", "m1")
    machine = home.machine("m2")
    with disk(home.folder / "media", 64) as second:
        second.place.chmod(0o777)
        home.deploy(["./media:/media"], settings=BACKUP | {"node": "m2", "directory": str(home.folder)})
        home.shell("echo 1 >/media/row")
        refusal = home.run("volume", "backup", "-job", "photos", code=1)
        assert "mount that disk outside" in refusal and "unmount" not in refusal
        home.run("job", "stop", "photos")
        machine.kill()
        second.unmount()
        machine.start()

        def folder():
            return next(
                volume for volume in home.volumes().values() if volume["HostPath"] == str(home.folder)
            )

        wait_for("the missing disk", lambda: folder()["State"] == "unavailable")
        assert f"had a disk at {second.place}" in home.run("volume", "status", folder()["ID"])
        home.run("volume", "backup", "-job", "photos", code=1)
        home.run("volume", "accept", folder()["ID"])
        wait_for("the accepted folder", lambda: folder()["State"] == "ready")


@pytest.mark.long
def test_a_fetched_folder_has_its_modes_owners_and_times(home, tmp_path):
    home.deploy(["./data:/data"])
    home.shell(
        "cd /data; mkdir -p album/raw; echo 1 >album/raw/one; chown -R 70:71 album; chmod 2750 album album/raw; "
        "chmod 4440 album/raw/one; touch -d @1000000 album album/raw"
    )
    home.run("volume", "backup", "-job", "photos")
    (name,) = (name for name, volume in home.volumes().items() if volume["HostPath"] == str(home.folder))
    home.run("volume", "restore", "-path", "data/album", "-to", tmp_path / "new/out", name)
    for inner in ("album", "album/raw"):
        status = (tmp_path / "new/out" / inner).stat()
        assert (status.st_mode & 0o7777, status.st_uid, status.st_gid, status.st_mtime) == (
            0o2750,
            70,
            71,
            1e6,
        )
    assert (tmp_path / "new/out/album/raw/one").stat().st_mode & 0o7777 == 0o440
    assert (tmp_path / "new").stat().st_uid == 70


@pytest.mark.long
def test_a_rehearsal_fails_when_one_of_several_volumes_has_lost_its_data(home):
    home.deploy(["./data:/data", "named:/named"])
    home.shell("echo 1 >/data/row; head -c 30000000 /dev/urandom >/named/library")
    home.run("volume", "backup", "-job", "photos")
    home.shell("echo nothing >/named/library")
    assert "far smaller" in home.run("volume", "backup", "-job", "photos")
    assert "far smaller" in home.run("job", "rehearse", "photos", code=1)


@pytest.mark.long
def test_the_advice_for_volumes_that_are_backed_up_apart_returns_the_data_of_that_version(home):
    def job(version):
        groups = "".join(
            _GROUP % {"name": name, "image": BUSYBOX, "version": version} for name in ("one", "two")
        )
        return home.agent.job(f'job "pair" {{\nupdate {{ min_healthy_time = "1s" }}\n{groups}}}')

    for name in ("one", "two"):
        text = f'name = "{name}"\nplugin_id = "mkdir"\nbackup {{ target = "nas" }}'
        home.run("volume", "create", home.agent.job(text))
    for version in ("1", "2"):
        home.run("job", "run", job(version))
        home.run("volume", "backup", "-job", "pair")
    refusal = home.run("rollback", "-yes", "-with-data", "pair", code=1)
    for command in re.findall("`encamp (.*?)`", refusal):
        home.run(*command.split())
    for name in ("one", "two"):
        assert Path(home.volumes()[name]["HostPath"], "row").read_text() == "1\n"


_REQUESTER = """
job "viewer" {
  group "g" {
    volume "data" { source = "pictures" }
    task "t" {
      %s
    }
  }
}
"""
_USES_THE_PATH = 'driver = "raw_exec"\nconfig {\ncommand = "sleep"\nargs = ["9999"]\n}'
_ONLY_READS = f"""
driver      = "docker"
kill_signal = "SIGKILL"
config {{
  image = "{BUSYBOX}"
  args  = ["sleep", "9999"]
}}
volume_mount {{
  volume      = "data"
  destination = "/data"
  read_only   = true
}}
"""


@pytest.mark.long
@pytest.mark.parametrize(
    ("task", "code", "content"),
    [(_USES_THE_PATH, 0, "first"), (_ONLY_READS, 1, "damaged")],
    ids=["no-mount", "read-only"],
)
def test_a_restore_succeeds_only_if_it_returns_data(home, task, code, content):
    photo = home.root / "pictures/photo"
    photo.parent.mkdir()
    photo.write_text("first")
    home.register(photo.parent)
    home.run("job", "run", home.agent.job(_REQUESTER % task))
    home.run("volume", "backup", "pictures")
    photo.write_text("damaged")

    home.run("volume", "restore", "-in-place", "pictures", code=code)
    assert photo.read_text() == content
