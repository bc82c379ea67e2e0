"""A setting for encamp is an error where nothing would read it. Other extensions are left alone."""

import pytest

from daemon.jobspec.diagnostics import render
from tests.support.compose_projects import one, read


@pytest.mark.parametrize(
    "key", ["x-encmap", "x-ENCAMP", "x-encam", "x-encampp", "x-incamp", "x-encamp-backup"]
)
def test_a_slip_is_refused(tmp_path, key):
    errors = read(tmp_path, one(f"{key}: {{}}", f"{key}: {{}}")).errors
    assert f'the key "{key}" has no meaning here' in render(errors) and "1 other place" in render(errors)


@pytest.mark.parametrize(
    "project",
    [
        one("volumes: ['d:/d']", "volumes: {d: {x-encamp: {backup: {target: a}}}}"),
        one("deploy: {x-encamp: {once: true}}"),
        one("ports: [{target: 80, x-encamp: {route: a.b}}]"),
        one("x-encamp: {x-encamp: {once: true}}"),
        "x-a: &a {x-encamp: {backup: {target: a}}}\n" + one("", "volumes: {d: {<<: *a}}"),
        "x-a: &a {target: a}\nx-encamp-backup: *a\n" + one(""),
        "include: [a.yaml]\n" + one("", "--- a.yaml\nx-encamp: {backup: {target: a}}"),
    ],
    ids=range(7),
)
def test_a_misplaced_setting_is_refused(tmp_path, project):
    assert "has no meaning" in render(read(tmp_path, project).errors)


@pytest.mark.parametrize(
    "project",
    [
        "x-env: 1\nx-common: {x-encamp: {}}\n"
        + one("x-encamp: {}\nlabels: {x-encamp-team: a}", "x-encamp: {}"),
        "x-encamp-defaults: &a {stateless: true}\n" + one("x-encamp: *a"),
        "x-encamp-routes: {first: &a a.b}\n" + one("hostname: *a"),
        "include: [a.yaml]\nx-encamp: {node: a}\n" + one("", "--- a.yaml\nx-encamp: {node: b, edition: 3}"),
    ],
    ids=range(4),
)
def test_anchors_and_other_extensions_are_accepted(tmp_path, project):
    assert not read(tmp_path, project).diagnostics
