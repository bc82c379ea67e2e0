"""`env set -file` takes the files that `deploy` takes."""

import pytest

from daemon.api import catalog as api
from daemon.api.env import EnvEntry
from daemon.cli.views.env import entries
from daemon.model.errors import InvalidInput


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_from_windows(agent, encamp, tmp_path, encoding):
    sent = []

    def change(request):
        sent.append(request)
        raise InvalidInput("enough")

    agent.on(api.ENV_CHANGE, change)
    (file := tmp_path / "prod.env").write_bytes("A=Grüße\r\nB=2\r\n".encode(encoding))
    assert "enough" in encamp("env", "set", "-new", "-file", str(file), "shop").err
    assert [request.values for request in sent] == [{"A": "Grüße", "B": "2"}]


@pytest.mark.parametrize("text", ["", "# only a comment\n\n"])
def test_a_file_without_assignments_is_named(agent, encamp, tmp_path, text):
    (file := tmp_path / "prod.env").write_text(text)
    assert "prod.env has no line of the form" in encamp("env", "set", "-file", str(file), "shop", "A=1").err


def test_a_no_break_space_gets_a_warning(agent, encamp, tmp_path):
    def change(request):
        raise InvalidInput("enough")

    agent.on(api.ENV_CHANGE, change)
    (file := tmp_path / "prod.env").write_text("A=1\nB=hunter2\u00a0b\n")
    said = encamp("env", "set", "-new", "-file", str(file), "shop").err
    assert "line 2 of" in said and "no-break space" in said and "enough" in said and "hunter2" not in said


def test_a_listed_value_has_only_its_invisible_characters_escaped():
    rows = [EnvEntry(name="A", group="web", value="Grüße\u00a0Туди\n")]
    assert '"Grüße\\u00a0Туди\\n"' == entries(rows, "shop")[0].rows[0][-1].text
