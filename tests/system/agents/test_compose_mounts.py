"""What the services of a Compose project write stays at its path, whatever happens to the project."""

import json
import os
import random
import re
import shutil
from contextlib import closing

import pytest

from tests.support.banks import bank
from tests.support.engine import api
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX, busybox_tar, ensure_busybox, import_image
from tests.system.docs.test_compose_page import (
    agent,
    make_agent,
    private_engine,
    private_runtime_directory,
    pytestmark,
)

__all__ = ["agent", "make_agent", "private_engine", "private_runtime_directory", "pytestmark"]

#: each mount, and the file to which the service appends.
MOUNTS = {
    "./app.db:/app.db": "/app.db",
    "./settings:/settings": "/settings/log",
    "./empty:/empty": "/empty/log",
    "named:/named": "/named/log",
    "./settings/inner:/inner": "/inner/log",
    "./large:/large": "/large/log",
    "/anonymous": "/anonymous/log",
}
IDLE = {"image": BUSYBOX, "command": "sleep 9999", "stop_signal": "SIGKILL", "restart": "always"}


class Project:
    def __init__(self, agent, engine, folder, mounts=tuple(MOUNTS)):
        with closing(api(engine.endpoint)) as client:
            ensure_busybox(client)
        self.agent, self.folder, self.mounts = agent, folder, list(mounts)
        self.service, self.version, self.settings, self.others = "app", 0, {}, {}
        self.written = {MOUNTS[mount]: "" for mount in mounts}
        for name in ("settings", "empty", "large"):
            (folder / name).mkdir(parents=True)
        (folder / "app.db").write_text("")
        (folder / "settings/app.conf").write_text("0")
        (folder / "large/blob").write_bytes(bytes(600_000))

    def file(self):
        own = IDLE | {"volumes": self.mounts, "environment": {"VERSION": self.version}}
        services = {self.service: own} | self.others
        whole = {
            "name": "shop",
            "x-encamp": self.settings,
            "services": services,
            "volumes": {"named": {}, "newer": {}},
            "secrets": {"key": {"file": "key"}},
        }
        (self.folder / "compose.yaml").write_text(json.dumps(whole))
        return str(self.folder / "compose.yaml")

    def run(self, *options, check=True):
        return self.agent.run("job", "run", *options, self.file(), limit_s=120, check=check)

    def shell(self, script, service=""):
        words = ("alloc", "exec", "-job", "shop", "-group", service or self.service, "sh", "-c", script)
        return wait_for(
            "the service", lambda: not (done := self.agent.run(*words, check=False)).returncode and done
        ).stdout

    def check_and_write(self, word):
        script = "".join(f"echo -n {word}, >>{path}; cat {path}; echo;" for path in self.written)
        self.written = {path: f"{text}{word}," for path, text in self.written.items()}
        assert dict(zip(self.written, self.shell(script).split(), strict=True)) == self.written

    # what users do

    def update(self):
        self.version += 1
        self.run()

    def restart(self):
        self.agent.run("job", "restart", "-yes", "shop", limit_s=120)

    def purge(self):
        self.agent.run("job", "stop", "-purge", "shop", limit_s=60)
        self.run()

    def collect(self):
        self.agent.run("job", "stop", "shop", limit_s=60)
        self.agent.run("system", "gc")
        self.settings = {"in_place": False}
        self.run()

    def edit(self):
        (self.folder / "settings/app.conf").write_text(text := f"edit {self.version}")
        self.update()
        assert self.shell("cat /settings/app.conf") == text

    def run_elsewhere(self):
        """From a checkout that has none of the data."""
        home, self.folder = self.folder, self.agent.directory / f"checkout{self.version}"
        self.folder.mkdir()
        self.update()
        self.folder = home

    def rename(self):
        self.service += "x"
        if "/anonymous" in self.mounts:
            assert "-discard" in self.run(check=False).stderr
            self.written["/anonymous/log"] = ""
            self.run("-discard")
        else:
            self.run()

    def set_directory(self):
        self.settings = {"directory": "/srv/elsewhere"}
        refused = self.run(check=False)
        assert refused.returncode == 1 and "-discard" in refused.stderr
        self.settings = {}


ACTIONS = ["update", "restart", "purge", "edit", "run_elsewhere", "rename", "set_directory"]


@pytest.mark.parametrize("seed", bank([0], range(1, 6)))
def test_no_written_byte_disappears(agent, private_engine, tmp_path, seed):
    is_in_place = bool(seed % 2)
    project = Project(agent, private_engine, tmp_path / ("stacks/shop" if is_in_place else "shop"))
    project.run()
    project.check_and_write("first")
    for action in random.Random(seed).sample(ACTIONS, len(ACTIONS)):
        getattr(project, action)()
        project.check_and_write(action)
    assert (project.folder / "app.db").read_text() == (project.written["/app.db"] if is_in_place else "")
    assert project.shell("wc -c </large/blob") == "600000\n"


@pytest.mark.long
def test_a_file_that_both_sides_have_changed_needs_a_choice(agent, private_engine, tmp_path):
    project = Project(agent, private_engine, tmp_path / "shop", list(MOUNTS)[:3])
    for name in ("app.db", "empty"):
        os.chown(project.folder / name, 1000, 1001)
        (project.folder / name).chmod(0o750)
    project.run()
    assert project.shell("stat -c '%u:%g %a' /app.db /empty") == "1000:1001 750\n" * 2
    for winner in ("service", "folder"):
        project.shell("echo -n service >/app.db")
        (project.folder / "app.db").write_text(f"folder, for {winner}")
        assert "app.db. Choose" in project.run(check=False).stderr
        project.run("-prefer", winner)
        assert project.shell("cat /app.db").startswith(winner)
    assert [each.read_text() for each in agent.data_dir.glob("host_volumes/*/previous/*/data")] == ["service"]


@pytest.mark.long
def test_a_new_file_needs_a_choice_once_the_service_has_written(agent, private_engine, tmp_path):
    project = Project(agent, private_engine, tmp_path / "shop", ["./settings:/settings"])
    project.run()
    (project.folder / "settings/app.db").write_text("first rows")
    project.run()
    project.shell("echo more >>/settings/app.db")
    (project.folder / "settings/app.db-wal").write_text("stale")
    refused = project.run(check=False)
    assert refused.returncode == 1 and "settings/app.db-wal would be added" in refused.stderr
    project.run("-prefer", "service")
    (project.folder / "settings/wanted").write_text("new")
    project.run("-prefer", "folder")
    assert project.shell("ls /settings").split() == ["app.conf", "app.db", "wanted"]


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")
@pytest.mark.parametrize("folder", ["stacks/shop", "shop"])
def test_a_project_is_backed_up_and_restored_as_a_whole(agent, private_engine, tmp_path, folder):
    (tmp_path / "backups").mkdir()
    agent.run(
        "backup-target", "apply", agent.job(f'name = "nas"\nrepository = "{tmp_path}/backups"\nlocal = true')
    )
    project = Project(agent, private_engine, tmp_path / folder)
    project.run()
    project.settings = {"backup": {"target": "nas", "cron": "0 3 1 1 *", "keep": {"last": 3}}}
    project.run()
    project.check_and_write("saved")
    agent.run("volume", "backup", "-job", "shop", limit_s=300)
    saved = project.written
    project.check_and_write("later")
    project.mounts.append("newer:/newer")
    project.run()
    assert (
        "-exclude" in agent.run("volume", "restore", "-yes", "-job", "shop", limit_s=300, check=False).stderr
    )
    agent.run("volume", "restore", "-yes", "-job", "shop", "-exclude", "shop-newer", limit_s=300)
    project.written = saved
    project.check_and_write("restored")
    project.update()
    project.check_and_write("updated")
    assert (project.folder / "app.db").read_text() == ("" if folder == "shop" else "saved,later,")

    (project.folder / "new.conf").write_text("new")
    project.mounts.append("./new.conf:/new.conf:ro")
    refusal = project.run(check=False).stderr
    if folder == "shop":
        assert project.shell("cat /new.conf") == "new"
    else:
        assert "would not reach" in refusal


@pytest.mark.long
@pytest.mark.parametrize("outer", ["named", "settings", "empty"])
def test_a_new_mount_below_another_hides_no_files_unasked(agent, private_engine, tmp_path, outer):
    project = Project(agent, private_engine, tmp_path / "shop")
    project.run()
    project.shell(f"mkdir /{outer}/uploads && echo mine >/{outer}/uploads/file")
    project.mounts.append(f"newer:/{outer}/uploads")
    assert "would hide the data" in project.run(check=False).stderr
    project.mounts[-1] = f"newer:/{outer}/unused"
    project.run()


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")
def test_a_backup_says_that_it_lacks_the_data_behind_a_link(agent, private_engine, tmp_path):
    (tmp_path / "backups").mkdir()
    agent.run(
        "backup-target", "apply", agent.job(f'name = "nas"\nrepository = "{tmp_path}/backups"\nlocal = true')
    )
    project = Project(agent, private_engine, tmp_path / "stacks/shop", ["./empty:/empty"])
    project.settings = {"backup": {"target": "nas"}}
    project.run()
    assert (
        "never backed up"
        in agent.run("volume", "restore", "-yes", "-job", "shop", check=False, limit_s=300).stderr
    )
    (project.folder / "empty").symlink_to((project.folder / "empty").rename(tmp_path / "stacks/disk"))
    assert "lacks the data of empty" in agent.run("volume", "backup", "-job", "shop", limit_s=300).stderr


@pytest.mark.long
def test_no_other_source_takes_the_place_of_data_unasked(agent, private_engine, tmp_path):
    project = Project(agent, private_engine, tmp_path / "shop", ["named:/named"])
    with closing(api(private_engine.endpoint)) as client:
        import_image(client, "store:1", busybox_tar(), ["VOLUME /data"])
    store = project.others["store"] = IDLE | {"image": "store:1"}
    project.run()
    project.shell("touch /data/row", "store")
    store["volumes"] = ["./empty:/data"]
    assert 'hide the data at /data of "store"' in project.run(check=False).stderr
    agent.run("job", "stop", "-purge", "shop", limit_s=60)
    project.mounts = ["./empty:/named"]
    project.others = {"renamed": store}
    refusal = project.run(check=False).stderr
    assert '"shop-named"' in refusal and '"shop.store.anonymous"' in refusal
    project.run("-discard")


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")
def test_links_and_a_replaced_folder_do_not_stop_a_project_in_place(agent, private_engine, tmp_path):
    (tmp_path / "backups").mkdir()
    agent.run(
        "backup-target", "apply", agent.job(f'name = "nas"\nrepository = "{tmp_path}/backups"\nlocal = true')
    )
    project = Project(agent, private_engine, tmp_path / "stacks/shop", ["./empty:/empty"])
    folder = project.folder
    (tmp_path / "stacks/shared").write_text("shared")
    (folder / "near").symlink_to("../shared")
    (folder / "far").symlink_to(tmp_path / "backups")
    (folder / "own").symlink_to(folder / "settings")
    project.mounts += ["./near:/near:ro", "./own:/own"]
    project.settings = {"backup": {"target": "nas"}}
    project.run()

    project.mounts.append("./far:/far")
    assert "sudo encamp node allow " in project.run(check=False).stderr
    project.mounts.pop()
    shutil.copytree(folder.rename(folder.with_name("old")), folder, symlinks=True)
    project.version += 1
    assert "volume accept" in project.run(check=False).stderr
    assert project.shell("echo -n $VERSION") == "0"
    agent.run("job", "stop", "shop", limit_s=60)
    agent.run("volume", "accept", "shop..folder")
    project.run()

    agent.run("volume", "backup", "-job", "shop", limit_s=300)
    for _ in range(2):
        project.shell("echo later >/own/app.conf")
        agent.run("volume", "restore", "-yes", "-job", "shop", limit_s=300)
        assert project.shell("cat /near /own/app.conf") == "shared0"


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")
def test_backups_outlast_another_project_and_the_deletion_of_the_volumes(agent, private_engine, tmp_path):
    (tmp_path / "backups").mkdir()
    agent.run(
        "backup-target", "apply", agent.job(f'name = "nas"\nrepository = "{tmp_path}/backups"\nlocal = true')
    )
    project = Project(agent, private_engine, tmp_path / "shop", ["named:/named", "/anonymous"])
    project.settings = {"backup": {"target": "nas", "keep": {"last": 30}}}
    project.run()
    project.check_and_write("saved")
    agent.run("volume", "backup", "-job", "shop", limit_s=300)
    reader = {
        "name": "reader",
        "x-encamp": {"backup": {"target": "nas", "cron": "never", "keep": {"last": 1}}},
        "services": {"app": IDLE | {"volumes": ["theirs:/named:ro"]}},
        "volumes": {"theirs": {"name": "shop-named"}},
    }
    said = agent.run("job", "run", agent.job(json.dumps(reader), "compose.yaml"), limit_s=120)
    assert "keeps its backup block" in said.stderr
    assert agent.json("volume", "status", "-json", "shop-named")["Backup"]["Keep"] == {"last": 30}

    snapshot = re.search(r"(?m)^[0-9a-f]{8}\b", agent.run("volume", "backups", "shop-named").stdout)[0]
    for job in ("reader", "shop"):
        agent.run("job", "stop", "-purge", job, limit_s=60)
    for volume in ("shop-named", "shop.app.anonymous"):
        agent.run("volume", "delete", "-yes", volume, limit_s=60)
    project.run()
    agent.run("volume", "restore", "-yes", "-job", "shop", "-snapshot", snapshot, limit_s=300)
    project.check_and_write("restored")


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")
def test_anonymous_volumes_without_data_hinder_no_rename_and_no_restore(agent, private_engine, tmp_path):
    (tmp_path / "backups").mkdir()
    agent.run(
        "backup-target", "apply", agent.job(f'name = "nas"\nrepository = "{tmp_path}/backups"\nlocal = true')
    )
    project = Project(agent, private_engine, tmp_path / "shop", ["named:/named"])
    project.settings = {"backup": {"target": "nas"}}
    store = IDLE | {"volumes": ["/data"]}
    project.others = {"web": IDLE, "store": store}
    project.run()

    def volumes_in_refusal():
        return re.findall(r'"shop\.(\w+)\.anonymous"', project.run(check=False).stderr)

    # a running service may yet write to an empty folder, for example when it is stopped
    project.others = {"site": IDLE, "depot": store}
    assert volumes_in_refusal() == ["store"]
    project.others = {"site": IDLE, "store": store}
    project.run()
    project.shell("touch /data/row", "store")
    project.check_and_write("saved")
    agent.run("volume", "backup", "-job", "shop", limit_s=300)
    agent.run("volume", "restore", "-yes", "-job", "shop", limit_s=300)
    project.check_and_write("restored")

    agent.run("job", "stop", "-purge", "shop", limit_s=60)
    project.others = {"web2": IDLE, "depot": store}
    assert volumes_in_refusal() == ["store"]
