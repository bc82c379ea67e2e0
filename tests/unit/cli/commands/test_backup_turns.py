"""A backup on request waits for the one that is under way."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.errors import Conflict
from daemon.model.storage.snapshots import BackupWriter
from daemon.model.storage.volume import BACKUP, DynamicVolume, Step, VolumeOperation


@pytest.mark.parametrize("is_scheduled", [True, False])
def test_it_waits_and_then_takes_its_own(agent, encamp, is_scheduled):
    running = VolumeOperation(id="o", kind=BACKUP, steps=(Step.PAUSED_BACKUP,), is_scheduled=is_scheduled)

    def is_busy():
        return len(agent.called(api.VOLUME_GET)) < 3

    def get(_):
        operation = running if is_busy() else replace(running, steps=())
        return api.VolumeResponse(volume=DynamicVolume(id="v", name="pg", node_id="n", operation=operation))

    def back_up(_):
        if is_busy():
            raise Conflict("busy")
        return api.Empty()

    agent.on(api.VOLUME_GET, get)
    agent.on(api.VOLUME_BACKUP, back_up)
    agent.on(api.REPOSITORY_LIST, api.REPOSITORY_LIST.response(writer=BackupWriter(id="w")))
    result = encamp("volume", "backup", "pg")
    assert result.code == 0 and "Waiting for the" in result.out, result
    assert len(agent.called(api.VOLUME_BACKUP)) == 1
