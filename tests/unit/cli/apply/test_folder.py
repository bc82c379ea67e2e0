"""What `apply` makes of the Compose files in a folder."""

import pytest

from daemon.cli.apply.folder import Folder
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.console import Console
from daemon.model.errors import InvalidInput


@pytest.mark.parametrize("stem", ["compose", "shop.compose"])
def test_a_project_must_say_whether_its_override_file_counts(tmp_path, stem):
    def environment(settings):
        (tmp_path / f"{stem}.yaml").write_text(f"services: {{web: {{image: a}}}}\nx-encamp: {settings}")
        [declared] = Folder(tmp_path, Settings(), Console(), {}, "global").read()
        return declared.job.task("web", "web").env

    (tmp_path / f"{stem}.override.yaml").write_text("services: {web: {environment: [DEBUG=1]}}")
    with pytest.raises(InvalidInput, match="say whether it counts"):
        environment("{}")
    assert not environment("{override: false}")
    assert environment("{override: true}") == {"DEBUG": "1"}
