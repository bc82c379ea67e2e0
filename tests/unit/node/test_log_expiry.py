"""When archived logs expire, and when they make room."""

import time
from types import SimpleNamespace

import pytest

from daemon.api.log_archive import LogOwnersResponse
from daemon.config.settings import ClientSettings
from daemon.model.monitoring.log_archive import ArchivedLogs, JobLogs
from daemon.node.gc import DiskUse, must_give_up_logs
from daemon.node.logs.archive import LogArchive
from daemon.node.logs.retention import LogRetention

DAY_NS = 86_400 * 10**9


@pytest.mark.parametrize(("node_days", "server_days", "is_kept"), [(8, 0, True), (0, 8, True), (8, 8, False)])
async def test_one_wrong_clock_deletes_nothing(tmp_path, node_days, server_days, is_kept):
    ended_ns = time.time_ns() - node_days * DAY_NS
    job = {"namespace": "default", "job_id": "j"}
    archive = LogArchive(tmp_path, 1 << 20)
    archive.add(
        ArchivedLogs(alloc_id="a", top_job_id="j", group="g", create_index=2, ended_ns=ended_ns, **job), ()
    )

    async def call(*arguments, **options):
        return LogOwnersResponse(
            owners=(JobLogs(first_index=1, **job),), wall_ns=ended_ns + server_days * DAY_NS
        )

    await LogRetention(archive, {}).remove_unwanted(
        SimpleNamespace(node_id="n", secret_id="s"), SimpleNamespace(call=call)
    )
    assert (tmp_path / ".logs/a").exists() == is_kept


@pytest.mark.parametrize(
    ("use", "archive_mb", "is_given_up"),
    [
        (DiskUse(disk_percent=79, free_bytes=1 << 30), 900, False),
        (DiskUse(disk_percent=83, free_bytes=1 << 30), 900, True),
        (DiskUse(disk_percent=83, free_bytes=1 << 30), 12, False),
        (DiskUse(disk_percent=99, free_bytes=50 << 20), 12, True),
        (DiskUse(inode_percent=90, free_bytes=1 << 30), 12, True),
    ],
)
def test_logs_are_given_up_only_if_that_makes_a_difference(use, archive_mb, is_given_up):
    assert must_give_up_logs(use, ClientSettings(), archive_mb << 20) == is_given_up
