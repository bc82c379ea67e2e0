"""A project's variables belong to the cluster: what a clone without them releases, and what it cannot lose."""

import json
import time

import click
import pytest

from daemon.api import catalog as api
from daemon.model.base import encode
from daemon.model.errors import Unavailable
from tests.support.cli.repository import commit
from tests.support.cli.two_regions import regions
from tests.unit.cli.release.test_guards import COMMANDS, terminal

__all__ = ["regions", "terminal"]

WEB = {
    "env_file": ".env",
    "environment": [
        "DATABASE_URL=pg://shop:${PASSWORD:?}@db",
        "LEVEL=${LEVEL:-info}",
        "TLS=${KEY:+on}",
        "BARE",
    ],
}
DB = {"command": "serve --pass ${PASSWORD}", "environment": {"DB_PASSWORD": "${PASSWORD}"}}
DOT_ENV = (
    "PASSWORD=hunter1\nLEVEL=hunter2\nKEY=hunter3\nBARE=hunter4\nCACHE=redis://hunter5:${PASSWORD}@cache\n"
)


class Project:
    def __init__(self, encamp, regions, folder):
        self.encamp, self.regions, self.folder = encamp, regions, folder

    def release(self, files, *options, command="deploy", **services):
        """From a folder that has only these files."""
        for path in self.folder.iterdir():
            path.unlink()
        services = {
            name: {"image": "app:1"} | keys for name, keys in (services or {"web": WEB, "db": DB}).items()
        }
        used = {name for keys in services.values() for name in keys.get("secrets", ())}
        top = {"secrets": {name: {"file": f"{name}.txt"} for name in used}} if used else {}
        compose = json.dumps({"name": "shop", "services": services} | top)
        for name, text in (files | {"compose.yaml": compose}).items():
            (self.folder / name).write_text(text)
        now = ("-now",) if command == "deploy" else ()
        return self.encamp(*COMMANDS[command], *now, *options, str(self.folder))

    def set(self, target, *assignments):
        return self.encamp("env", "set", "-detach", target, *assignments)

    def values(self, group):
        request = api.EnvRevealRequest(job_id="shop", group=group)
        return {entry.name: entry.value for entry in self.regions.call(api.ENV_REVEAL, request).entries}

    @property
    def version(self):
        return self.regions.job("shop").version


def warnings(result):
    """But for that about images, which no node of this cluster can pull."""
    return [line for line in result.err.splitlines() if "arning" in line and "was not pulled" not in line]


@pytest.fixture
def project(encamp, regions, tmp_path):
    (tmp_path / "shop").mkdir()
    return Project(encamp, regions, tmp_path / "shop")


@pytest.fixture
def colleague(encamp, regions, tmp_path):
    (tmp_path / "clone").mkdir()
    return Project(encamp, regions, tmp_path / "clone")


@pytest.mark.parametrize("command", COMMANDS)
def test_a_fresh_clone_releases_the_values_of_the_cluster_without_a_word(project, regions, command):
    first = project.release({".env": DOT_ENV}, command=command)
    again = project.release({}, command=command)
    assert (first.code, again.code, project.version) == (0, 0, 0)
    assert warnings(first) == warnings(again) == [] and "value" not in again.out + again.err
    source = regions.call(api.JOB_SOURCE, api.JobSourceRequest(id="shop"))
    assert b"hunter" not in encode(regions.job("shop")) + encode(source)

    assert project.release({}, command=command, web=WEB, db=DB, worker=WEB).code == 0
    expected = {"DATABASE_URL": "pg://shop:hunter1@db", "LEVEL": "hunter2", "TLS": "on", "BARE": "hunter4"}
    assert project.values("worker").items() >= (expected | {"CACHE": "redis://hunter5:hunter1@cache"}).items()


def test_a_first_release_lacks_what_nobody_has(project):
    refused = project.release({})
    assert refused.code == 1 and "there is no file" in refused.err and "PASSWORD is required" in refused.err
    assert project.set("-new", "shop", "PASSWORD=set").code == 0
    assert project.release({".env": ""}).code == 0
    assert project.values("web") == {
        "DATABASE_URL": "pg://shop:set@db",
        "LEVEL": "info",
        "PASSWORD": "set",
        "TLS": "",
    }
    assert "PASSWORD is required" in project.encamp("env", "unset", "shop", "PASSWORD").err


@pytest.mark.parametrize("target", ["shop", "shop/web"])
def test_no_value_looks_like_the_rotation_of_a_secret(project, target):
    files, web = {"key.txt": "old"}, {"secrets": ["key"]}
    project.set("-new", target, "key=new")
    assert "encamp env unset shop key" in project.release(files, web=web).err
    project.encamp("env", "unset", "shop", "key")
    assert project.release(files, web=web).code == 0
    refused = project.set(target, "key=new", "OTHER=1")
    assert refused.code == 1 and "file or variable, and deploy" in refused.err and project.version == 0


def test_one_value_reaches_all_that_refer_to_it(project):
    project.release({".env": DOT_ENV})
    assert project.set("shop", "PASSWORD=n$w").code == 0
    assert project.values("db") == {"DB_PASSWORD": "n$w", "PASSWORD": "n$w"}
    assert project.values("web")["CACHE"] == "redis://hunter5:n$w@cache"
    assert not warnings(project.release({".env": DOT_ENV})) and project.version == 1
    assert (
        "new value of PASSWORD has no effect" in project.release({".env": DOT_ENV + "PASSWORD=edited\n"}).err
    )


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize(
    ("name", "line"), [("CACHE", ""), ("CACHE", "CACHE="), ("KEY", "KEY="), ("BARE", "BARE=")]
)
def test_no_value_is_lost_unless_it_is_named(project, command, name, line):
    project.release({".env": DOT_ENV}, command=command)
    other = {".env": "".join(each for each in DOT_ENV.splitlines(True) if not each.startswith(name)) + line}
    refused = project.release(other, "-yes", command=command)
    assert refused.code == 1 and f"add -unset {name}" in refused.err and project.version == 0
    assert project.release(other, "-unset", name, command=command).code == 0
    assert not project.values("web").get(name)


@pytest.mark.parametrize("command", ["deploy", "job run"])
def test_a_terminal_asks_about_a_lost_value(project, terminal, monkeypatch, command):
    project.release({".env": DOT_ENV})
    less = {".env": DOT_ENV.partition("CACHE")[0] + "NEW=1\nLEVEL=other\n"}
    assert "value of CACHE" in project.release(less, command=command).err and project.version == 0
    monkeypatch.setattr(click, "confirm", lambda *_, **__: True)
    done = project.release(less, command=command)
    assert all(
        words in done.out + done.err for words in ("added: NEW\n", "change: LEVEL\n", "removed: CACHE\n")
    )


@pytest.mark.parametrize(
    ("name", "file", "text", "web"),
    [
        ("KEY", ".env", "KEY={}", {"env_file": ".env"}),
        ("KEY", ".env", "KEY={}", {"command": "serve ${KEY}"}),
        ("key", "key.txt", "{}", {"secrets": ["key"]}),
    ],
)
@pytest.mark.parametrize("value", ["leaked", "for-development"])
def test_a_personal_file_replaces_no_value_of_a_colleague(project, colleague, name, file, text, web, value):
    project.release({file: text.format("leaked")}, web=web)
    assert project.release({file: text.format("rotated")}, web=web).code == 0
    own = {file: text.format(value)}
    assert colleague.release({}, web=web | {"image": "app:2"}).code == 0

    refused = colleague.release(own, "-yes", web=web)
    assert refused.code == 1 and f"add -mine {name}" in refused.err and project.version == 2
    assert colleague.release({file: text.format("rotated")}, web=web).code == 0
    assert colleague.release(own, "-mine", name, web=web).code == 0
    assert colleague.release({file: text.format("their next")}, web=web).code == 0


@pytest.mark.parametrize("web", [{"command": "serve ${KEY}"}, {"environment": ["KEY"]}])
def test_a_variable_for_the_tests_of_ci_replaces_no_value(project, colleague, monkeypatch, web):
    project.release({".env": "KEY=real"}, web=web)
    monkeypatch.setenv("KEY", "for-tests")
    assert "add -mine KEY" in colleague.release({}, web=web).err and project.version == 0
    assert colleague.release({}, "-var", "KEY=meant", web=web).code == 0


def test_a_value_is_guarded_although_another_service_has_the_old_one(project, colleague):
    services = {"web": {"env_file": ".env"}, "db": DB}
    project.release({".env": "PASSWORD=old"}, **services)
    assert colleague.release({}, "-var", "PASSWORD=new", **services).code == 0
    assert "add -mine PASSWORD" in project.release({".env": "PASSWORD=old"}, **services).err


def test_committed_settings_change_with_their_commits(project, colleague):
    def release(who, text):
        (who.folder / "settings.env").write_text(text)
        services = {"web": {"image": "app:1", "env_file": "settings.env"}}
        (who.folder / "compose.yaml").write_text(json.dumps({"name": "shop", "services": services}))
        commit(who.folder, "Change a setting")
        return who.encamp("job", "run", "-detach", str(who.folder)).code

    assert [
        release(*each) for each in ((project, "A=1"), (colleague, "A=2\nB=1"), (project, "A=1\nB=0"))
    ] == [0] * 3


def test_a_file_for_development_adds_no_value_unasked(project, colleague, terminal, monkeypatch):
    web = {"env_file": [{"path": ".env", "required": False}]}
    project.release({}, web=web)
    project.set("shop", "KEY=real")
    own = {".env": "KEY=dev\nSKIP_LOGIN=1"}
    assert "not in git: SKIP_LOGIN" in colleague.release(own, web=web).err and project.version == 1
    monkeypatch.setattr(click, "confirm", lambda *_, **__: True)
    assert colleague.release(own, web=web).code == 0
    assert colleague.release({".env": own[".env"] + "\nMORE=1"}, "-yes", web=web).code == 0


def test_a_default_returns_when_the_stored_value_is_unset(project):
    web = {"environment": {"LEVEL": "${LEVEL:-info}"}}
    project.release({".env": "LEVEL=debug"}, web=web)
    assert project.release({}, "-unset", "LEVEL", web=web).code == 0
    assert project.values("web") == {"LEVEL": "info"}


def test_ci_and_a_laptop_take_turns_with_their_own_env_files(project):
    web = {"env_file": "${ENV_FILE:-.env}"}
    laptop, ci = (
        {".env": "PASSWORD=real\n"},
        {"ci.env": "ENV_FILE=ci.env\nCOMPOSE_PROJECT_NAME=shop\nPASSWORD=\n"},
    )
    project.release(laptop, web=web, db=DB)
    project.set("shop", "PASSWORD=real")
    for files, options in ((ci, ("-env-file", str(project.folder / "ci.env"))), (laptop, ())):
        done = project.release(files, *options, web=web, db=DB)
        assert done.code == 0 and not warnings(done)
        assert project.values("db")["DB_PASSWORD"] == project.values("web")["PASSWORD"] == "real"


def test_a_missing_env_file_still_wins_over_an_earlier_one(project):
    web = {"env_file": ["defaults.env", {"path": "secret.env", "required": False}]}
    project.release({"defaults.env": "A=default\nB=1\n", "secret.env": "A=secret\n"}, web=web)
    assert project.release({"defaults.env": "A=default\nB=2\n"}, web=web).code == 0
    assert project.values("web") == {"A": "secret", "B": "2"}


def test_a_new_value_reaches_the_lines_of_a_missing_env_file(project):
    services = {"web": {"env_file": ".env"}, "db": DB}
    project.release({".env": DOT_ENV}, **services)
    assert project.release({}, "-var", "PASSWORD=new", **services).code == 0
    assert project.values("web")["CACHE"] == "redis://hunter5:new@cache"


def test_a_purge_is_followed_across_a_lost_connection(project, regions, monkeypatch):
    project.release({".env": DOT_ENV})
    call, outages = regions.call, [Unavailable("the connection was lost")]

    def flaky(method, *request, **options):
        if method is api.VOLUME_PURGE_PROGRESS and outages:
            raise outages.pop()
        return call(method, *request, **options)

    monkeypatch.setattr(regions, "call", flaky)
    monkeypatch.setattr(time, "sleep", regions.sleep)
    assert project.encamp("job", "stop", "-purge", "-volumes", "-yes", "shop").code == 0 and not outages


def test_values_outlast_a_purge_for_a_fresh_clone(project, regions):
    project.release({".env": DOT_ENV})
    assert project.encamp("job", "stop", "-purge", "-yes", "-detach", "shop").code == 0
    assert project.release({}).code == 0 and project.values("web")["LEVEL"] == "hunter2"


def test_a_variable_that_shapes_the_job_never_comes_from_the_cluster(project):
    web = {"image": "app:v${TAG}", "environment": {"VERSION": "${TAG}"}}
    project.release({".env": "TAG=1"}, web=web)
    refused = project.release({}, web=web)
    assert refused.code == 1 and "shapes the job" in refused.err and project.version == 0


def test_without_an_env_file_a_value_goes_only_to_the_services_that_name_it(project):
    project.release({}, web={"environment": ["STRIPE_KEY"]}, db={})
    assert "shop/SERVICE" in project.set("shop", "OTHER=1").err
    assert project.set("shop", "STRIPE_KEY=1").code == project.set("shop/web", "OTHER=1").code == 0
    assert (project.values("web"), project.values("db")) == ({"STRIPE_KEY": "1", "OTHER": "1"}, {})
