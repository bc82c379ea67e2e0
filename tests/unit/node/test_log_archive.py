"""The files of the log archive."""

import os

import pytest

from daemon.model.monitoring.log_archive import ArchivedLogs
from daemon.node.logs.archive import LogArchive

DAY_NS = 24 * 3600 * 10**9
LOGS = ArchivedLogs(
    alloc_id="a1",
    namespace="default",
    job_id="web",
    top_job_id="web",
    group="g",
    create_index=1,
    ended_ns=DAY_NS,
)


@pytest.fixture
def folder(tmp_path):
    (made := tmp_path / "a1/alloc/logs").mkdir(parents=True)
    (made / "t.stdout.0").write_text("output")
    return made


def opened(tmp_path):
    archive = LogArchive(tmp_path, 1 << 20)
    archive.load()
    return archive


def test_logs_stay_for_seven_days(tmp_path, folder):
    opened(tmp_path).add(LOGS, ["t"])
    for day, is_kept in ((8, True), (9, False)):
        opened(tmp_path).expire(day * DAY_NS)
        assert (tmp_path / ".logs/a1/t.stdout.0").exists() is is_kept


def test_only_regular_logs_of_the_tasks_are_kept(tmp_path, folder):
    (folder / "t.stderr.0").symlink_to("/etc/passwd")
    os.mkfifo(folder / "t.stderr.1")
    for name in ("record.json", "other.stdout.0"):
        (folder / name).write_text("forged")
    opened(tmp_path).add(LOGS, ["t"])
    assert opened(tmp_path).get("a1").streams == (("t", "stdout"),)
    assert sorted(os.listdir(tmp_path / ".logs/a1")) == ["record.json", "t.stdout.0"]


@pytest.mark.parametrize("left", [b"", b'{"logs'])
def test_a_record_that_a_power_loss_has_cut_off_is_made_again(tmp_path, folder, left):
    opened(tmp_path).add(LOGS, ["t"])
    for name in ("a1/record.json", "gaps.json"):
        (tmp_path / ".logs" / name).write_bytes(left)
    opened(tmp_path).add(LOGS, ["t"])
    assert opened(tmp_path).get("a1").streams
