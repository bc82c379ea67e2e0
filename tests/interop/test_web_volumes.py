"""The web UI's pages of volumes in headless Chromium, against real agents and restic."""

import shutil
from pathlib import Path

import pytest

from tests.interop.test_web_page import (
    admin,
    confirm,
    follow,
    job,
    open_cluster,
    press,
    shows,
    team_token,
    with_acls,
)
from tests.support.harness import wait_for

pytestmark = [pytest.mark.long, pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")]

NAMES = ("pg", "wal")
BACKUP = 'backup { target = "nas" }'


@pytest.fixture
def cluster(tmp_path):
    """Two nodes, and a job with two volumes."""
    cluster = open_cluster(tmp_path, 2)

    def apply(command, text):
        (tmp_path / "file.hcl").write_text(text)
        done = cluster.run(*command.split(), str(tmp_path / "file.hcl"))
        assert done.returncode == 0, done.stderr

    try:
        cluster.start()
        wait_for("the nodes", lambda: cluster.ready_nodes() == 2, 60)
        (tmp_path / "nas").mkdir()
        apply("backup-target apply", f'name = "nas"\nrepository = "{tmp_path}/nas"\nlocal = true')
        node = next(each["ID"] for each in cluster.read("node", "status", "-json") if each["Name"] == "node1")
        for name in NAMES:
            apply("volume create", f'name = "{name}"\nnode_id = "{node}"\n{BACKUP}')
        blocks = "\n".join(f'volume "{name}" {{\ntype = "host"\nsource = "{name}"\n}}' for name in NAMES)
        apply("job run", job("db", group=blocks).replace("canary           = 1", ""))
        yield cluster
    finally:
        cluster.stop()


@pytest.mark.timeout(300)
def test_an_application_is_backed_up_restored_once_and_moved(cluster, page):
    def files():
        return [Path(cluster.read("volume", "status", "-json", name)["HostPath"], "data") for name in NAMES]

    def finishes(kind):
        page.expect(page.locator("main")).to_contain_text(f"The {kind} finished", timeout=120_000)

    urls = []
    page.on("request", lambda request: urls.append(request.url))
    for file in files():
        file.write_text("good")
    page.goto(cluster.run("ui", "-show-url").stdout.strip())
    follow(page, "Volumes")
    shows(page, "never")
    follow(page, "pg")
    confirm(page, "Back up")
    finishes("backup")
    shows(page, "this one")

    for file in files():
        file.write_text("bad")
    press(page, "Restore")
    shows(page, "Replace the data of pg, wal on node node1?", "dialog")
    press(page, "Cancel")
    confirm(page, "Restore")
    shows(page, "The restore is in progress")
    page.reload()
    finishes("restore")
    assert sum("/restore" in url for url in urls) == 1

    confirm(page, "Move", "node2")
    finishes("move")
    shows(page, "node2")
    assert [file.read_text() for file in files()] == ["good", "good"]


@with_acls
def test_a_reader_sees_a_failed_backup_and_can_change_nothing(agent, page, tmp_path):
    token = team_token(agent, 'namespace "shop" { capabilities = ["host-volume-read"] }')
    admin(agent, "var", "put", "nas", "AWS_ACCESS_KEY_ID=id")
    (tmp_path / "nas").mkdir()
    target = f'name = "nas"\nrepository = "{tmp_path}/nas"\nlocal = true\nsecrets = "nas"'
    admin(agent, "backup-target", "apply", "-", stdin=target)
    admin(agent, "var", "purge", "nas")
    admin(agent, "volume", "create", "-namespace", "shop", "-", stdin=f'name = "pg"\n{BACKUP}')
    admin(agent, "volume", "backup", "-namespace", "shop", "-detach", "pg")
    page.goto(f"http://{agent.http}/ui/volumes")
    page.get_by_label("Token").fill(token)
    press(page, "Sign in")
    shows(page, "backup problem")
    follow(page, "pg")
    shows(page, "The backup failed")
    for name in ("Back up", "Move"):
        page.expect(page.get_by_role("button", name=name, exact=True)).to_have_count(0)
