"""Every command that submits a Compose project meets the same guards."""

import json
import sys

import click
import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.resources import Network, Port
from tests.support.cli.repository import repository
from tests.support.cli.two_regions import regions

__all__ = ["regions", "repository"]

COMMANDS = {
    "job run": ("job", "run", "-detach"),
    "deploy": ("deploy", "-detach"),
    "apply": ("apply", "-yes", "-detach"),
}
DB = {"image": "db:1", "restart": "always", "volumes": ["/srv/db:/data"]}
START_FIRST = {"deploy": {"update_config": {"order": "start-first"}}}


def text_of(service, **settings):
    return json.dumps({"name": "shop", "x-encamp": settings, "services": {"app": service}})


def routed(host):
    return {
        "image": "web:1",
        "restart": "always",
        "x-encamp": {"route": {"host": host, "port": 80, "tls": "none"}},
    }


@pytest.fixture
def submit(encamp, regions, tmp_path):
    (tmp_path / "shop").mkdir()

    def call(words, service, **settings):
        (tmp_path / "shop/compose.yaml").write_text(text_of(service, **settings))
        return encamp(*words, str(tmp_path / "shop"))

    return call


@pytest.fixture
def terminal(monkeypatch):
    """The user answers no. Returns the list of the questions."""
    questions = []

    def decline(question, **_):
        questions.append(question)
        raise click.Abort

    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr(click, "confirm", decline)
    return questions


def store(regions, **changes):
    """Change the stored job into what an earlier version has submitted."""
    job = replace(regions.job("shop"), meta={"compose_edition": "2"}, **changes)
    regions.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job))


@pytest.mark.parametrize("command", COMMANDS)
def test_a_service_with_data_does_not_begin_to_start_first_unasked(submit, regions, command):
    assert submit(COMMANDS["job run"], DB).code == 0
    refused = submit(COMMANDS[command], DB | START_FIRST)
    assert refused.code == 1 and "-share-data" in refused.err and regions.job("shop").version == 0
    assert submit((*COMMANDS["deploy"], "-yes"), DB | START_FIRST).code == 1
    assert submit((*COMMANDS["deploy"], "-share-data"), DB | START_FIRST).code == 0
    assert submit(COMMANDS[command], DB | START_FIRST | {"user": "a"}).code == 0
    assert regions.job("shop").version == 2


def test_a_dry_run_shows_the_refusal_and_changes_nothing(submit, regions):
    shown = submit(("deploy", "-dry-run"), DB)
    assert shown.code == 0 and '+ Job: "shop"' in shown.out and regions.job("shop") is None
    submit(COMMANDS["deploy"], DB)
    for words in (("deploy", "-dry-run"), ("job", "plan")):
        shown = submit(words, DB | START_FIRST)
        assert shown.code == 1 and "would fail: with `order: start-first`" in shown.err


def with_routes(*routes):
    common = {"host": "shop.example.com", "port": 80}
    return {"image": "web:1", "restart": "always", "x-encamp": {"route": [common | each for each in routes]}}


OFFICE, ADMIN, PUBLIC = {"allow": "10.0.0.0/8"}, {"path": "/admin"}, {"public": True}


@pytest.mark.parametrize("words", [COMMANDS["job run"], (*COMMANDS["deploy"], "-yes"), COMMANDS["apply"]])
def test_a_route_loses_its_protection_only_if_the_file_says_so(submit, regions, words):
    submit(COMMANDS["job run"], with_routes(OFFICE))
    refused = submit(words, with_routes({}))
    assert "everybody could request shop.example.com" in refused.err and "`public: true`" in refused.err
    assert (refused.code, regions.job("shop").version) == (1, 0)
    done = submit(words, with_routes(PUBLIC))
    assert (done.code, regions.job("shop").version) == (0, 1) and "everybody" not in done.err


@pytest.mark.parametrize(
    ("before", "after", "refusal"),
    [
        ([{"basic_auth": "nomad/jobs/shop"}], [{}], "request shop.example.com,"),
        ([OFFICE], [{"host": "store.example.com"}], "request store.example.com,"),
        ([PUBLIC, ADMIN | OFFICE], [PUBLIC], "request shop.example.com/admin,"),
        ([OFFICE], [OFFICE | PUBLIC], "a public route cannot have"),
        ([{}, ADMIN | OFFICE], [{}, ADMIN | PUBLIC], ""),
        ([OFFICE, ADMIN | OFFICE], [OFFICE], ""),
        ([{}, {"host": "admin.example.com"} | OFFICE], [{}], ""),
        ([PUBLIC], [{}], ""),
    ],
)
def test_every_way_to_open_protected_pages_is_refused(submit, before, after, refusal):
    assert submit(COMMANDS["job run"], with_routes(*before)).code == 0
    done = submit(COMMANDS["job run"], with_routes(*after))
    assert done.code == bool(refusal) and refusal in done.err


def test_a_stopped_job_keeps_its_protection_but_a_revert_may_drop_it(submit, regions, encamp):
    submit(COMMANDS["job run"], with_routes({}))
    submit(COMMANDS["job run"], with_routes(OFFICE))
    assert encamp("job", "stop", "-detach", "-yes", "shop").code == 0
    assert submit(COMMANDS["job run"], with_routes({})).code == 1
    assert encamp("job", "revert", "-detach", "shop", "0").code == 0
    assert [claim.route.allow for claim in regions.job("shop").claims] == [()]


@pytest.mark.parametrize(("command", "is_submitted"), [("job run", True), ("apply", True), ("deploy", False)])
def test_a_lost_host_name_is_never_silent(submit, regions, command, is_submitted):
    submit(COMMANDS["job run"], routed("shop.example.com"))
    done = submit(COMMANDS[command], routed("staging.example.com"))
    assert done.err.count("will no longer serve shop.example.com") == 1
    assert (done.code == 0, regions.job("shop").version == 1) == (is_submitted, is_submitted)


@pytest.mark.parametrize("words", [("job", "run", "-detach"), ("deploy", "-detach"), ("apply",)])
@pytest.mark.parametrize(
    ("before", "after"), [(routed("shop.example.com"), routed("staging.example.com")), (DB, DB | START_FIRST)]
)
def test_on_a_terminal_the_user_is_asked(submit, regions, terminal, words, before, after):
    submit(COMMANDS["job run"], before)
    assert not terminal
    assert submit(words, after).code != 0
    assert terminal == ["Continue?"] and regions.job("shop").version == 0


def spread_by_ports(regions):
    [group] = regions.job("shop").task_groups
    network = Network(mode="bridge", reserved_ports=(Port(label="p5432", value=5432, to=5432),))
    store(regions, colocate=False, task_groups=(replace(group, networks=(network,)),))


def test_a_project_that_is_spread_by_ports_needs_the_private_network_and_learns_what_closes(submit, regions):
    service = {"image": "db:1", "expose": [5432]}
    submit(COMMANDS["job run"], service)
    spread_by_ports(regions)
    refused = submit(COMMANDS["job run"], service, spread=True, edition=2)
    assert refused.code == 1 and "encamp cluster network enable" in refused.err
    regions.call(api.NETWORK_ENABLE, api.NETWORK_ENABLE.request(force=True))
    planned = submit(("job", "plan"), service, spread=True)
    assert "replaced once" in planned.err and "ports of its nodes close: 5432" in planned.err


def test_a_watcher_encrypts_a_project_but_leaves_its_restart_to_a_person(repository, regions):
    poll, service = repository.watcher(), {"image": "db:1", "expose": [5432]}
    repository.commit({"a/compose.yaml": text_of(service)})
    poll()
    store(regions)
    repository.commit({"a/notes": "unrelated"})
    assert "is applied" in poll() and regions.job("shop").meta == {"compose_edition": "3"}
    spread_by_ports(regions)
    regions.call(api.NETWORK_ENABLE, api.NETWORK_ENABLE.request(force=True))
    version = regions.job("shop").version
    repository.commit({"a/compose.yaml": text_of(service, spread=True)})
    assert "run `encamp job run` with its Compose file once" in poll()
    assert regions.job("shop").version == version
