"""Which values of a service's environment count as private, and what each edition does with them."""

import pytest

from daemon.compose.hidden import hidden_in_history, hidden_in_plan
from daemon.jobspec.diagnostics import render
from daemon.jobspec.diff import diff_jobs
from daemon.jobspec.render import render_diff
from tests.support.compose_projects import PROJECTS, one, read


def encrypted(result):
    return {given.task: given.values for given in result.job.enclosure.tasks} if result.job.enclosure else {}


@pytest.mark.parametrize(
    ("keys", "rest", "private", "clear"),
    [
        ("environment: {A: $TOKEN, B: plain, C: $$5, D: 1}", "", {"A": "s3cret"}, {"B", "C", "D"}),
        (
            "environment: ['A=x${TOKEN}', B=1, PASSED, MISSING]",
            "",
            {"A": "xs3cret", "PASSED": "from outside"},
            {"B"},
        ),
        ("environment: [A=$TOKEN, A=last]", "", {}, {"A"}),
        ("environment: {A: '${UNSET:-default}', B: $EMPTY}", "", {"A": "default", "B": ""}, set()),
        ("env_file: e\nenvironment: [B=own]", "--- e\nA='${x}'\nB=1\n", {"A": "${x}"}, {"B"}),
        ("env_file: [{path: e, format: raw}]", '--- e\nA="$x\n', {"A": '"$x'}, set()),
        (
            "environment: {A: $TOKEN, B: 1}",
            "---\nservices: {app: {environment: [A=1, B=$TOKEN]}}",
            {"B": "s3cret"},
            {"A"},
        ),
        (
            "environment: {A: 1}",
            "---\nservices: {app: {environment: !override {B: $TOKEN}}}",
            {"B": "s3cret"},
            set(),
        ),
        (
            "extends: {file: b.yaml, service: b}",
            "--- b.yaml\nservices: {b: {environment: [A=$TOKEN]}}",
            {"A": "s3cret"},
            set(),
        ),
    ],
)
def test_what_the_file_does_not_spell_out_is_encrypted(tmp_path, keys, rest, private, clear):
    result = read(tmp_path, one(keys, rest), default_edition=3)
    [task] = result.job.task_groups[0].tasks
    assert encrypted(result).get("app", {}) == private
    assert (set(task.encrypted_env), set(task.env)) == (set(private), clear)
    assert "s3cret" not in result.source.source + repr(result)


def test_an_included_project_keeps_its_values_private(tmp_path):
    text = "include: [db/compose.yaml]\n" + one("init: true")
    text += "--- db/compose.yaml\nservices: {db: {image: d, env_file: e, environment: {B: $V, C: 1}}}\n"
    result = read(tmp_path, text + "--- db/e\nA=1\n--- db/.env\nV=2\n", default_edition=3)
    assert encrypted(result) == {"db": {"A": "1", "B": "2"}}


def test_a_service_has_the_same_environment_in_editions_2_and_3(tmp_path):
    def environments(result):
        return {
            task.name: {name: value.replace("${char.dollar}", "$") for name, value in task.env.items()}
            | encrypted(result).get(task.name, {})
            for group in result.job.task_groups
            for task in group.tasks
        }

    for name, text in PROJECTS.items():
        second, third = (read(tmp_path / name, text, default_edition=edition) for edition in (2, 3))
        assert not second.job.enclosure.tasks
        assert environments(second) == environments(third), name


def test_a_value_that_cannot_be_stored_is_refused_without_being_shown(tmp_path):
    result = read(tmp_path, one("env_file: e", "--- e\nA=" + "hunter2" * 10_000), default_edition=3)
    assert result.job is None
    assert '"A" in "app" has more than 64 KB' in render(result.errors) and "hunter2" not in render(
        result.errors
    )


@pytest.mark.parametrize(("older", "newer"), [(1, 1), (1, 2), (2, 2), (2, 3), (3, 2), (3, 3)])
def test_printed_differences_have_no_private_value(tmp_path, older, newer):
    def version(edition, level, values):
        text = one(
            f"env_file: e\nenvironment: [LEVEL={level}]", f"x-encamp: {{edition: {edition}}}\n--- e\n{values}"
        )
        return read(tmp_path, text)

    before = version(older, "info", "CHANGED=hunter1\nREMOVED=hunter2")
    after = version(newer, "debug", "CHANGED=hunter3\nADDED=hunter4")
    diff = diff_jobs(before.job, after.job)
    plan = render_diff(hidden_in_plan(diff, before.job, after.needs.private_names), verbose=True)
    assert "hunter" not in plan and '"debug"' in plan and "[REMOVED]" in plan and "[ADDED]" in plan
    if newer > 1:
        assert "hunter" not in render_diff(hidden_in_history(diff, before.job, after.job))


@pytest.mark.parametrize(
    ("keys", "is_mixed_up"),
    [
        ("env_file: .env", True),
        ("env_file: [staging.env, ./.env]", True),
        ("env_file: [.env, staging.env]", False),
        ("env_file: ${ENV_FILE:-.env}", False),
        ("env_file: .env\nenvironment: {PASSWORD: $PASSWORD}", False),
    ],
)
@pytest.mark.parametrize("edition", [2, 3])
def test_a_staging_copy_does_not_get_the_values_of_dot_env_unnoticed(tmp_path, keys, is_mixed_up, edition):
    files = "--- .env\nPASSWORD=real\nSAME=1\n--- staging.env\nPASSWORD=test\nSAME=1\nENV_FILE=staging.env\n"
    result = read(tmp_path, one(keys, files), default_edition=edition, env_files=[f"{tmp_path}/staging.env"])
    reports = [report for report in result.diagnostics if "would take PASSWORD from .env" in report.summary]
    assert [report.is_error for report in reports] == [edition == 3] * is_mixed_up


@pytest.mark.parametrize(
    ("dockerfile", "ignored", "is_leaked"),
    [
        ("COPY . .", "", True),
        ("copy --chown=1 ./ /app", "*.pyc", True),
        ("COPY . .", "*\n!.env", True),
        ("COPY . .", ".env", False),
        ("COPY . .", "/.env*", False),
        ("COPY . .", "**/.env", False),
        ("COPY app app", "", False),
        ("COPY --from=first . .", "", False),
    ],
)
def test_a_build_that_copies_dot_env_gets_a_warning(tmp_path, dockerfile, ignored, is_leaked):
    files = f"--- .env\nA=1\n--- Dockerfile\nFROM a\n{dockerfile}\n--- .dockerignore\n{ignored}\n"
    result = read(tmp_path, one("build: .", files))
    assert ("copies .env into the image" in render(result.diagnostics)) == is_leaked


@pytest.mark.parametrize("mount", [".:/app", ".:/app:ro", "./.env:/app/.env:ro"])
@pytest.mark.parametrize("edition", [2, 3])
def test_edition_3_stores_no_env_file_in_the_job(tmp_path, mount, edition):
    result = read(tmp_path, one(f"volumes: ['{mount}']", "--- .env\nA=1\n"), default_edition=edition)
    assert ("would store .env in the job" in render(result.diagnostics)) == (edition == 3)
    assert (result.job is None) == (edition == 3)
