"""What Terraform needs of the routes that create CSI volumes."""

from types import SimpleNamespace

import pytest

from daemon.http.routes import csi
from daemon.model.errors import InvalidInput
from daemon.nomad_json.csi import wanted_volume

BLOCK = {"AccessMode": "multi-node-multi-writer", "AttachmentMode": "block-device"}
FILES = {"AccessMode": "single-node-writer", "AttachmentMode": "file-system"}


@pytest.mark.parametrize(
    "volume", [{"RequestedCapabilities": [BLOCK]}, {"SnapshotID": "s"}, {"ID": "resized"}]
)
async def test_a_final_refusal_says_so(volume):
    async def ask(*_, **__):
        raise InvalidInput("encamp cannot resize it")

    exchange = SimpleNamespace(require_body=lambda: {"Volumes": [volume]}, query={}, warnings=[], ask=ask)
    with pytest.raises(csi.HttpError, match="validation: "):
        await csi._put(exchange, register=False)


def test_a_block_device_beside_a_file_system_is_left_out():
    warnings = []
    volume, _ = wanted_volume({"RequestedCapabilities": [BLOCK, FILES]}, warnings, register=False)
    assert volume.access_modes == ("single-node-writer",) and "left out" in warnings[0]
