"""`encamp context`, and which settings win."""

import pytest

from daemon.cli.connection.settings import Settings


@pytest.fixture
def file(tmp_path, monkeypatch, encamp):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    assert encamp("context", "set", "prod", "-address", "prod:1", "-token", "s3cret").code == 0
    assert encamp("context", "set", "prod", "-namespace", "shop").code == 0
    assert encamp("context", "use", "prod").code == 0
    return tmp_path / "encamp" / "contexts.json"


@pytest.mark.parametrize(
    ("flags", "environment", "expected"),
    [
        ({}, {}, ("prod:1", "s3cret", "shop")),
        ({"namespace": "x"}, {"NOMAD_TOKEN": "own"}, ("prod:1", "own", "x")),
        ({"address": "other:1"}, {}, ("other:1", "", "")),
        ({}, {"ENCAMP_ADDR": "other:1"}, ("other:1", "", "")),
        ({"context": "prod"}, {"ENCAMP_ADDR": "other:1", "NOMAD_TOKEN": "own"}, ("prod:1", "s3cret", "shop")),
        ({}, {"ENCAMP_CONTEXT": "none"}, ("", "", "")),
    ],
)
def test_which_settings_win(file, flags, environment, expected):
    settings = Settings()
    vars(settings).update(flags)
    for _ in range(2):
        settings.merge_environment({"XDG_CONFIG_HOME": str(file.parents[1]), **environment})
        assert (settings.address, settings.token, settings.namespace) == expected


def test_the_token_stays_private(file, encamp):
    assert file.stat().st_mode & 0o777 == 0o600
    for listed in (encamp("context", "list"), encamp("context", "list", "-json")):
        assert "prod:1" in listed.out and "s3cret" not in listed.out
    file.chmod(0o644)
    assert "chmod 600" in encamp("context", "list").err


def test_mistakes_change_nothing(file, encamp):
    before = file.read_bytes()
    for words in (("use", "pord"), ("delete", "pord"), ("set", "none"), ("set", "a b")):
        assert encamp("context", *words).code == 1
    assert "known: prod" in encamp("job", "status", "-context", "pord").err and file.read_bytes() == before
    file.write_bytes(before[:-9])
    assert "repair or remove" in encamp("context", "set", "new").err and file.read_bytes() == before[:-9]


def test_a_deleted_context_is_not_current(file, encamp):
    assert encamp("context", "delete", "prod").code == 0 and file.read_text() == "{}\n"
