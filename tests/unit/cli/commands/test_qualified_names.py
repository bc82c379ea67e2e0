"""A name that a list or a UI shows as `web@shop` means the same as `-namespace shop web`."""

import pytest

from tests.support.banks import sample
from tests.support.jobs import service
from tests.support.uploadkit import servers

__all__ = ["servers"]

OTHERS = [
    "job rehearse -status",
    "volume backup -job",
    "volume restore -job",
    "volume delete -superseded -job",
    "volume release -host-paths",
    "job history",
    "job outdated",
    "env list",
]


@pytest.mark.parametrize("command", sample(["rollback -dry-run"], OTHERS))
def test_a_command_takes_the_name_with_its_namespace(servers, encamp, tmp_path, command):
    servers.start().add_namespace("shop")
    (tmp_path / "web.hcl").write_text(service("web"))
    assert encamp("job", "run", "-detach", "-namespace", "shop", str(tmp_path / "web.hcl")).code == 0
    plain = encamp(*command.split(), "web", "-namespace", "shop")
    assert encamp(*command.split(), "web@shop") == plain
