"""Who reaches the ports that a Compose file publishes."""

import pytest
from msgspec.structs import replace

from daemon.compose.facts import ClusterFacts
from daemon.jobspec.diagnostics import render
from daemon.model.networking.mapped_ports import with_undecided_ports
from tests.support.compose_projects import one, read

OLDER = {"guards_ports": False}


def convert(folder, keys, rest="", **facts):
    return read(folder, one(keys, rest), lambda namespace, name: ClusterFacts(**facts))


def port_of(result):
    assert result.job is not None, render(result.diagnostics)
    return result.job.task_groups[0].networks[0].reserved_ports[0]


@pytest.mark.parametrize("facts", [OLDER, OLDER | {"has_private_ports": True, "has_public_nodes": True}])
def test_where_it_would_be_open_the_file_must_say_what_it_wants(tmp_path, facts):
    refused = convert(tmp_path, "ports: ['5432:5432']", **facts)
    assert refused.job is None
    assert '"0.0.0.0:5432:5432"' in render(refused.diagnostics) and "ports: private" in render(
        refused.diagnostics
    )
    assert port_of(convert(tmp_path, "ports: ['5432:5432']", "x-encamp: {ports: private}", **facts)).private
    assert not port_of(convert(tmp_path, "ports: ['0.0.0.0:5432:5432']", **facts)).private


def test_saying_that_an_open_port_is_meant_replaces_no_container(tmp_path):
    before = port_of(convert(tmp_path, "ports: ['5432:5432']"))
    assert port_of(convert(tmp_path, "ports: ['0.0.0.0:5432:5432']", **OLDER)) == before


def test_a_port_at_a_private_address_needs_no_word(tmp_path):
    assert port_of(convert(tmp_path, "ports: ['5432:5432']", **OLDER, has_private_ports=True)).value == 5432


def test_a_port_that_an_adoption_has_kept_open_is_not_closed_unasked(tmp_path):
    job = convert(tmp_path, "ports: ['25:25']").job
    adopted = with_undecided_ports(job, lambda port: replace(port, public=True))
    assert "is open to everybody" in render(convert(tmp_path, "ports: ['25:25']", job=adopted).diagnostics)


@pytest.mark.parametrize("protection", ["allow: 192.0.2.0/24", "basic_auth: admin/users"])
def test_a_protected_route_is_bypassed_only_on_purpose(tmp_path, protection):
    route = f"x-encamp: {{route: {{host: a.example.com, {protection}}}}}"
    refused = convert(tmp_path, f"ports: ['8000:8000']\n{route}")
    assert refused.job is None and "bypass" in render(refused.diagnostics)
    assert port_of(convert(tmp_path, f"ports: ['127.0.0.1:8000:8000']\n{route}")).loopback


@pytest.mark.parametrize(
    "key", ["allow: []", "allow: ", "basic_auth: ", "basic_auth: ''", "basic_auth: '${UNSET:-}'"]
)
def test_an_empty_protection_is_an_error(tmp_path, key):
    refused = convert(tmp_path, f"x-encamp: {{route: {{host: a.example.com, port: 80, {key}}}}}")
    assert refused.job is None and "keeps no client out" in render(refused.diagnostics)
