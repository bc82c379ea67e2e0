"""Which values of a service's environment count as private, and where they end up."""

import pytest
from msgspec.structs import replace

from daemon.jobspec.diagnostics import render
from daemon.jobspec.diff import diff_jobs
from daemon.jobspec.hidden import hidden_in_diff
from daemon.jobspec.render import render_diff
from tests.support.compose_projects import one, read
from tests.support.containers import container_of


def encrypted(result):
    found = {}
    for task in (task for task in result.job.tasks if task.encrypted_env):
        values = container_of(result.job, task.name)["environment"]
        found[task.name] = {name: value for name, value in values.items() if name not in task.env}
    return found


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
    result = read(tmp_path, one(keys, rest))
    [task] = result.job.task_groups[0].tasks
    assert encrypted(result).get("app", {}) == private
    assert (set(task.encrypted_env) - {"MISSING"}, set(task.env)) == (set(private), clear)
    assert "s3cret" not in result.source.source + repr(result)


@pytest.mark.parametrize(
    ("command", "value", "words"),
    [
        ("run --pass $TOKEN", "a$b${c}", ["run", "--pass", "a$b${c}"]),
        ("run ${TOKEN} last", "", ["run", "last"]),
        ("run $TOKEN$EMPTY last", "-a 'b c' ''", ["run", "-a", "b c", "", "last"]),
        ("run --pass=${TOKEN}x", "", ["run", "--pass=x"]),
        ("run a${TOKEN}z", " b c ", ["run", "a", "b", "c", "z"]),
        ("""sh -c "echo $TOKEN $$HOME" '${TOKEN}'""", "a b", ["sh", "-c", "echo a b $HOME", "a b"]),
        ("""run "$TOKEN" ${TOKEN:+--tls "on here"}""", "x", ["run", "x", "--tls", "on here"]),
        ("['run', '$${$TOKEN}', '${TOKEN:-none}']", "a 'b", ["run", "${a 'b}", "a 'b"]),
    ],
)
def test_a_command_is_split_as_if_its_machine_had_the_values_of_the_cluster(tmp_path, command, value, words):
    result = read(tmp_path, one(f"command: {command}"))
    assert container_of(result.job, "app", TOKEN=value)["config"]["args"] == words
    assert "s3cret" not in result.source.source


def test_all_that_a_container_gets_refers_to_its_variables(tmp_path):
    keys = (
        "entrypoint: [start, $TOKEN]\nhealthcheck: {test: ping -a $TOKEN}\nlabels: [key=x$TOKEN, bare]\n"
        "x-encamp: {actions: {flush: flush $TOKEN}}\nenv_file: e"
    )
    result = read(tmp_path, one(keys, "--- e\nUSER=s3cret-user\nURL=$USER:$TOKEN@db\n"))
    container = container_of(result.job, "app", TOKEN="set")
    assert container["config"]["entrypoint"] == ["start", "set"]
    assert container["config"]["labels"] in ({"key": "xset", "bare": ""}, [{"key": "xset", "bare": ""}])
    assert container["check"] == ["/bin/sh", "-c", "ping -a set"]
    assert container["environment"] == {"USER": "s3cret-user", "URL": "s3cret-user:set@db"}
    assert "s3cret" not in result.source.source + repr(result)


def test_an_included_project_keeps_its_values_private(tmp_path):
    text = "include: [db/compose.yaml]\n" + one("init: true")
    text += "--- db/compose.yaml\nservices: {db: {image: d, env_file: e, environment: {B: $V, C: 1}}}\n"
    result = read(tmp_path, text + "--- db/e\nA=1\n--- db/.env\nV=2\n")
    assert encrypted(result) == {"db": {"A": "1", "B": "2"}}


def test_a_value_that_cannot_be_stored_is_refused_without_being_shown(tmp_path):
    result = read(tmp_path, one("env_file: e", "--- e\nA=" + "hunter2" * 10_000))
    assert result.job is None
    assert '"A" in "app" has more than 64 KB' in render(result.errors) and "hunter2" not in render(
        result.errors
    )


@pytest.mark.parametrize(("older", "newer"), [("", "3"), ("2", "3"), ("2", "2"), ("3", "2"), ("3", "3")])
def test_printed_differences_have_no_private_value(tmp_path, older, newer):
    def version(mark, level, values):
        result = read(tmp_path, one(f"env_file: e\nenvironment: [LEVEL={level}]", f"--- e\n{values}"))
        if mark == "3":
            return result.job
        private = encrypted(result)["app"]
        job = result.job.with_tasks(
            lambda _, task: replace(task, env=task.env | private, encrypted_env=(), recipes={})
        )
        return replace(job, meta={"compose_edition": mark} if mark else {})

    before = version(older, "info", "CHANGED=hunter1\nREMOVED=hunter2")
    after = version(newer, "debug", "CHANGED=hunter3\nADDED=hunter4")
    printed = render_diff(hidden_in_diff(diff_jobs(before, after), before, after), verbose=True)
    assert "hunter" not in printed and "[REMOVED]" in printed and "[ADDED]" in printed
    assert ('"debug"' in printed) == (newer == "3")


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
def test_a_staging_copy_does_not_get_the_values_of_dot_env_unnoticed(tmp_path, keys, is_mixed_up):
    files = "--- .env\nPASSWORD=real\nSAME=1\n--- staging.env\nPASSWORD=test\nSAME=1\nENV_FILE=staging.env\n"
    result = read(tmp_path, one(keys, files), env_files=[f"{tmp_path}/staging.env"])
    reports = [report for report in result.diagnostics if "would take PASSWORD from .env" in report.summary]
    assert [report.is_error for report in reports] == [True] * is_mixed_up


@pytest.mark.parametrize("mount", [".:/app", ".:/app:ro", "./.env:/app/.env:ro"])
def test_no_env_file_is_stored_in_the_job(tmp_path, mount):
    result = read(tmp_path, one(f"volumes: ['{mount}']", "--- .env\nA=1\n"))
    assert result.job is None and "would send .env as a part of the code" in render(result.diagnostics)
