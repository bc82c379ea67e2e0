"""When a nightly backup that stops tasks is tried again."""

import pytest

from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.volume import BACKUP, DynamicVolume, VolumeOperation
from daemon.server.controllers.volumes.rules import backup_due_ns

MINUTE = 60 * 10**9
MIDNIGHT = 20_000 * 1440 * MINUTE
LOST = {"error": "in any words", "is_interrupted": True}


@pytest.mark.parametrize(
    ("failure", "is_scheduled", "tried", "now", "due"),
    [
        pytest.param(LOST, True, 0, 2, 15, id="an interruption"),
        pytest.param(LOST, True, 0, 40, 40, id="the node returns late"),
        pytest.param(LOST, True, 0, 600, 1440, id="never in the daytime"),
        pytest.param(LOST, True, 46, 47, 1440, id="not for ever"),
        pytest.param(LOST, False, 5, 6, 1440, id="a requested backup"),
        pytest.param({"error": "wrong password"}, True, 0, 2, 1440, id="a lasting cause"),
    ],
)
def test_minutes_after_midnight(failure, is_scheduled, tried, now, due):
    volume = DynamicVolume(
        id="v",
        name="data",
        node_id="n",
        backup=BackupPolicy(cron="0 0 * * *", stop_tasks=True),
        backup_tried_ns=MIDNIGHT + tried * MINUTE,
        operation=VolumeOperation(id="o", kind=BACKUP, is_scheduled=is_scheduled, **failure),
    )
    assert backup_due_ns(volume, MIDNIGHT + now * MINUTE) == MIDNIGHT + due * MINUTE
