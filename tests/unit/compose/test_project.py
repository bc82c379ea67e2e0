"""The order of the loader's steps. tests/interop/test_compose.py compares many more projects with Compose itself."""

import dataclasses

import pytest

from daemon.compose.facts import ClusterFacts
from daemon.compose.project import load
from daemon.jobspec.diagnostics import render
from daemon.jobspec.source import Source
from tests.support.compose_projects import DIFFERENCES, one, read, write

_STAGES = "--- a.env\nHOST=staging\nURL=//${HOST}\n--- b.env\nHOST=production\nURL=//${HOST}\n"
_INCLUDED = (
    "include: [api/compose.yaml]\n--- api/compose.yaml\n"
    "services: {app: {build: {target: t}, env_file: dev.env, user: a}, tool: {image: t}}\n"
    "--- api/dev.env\nDB=dev\nDEBUG=1\n--- prod.env\nDB=production\n--- override.yaml\nservices:\n  "
)


@pytest.fixture
def services(tmp_path, monkeypatch):
    def loaded(project, **wishes):
        monkeypatch.chdir(tmp_path)
        options = dataclasses.replace(write(tmp_path, project), **wishes)
        source = Source("compose.yaml", (tmp_path / "compose.yaml").read_text())
        return load(source, options, []).whole.plain()["services"]

    return loaded


@pytest.mark.parametrize(
    ("keys", "wishes"),
    [
        ("env_file: [a.env, b.env]", {}),
        ("environment: [URL]", {"env_files": ["a.env", "b.env"]}),
        ("environment: [URL]", {"environment": {"COMPOSE_ENV_FILES": "a.env,b.env"}}),
        ("env_file: a.env\nenvironment: [HOST=production]", {}),
    ],
    ids=range(4),
)
def test_a_line_sees_the_value_that_wins(services, keys, wishes):
    assert services(one(keys, _STAGES), **wishes)["app"]["environment"]["URL"] == "//production"


def test_env_files_are_read_after_all_merging(services):
    assert services(_INCLUDED + "app: {env_file: prod.env}")["app"]["environment"] == {
        "DB": "production",
        "DEBUG": "1",
    }
    assert services(_INCLUDED + "app: {env_file: !override prod.env}")["app"]["environment"] == {
        "DB": "production"
    }


def test_a_later_file_removes_a_service_but_no_key_without_a_tag(services):
    found = services(_INCLUDED + "tool: !reset null\n  app: {user: }")
    assert list(found) == ["app"] and found["app"]["user"] == "a"


def test_an_included_service_is_built_in_its_folder(services):
    assert services(_INCLUDED + "app: {init: true}")["app"]["build"]["context"] == "api"


def test_a_tilde_is_the_home_folder(services, tmp_path):
    project = one("env_file: [{path: ~/e, required: false}]\nbuild: ~/code", "--- home/e\nA=1")
    app = services(project, environment={"HOME": f"{tmp_path}/home"})["app"]
    assert (app["environment"], app["build"]["context"]) == ({"A": "1"}, f"{tmp_path}/home/code")


def test_a_later_file_replaces_an_action(services):
    later = "--- override.yaml\nservices: {app: {x-encamp: {actions: {dump: b c}}}}"
    assert services(one("x-encamp: {actions: {dump: a}}", later))["app"]["x-encamp"]["actions"] == {
        "dump": ["b", "c"]
    }


def test_a_secret_sees_the_variables_of_its_included_file(tmp_path):
    included = one("secrets: [s]", "secrets: {s: {environment: WORD}}\n--- db/.env\nWORD=hunter2")
    result = read(tmp_path, f"include: [db/a.yaml]\n--- db/a.yaml\n{included}", lambda *_: ClusterFacts())
    assert result.job.enclosure.secrets == {"s": b"hunter2"}


def test_the_env_file_of_a_disabled_service_is_still_secret(tmp_path):
    project = one("volumes: ['./e:/e:ro']", "  b: {image: b, profiles: [p], env_file: e}\n--- e\nA=1")
    assert read(tmp_path, project).errors


def test_a_name_in_another_alphabet_says_which_letters_count(tmp_path):
    [error] = read(tmp_path, one("", "name: Туди")).errors
    assert "only a-z, 0-9, - and _" in error.summary and error.range.line == 5


@pytest.mark.parametrize(
    ("line", "is_doubted"), [("a\u00a0b", True), ('"a\u00a0b"', True), ("'a\u00a0b'", False)]
)
def test_a_no_break_space_in_an_env_file_gets_a_warning(tmp_path, line, is_doubted):
    said = render(read(tmp_path, one("env_file: e", f"--- e\n# a\u00a0note\nA={line}")).warnings)
    assert ("e:2:" in said) == is_doubted and "a\u00a0b" not in said


@pytest.mark.parametrize("name", DIFFERENCES)
def test_a_difference_from_compose_is_said(tmp_path, name):
    project, words = DIFFERENCES[name]
    result = read(tmp_path, project)
    assert words in render(result.warnings) and "unwanted" not in result.source.source
