"""An environment is a job of its own, with its own files and values."""

import json

import pytest

from daemon.compose.facts import ClusterFacts
from tests.support import compose_projects

WEB = {"image": "web:${TAG:-1}", "env_file": ".env"}
FILES = {
    ".env": "KEY=development\nTAG=dev\nCOMPOSE_PROJECT_NAME=mine\n",
    "staging.env": "KEY=staging\nTAG=2\n",
    "prod.yaml": json.dumps({"services": {"web": {"deploy": {"replicas": 3}}}}),
}
USUAL = {
    "production": {"name": "shop", "files": ["prod.yaml"], "namespace": "live"},
    "staging": {"env_file": "staging.env"},
    "preview": {"name": "preview-${BRANCH}", "variables": {"TAG": "${BRANCH}"}},
}


def project(environments=USUAL, web=WEB, **keys):
    main = {"name": "store", "x-encamp": {"environments": environments}, "services": {"web": web}, **keys}
    return FILES | {"compose.yaml": json.dumps(main)}


def read(folder, files, *look_up, **wishes):
    text = "".join(f"\n--- {name}\n{content}" for name, content in files.items())
    return compose_projects.read(folder, text, *look_up, **wishes)


def problem(result):
    return "\n".join(f"{each.summary}; {each.suggestion}" for each in result.errors)


def sent(result):
    return (
        repr(result.job)
        + repr([task.values for task in result.job.enclosure.tasks])
        + repr([file.content for file in result.job.enclosure.files.files])
    )


@pytest.mark.parametrize(
    ("to", "expected"),
    [
        ("production", ("shop", "live", 3, "web:1")),
        ("staging", ("store-staging", "default", 1, "web:2")),
        ("preview", ("preview-login", "default", 1, "web:login")),
    ],
)
def test_each_has_its_own_job_and_never_the_values_of_development(tmp_path, to, expected):
    result = read(tmp_path, project(), to=to, environment={"BRANCH": "login"})
    [group] = result.job.task_groups
    assert (result.job.id, result.job.namespace, group.count, group.tasks[0].config["image"]) == expected
    assert "development" not in sent(result) and not result.diagnostics
    assert ("KEY=staging" in sent(result)) == (to == "staging")


def test_one_that_names_the_file_of_development_gets_it(tmp_path):
    result = read(tmp_path, project({"local": {"env_file": ".env"}}), to="local")
    assert result.job.id == "store-local" and "development" in sent(result)


@pytest.mark.parametrize(
    ("files", "wishes", "words"),
    [
        (project(), {}, "choose one with `-to production` or `-to staging`"),
        (project(), {"to": "prod"}, 'no environment "prod"'),
        (project(), {"to": "preview"}, "BRANCH is not set"),
        (project(), {"to": "staging", "name": "shop"}, 'would both be the job "shop"'),
        (project({"a": {"name": "x", "context": "eu"}, "b": {"name": "x"}}), {"to": "a"}, "would both be"),
        (project({"a": {"brunch": "main"}}), {"to": "a"}, "brunch"),
        (
            project(web={"image": "web:1", "configs": ["all"]}, configs={"all": {"file": ".env"}}),
            {"to": "staging"},
            ".env",
        ),
        (
            {"compose.yaml": json.dumps({"services": {"web": {"image": "web:1"}}})},
            {"to": "a"},
            "has no environments",
        ),
    ],
)
def test_what_would_reach_the_wrong_job_or_values_is_refused(tmp_path, files, wishes, words):
    assert words in problem(read(tmp_path, files, **wishes))


@pytest.mark.parametrize(
    "web",
    [{"image": "web:${KEY}"}, {"image": "web:1", "command": "a ${KEY}"}, {"image": "a", "ports": ["${KEY}"]}],
)
@pytest.mark.parametrize("look_up", [(), (lambda *_: ClusterFacts(),)])
def test_no_advice_names_the_file_of_development(tmp_path, web, look_up):
    found = read(tmp_path, project({"a": {}}, web), *look_up, to="a").diagnostics
    assert ".env is not read" in repr(found) and "in .env" not in repr(found)


def test_what_the_release_does_not_need_may_have_no_value(tmp_path):
    web = {"image": "web:1", "env_file": [{"path": ".env", "required": False}], "command": "a ${KEY:-}"}
    tool = {"image": "tool:1", "profiles": ["dev"], "env_file": ".env", "command": "a ${OTHER}"}
    files = project({"a": {}}, services={"web": web, "tool": tool})
    assert not read(tmp_path, files, lambda *_: ClusterFacts(), to="a").errors


def test_its_env_file_is_needed_only_for_the_first_deployment(tmp_path):
    files = project({"staging": {"env_file": "elsewhere.env"}})
    assert "for the first time" in problem(read(tmp_path, files, lambda *_: ClusterFacts(), to="staging"))
    deployed = read(tmp_path, files, to="staging").job
    assert not read(tmp_path, files, lambda *_: ClusterFacts(job=deployed), to="staging").diagnostics
