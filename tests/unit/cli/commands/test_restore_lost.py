"""`volume restore -lost` replaces no data of a machine that is only rebooting."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.volume import BackupPolicy, DynamicVolume

VOLUME = DynamicVolume(id="a" * 36, name="pg", node_id="n", backup=BackupPolicy(target="offsite"))
LOST = api.VolumeSummary(volume=VOLUME, node_name="m1", is_lost=True)


@pytest.mark.parametrize(
    ("at_first", "at_its_turn", "why"),
    [
        (replace(LOST, is_shut_down=True), LOST, "may only be rebooting"),
        (LOST, replace(LOST, is_lost=False), "is up again"),
    ],
)
def test_the_volume_of_a_rebooting_node_is_left_alone(agent, encamp, at_first, at_its_turn, why):
    def summaries(request):
        summary = at_its_turn if agent.called(api.VOLUME_GET) else at_first
        return api.VolumeSummariesResponse(summaries=(summary,))

    agent.on(api.VOLUME_SUMMARIES, summaries)
    agent.on(api.REPOSITORY_LIST, lambda request: api.RepositoryListResponse())
    agent.on(api.VOLUME_GET, lambda request: api.VolumeResponse(volume=VOLUME))
    result = encamp("volume", "restore", "-lost", "-force")
    assert result.code == 1 and why in result.err
    assert not agent.called(api.VOLUME_RESTORE)
