"""No command reads an override file unasked."""

import pytest

from daemon.jobspec.diagnostics import render
from tests.support.compose_projects import one, read

_MORE = "\nservices: {debugger: {image: b}}\n"
BESIDE = "--- docker-compose.override.yml" + _MORE
LISTED = "--- .env\nCOMPOSE_FILE=compose.yaml:b.yaml\n--- b.yaml" + _MORE


def services(result):
    assert not result.diagnostics
    return [group.name for group in result.job.task_groups]


def test_a_command_with_the_option_f_leaves_the_file_out_without_a_word(tmp_path):
    assert services(read(tmp_path, one("", BESIDE))) == ["app"]


@pytest.mark.parametrize(
    ("files", "is_apply"), [(BESIDE, True), (LISTED, True), (LISTED, False)], ids=range(3)
)
def test_an_open_question_is_refused(tmp_path, files, is_apply):
    errors = read(tmp_path, one("", files), must_settle_override=is_apply).errors
    assert "x-encamp: {override: false}" in render(errors)


@pytest.mark.parametrize("is_apply", [True, False])
@pytest.mark.parametrize("files", [BESIDE, LISTED], ids=range(2))
@pytest.mark.parametrize(("counts", "expected"), [("true", ["app", "debugger"]), ("false", ["app"])])
def test_the_file_answers_for_all_commands(tmp_path, counts, expected, files, is_apply):
    project = one("", f"x-encamp: {{override: {counts}}}\n{files}")
    assert services(read(tmp_path, project, must_settle_override=is_apply)) == expected


def test_a_list_of_only_the_main_file_is_an_answer(tmp_path):
    project = one("", f"--- .env\nCOMPOSE_FILE=./compose.yaml\n{BESIDE}")
    assert services(read(tmp_path, project, must_settle_override=True)) == ["app"]


def test_a_named_file_comes_after_the_override(tmp_path):
    later = "--- override.yaml\nservices: {debugger: !reset null, b: {image: b}}"
    assert services(read(tmp_path, one("", f"x-encamp: {{override: true}}\n{BESIDE}{later}"))) == ["app", "b"]
