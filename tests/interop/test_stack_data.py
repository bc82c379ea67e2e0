"""The data and the images of stacks: as under Docker Compose, and on the way from it and back."""

import os
import re
import shutil
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from tests.interop.stacks import compared, compose, encamp, engine, loopback_only
from tests.support.harness import environment
from tests.support.own_network import needs_networks

__all__ = ["compose", "encamp", "engine", "loopback_only"]
pytestmark = [pytest.mark.long, pytest.mark.root, needs_networks, pytest.mark.timeout(900)]

#: data in the VOLUME of an image, an anonymous and a named volume, a relative path and a host path.
SHOP = """
services:
  db:
    image: $POSTGRES
    restart: always
    environment: {VERSION: "${VERSION:-1}"}
    healthcheck: {test: pg_isready -h db, interval: 1s, retries: 120}
  app:
    image: $BUSYBOX
    init: true
    restart: "${RESTART:-always}"
    command: ${COMMAND:-sleep 9999}
    environment: {VERSION: "${VERSION:-1}"}
    volumes: [/anonymous, "named:/secrets", "./data:/relative", "./file:/single/log", "$HOST:/host"]
    depends_on: {db: {condition: service_healthy}}
volumes: {named: }
--- file
"""
PLACES = "/anonymous /secrets /relative /single /host"


@pytest.fixture(autouse=True)
def own_engine(engine, monkeypatch):
    monkeypatch.setenv("DOCKER_HOST", engine.endpoint)


def add(site, word):
    sql = f"psql -h db -qAt -c 'create table if not exists t(w text)' -c \"insert into t values('{word}') returning w\""
    site.expect(word, site.sh, "shop/db", sql)
    site.sh("shop/app", f"for each in {PLACES}; do echo -n {word} >>$each/log; done")


def has(site, words):
    site.expect(words, site.sh, "shop/db", "psql -h db -Atc \"select string_agg(w, '') from t\"")
    site.expect(words * 5, site.sh, "shop/app", f"for each in {PLACES}; do cat $each/log; done")


@compared
def test_every_kind_of_volume_survives_a_restart_and_an_update(site):
    site.up("shop", SHOP, HOST=site.folder / "host")
    add(site, "a")
    site.restart("shop")
    add(site, "b")
    site.up("shop", HOST=site.folder / "host", VERSION=2)
    has(site, "ab")


@compared
def test_relative_files_keep_their_owners_and_modes(site):
    text = 'services: {a: {image: $BUSYBOX, init: true, command: sleep 9999, user: "1000", volumes: ["./conf:/conf"]}}'
    conf = Path(site.write("app", text + "\n--- conf/key\nsecret\n")).with_name("conf")
    (conf / "empty").mkdir(0o700)
    (conf / "key").chmod(0o600)
    for each in (conf, *conf.iterdir()):
        os.chown(each, 1000, 1000)
    site.up("app")
    assert "key 600 1000" in site.observe(site.sh("app/a", "cd /conf; cp key new && stat -c '%n %a %u' . *"))


BUILT = """
services:
  a:
    build: {context: src, dockerfile: Other, args: [BUSYBOX, WORD]}
    pull_policy: $POLICY
    init: true
--- src/Other
ARG BUSYBOX
FROM $BUSYBOX
ARG WORD
ENV WORD=$WORD
CMD ["sleep", "9999"]
"""


@compared
def test_an_image_is_built_when_it_is_missing_or_the_policy_says_so(site):
    for word, policy, expected in (
        ("one", "missing", "one"),
        ("two", "missing", "one"),
        ("three", "build", "three"),
    ):
        site.up("app", BUILT, WORD=word, POLICY=policy)
        site.expect(expected, site.sh, "app/a", "echo $WORD")
    site.up("app", BUILT + "COPY missing /", WORD="four", POLICY="build", fails=True)
    site.expect("three", site.sh, "app/a", "echo $WORD")
    site.down("app")
    site.client.remove_image("app-a", force=True)


@compared
def test_a_rebuilt_migration_runs_again_before_a_server_without_root(site):
    more = """    command: sh -c 'echo -n $$WORD >>/d/index.html'
    volumes: ["site:/d"]
  web:
    image: $BUSYBOX
    init: true
    user: "999"
    command: httpd -fp 80 -h /d
    volumes: ["site:/d"]
    depends_on: {a: {condition: service_completed_successfully}}
volumes: {site: }
--- """
    for word, page in ("1", "1"), ("2", "12"):
        site.up("m", BUILT.replace("--- ", more), WORD=word, POLICY="build")
        site.expect(page, site.sh, "m/web", "wget -qO- http://web.m_default/")


@pytest.fixture
def another_engine(engine, tmp_path, monkeypatch):
    """The user's engine answers as the node's does, but under another name."""
    docker = shutil.which("docker")
    renamed_info = f"""{docker} "$@" | sed 's/"ID":"/&another/'"""
    (shim := tmp_path / "docker").write_text(
        f'#!/bin/sh\nif test $1 = info; then {renamed_info}; else exec {docker} "$@"; fi'
    )
    shim.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")


def deploy_through_a_registry(encamp, tmp_path):
    (config := tmp_path / "registry.yaml").write_text(
        "version: 0.1\nstorage: {inmemory: {}}\nhttp: {addr: '127.0.0.1:5000'}"
    )
    with subprocess.Popen(["docker-registry", "serve", config]) as registry:
        try:
            project = BUILT.replace("init: true", "init: true\n    image: 127.0.0.1:5000/built")
            encamp.up("app", project, WORD="two", POLICY="build")
            assert "Pushing" in encamp.said
            assert encamp.client.inspect_image("127.0.0.1:5000/built")["RepoDigests"]
            encamp.expect("two", encamp.sh, "app/a", "echo $WORD")
        finally:
            registry.kill()


def test_an_image_from_another_engine_is_uploaded_or_pushed(encamp, another_engine, tmp_path):
    encamp.up("app", BUILT, WORD="one", POLICY="build")
    assert "Uploaded the image" in encamp.said
    encamp.expect("one", encamp.sh, "app/a", "echo $WORD")
    deploy_through_a_registry(encamp, tmp_path)


def test_a_project_is_adopted_written_to_and_taken_back(compose, encamp, tmp_path):
    host, run = tmp_path / "host", encamp.agent.run
    compose.up("shop", SHOP, HOST=host)
    add(compose, "a")
    file = compose.write("shop", HOST=host, COMMAND="false", RESTART="no")
    assert 'Docker volume "shop_named"' in run("job", "plan", file, check=False).stderr
    assert "Docker Compose runs the project" in run("job", "run", file, check=False).stderr
    assert (
        "another value of VERSION"
        in run("job", "run", "-adopt", "-var", "VERSION=9", file, check=False).stderr
    )
    failed = run("job", "run", "-adopt", file, check=False, limit_s=180)
    assert failed.returncode and "was started again" in failed.stderr, failed.stderr
    assert compose.inspect("shop/db")["HostConfig"]["RestartPolicy"]["Name"] == "always"
    add(compose, "b")
    compose.write("shop", HOST=host)
    assert "exist already" in run("job", "run", "-adopt", file, check=False).stderr

    def shell(script):
        given = {
            "ENCAMP_ADDR": f"ipc://{encamp.agent.socket}",
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        }
        subprocess.run(
            ["sh", "-c", 'sudo() { "$@"; }\n' + script], env=environment() | given, cwd=tmp_path, check=True
        )

    shell(failed.stderr.partition("attempt, run: ")[2].splitlines()[0])
    said = run("job", "run", "-adopt", file, limit_s=180).stdout
    assert re.search(r"into the volume .* \(\d", said)
    assert not compose.running("shop", "db", "app")
    add(encamp, "c")
    compose.write("shop", HOST=host, VERSION=2)
    run("apply", "-yes", str(Path(file).parent), limit_s=180)
    has(encamp, "abc")
    assert Path(file).with_name("data").joinpath("log").read_text() == "ab"
    shell(textwrap.dedent(said.partition("engine's machine:")[2]))
    has(compose, "abc")
    run("volume", "create", encamp.agent.job('name = "copy"', "copy.hcl"))
    words = "volume", "import", "-docker-volume", "shop_named", "copy"
    assert "is in use" in run(*words, check=False).stderr
    compose.down("shop")
    run(*words)
    assert (
        Path(encamp.agent.json("volume", "status", "-json", "copy")["HostPath"], "log").read_text() == "abc"
    )
