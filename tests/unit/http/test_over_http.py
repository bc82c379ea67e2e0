"""TLS, the Task API, and the RPC over HTTP, with the real process."""

import asyncio
import os
import shutil
from contextlib import closing

import psutil
import pytest

from daemon.agent.http_listener import HttpListener
from daemon.api import catalog as api
from daemon.api.access import Principal, Role
from daemon.cli.main import main
from daemon.config.load import ConfigErrors, load_config
from daemon.model.errors import InvalidInput, PermissionDenied, Unavailable
from daemon.node.runner.hooks.api_socket import listen_in
from daemon.rpc.over_http import HttpConnection
from plugins.folder import Folder
from tests.support.aclkit import WITH_ACLS, token_for
from tests.support.harness import with_word
from tests.support.serverkit import Kit, make_job

pytestmark = pytest.mark.real_time

TLS = """
ports { http = 0 }
tls {
  http                = true
  verify_https_client = true
  ca_file             = "nomad-agent-ca.pem"
  cert_file           = "global-server-nomad.pem"
  key_file            = "global-server-nomad-key.pem"
}
"""
CLIENT = {
    "ca-cert": "nomad-agent-ca.pem",
    "client-cert": "global-cli-nomad.pem",
    "client-key": "global-cli-nomad-key.pem",
}


def create_certificates():
    for words in ("ca create -name-constraint", "cert create -server", "cert create -cli"):
        assert main(["tls", *words.split()]) == 0


@pytest.fixture
def config_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    create_certificates()
    (tmp_path / "agent.hcl").write_text(TLS)
    return tmp_path / "agent.hcl"


def test_certificates_are_described_and_never_overwritten(config_file, capsys):
    assert main(["tls", "cert", "info", "global-server-nomad.pem"]) == 0
    assert "server.global.nomad, localhost" in capsys.readouterr().out
    assert os.stat("nomad-agent-ca-key.pem").st_mode & 0o077 == 0
    wrong = (
        "ca create",
        "cert create",
        "cert create -client -key global-cli-nomad-key.pem",
        "ca info agent.hcl",
    )
    for words in (*wrong, "cert create -client -additional-ipaddress x", "ca create -domain ../x"):
        assert main(["tls", *words.split()]) == 1, words


@pytest.mark.parametrize(
    ("more", "message"),
    [
        ('tls { key_file = "global-cli-nomad-key.pem" }', "a certificate and its unencrypted key"),
        ('tls { ca_file = "nowhere" }', "ca_file must be"),
        ("tls { rpc = true }", "set key_file at the top level"),
        ('http { origins = ["*"] }', "not the origin of one site"),
        ('http_api_response_headers { Content-Length = "1" }', "cannot be added"),
        ('http { access = "open" }\nacl { enabled = true }', "contradicts"),
    ],
)
def test_mistakes_in_the_configuration(config_file, more, message):
    config_file.with_name("more.hcl").write_text(more)
    with pytest.raises(ConfigErrors, match=message):
        load_config([config_file, config_file.with_name("more.hcl")], dev=True, check_plugin=None)


def use(url, token, tls):
    """Calls and a stream with the rights of a token that may read jobs."""
    with closing(HttpConnection(url, token, tls)) as connection:
        assert connection.call(api.JOB_LIST, api.JobListRequest(token=token)).jobs
        with pytest.raises(PermissionDenied, match="management token"):
            connection.call(api.SYSTEM_GC, api.Write(token=token, on_behalf_of=Principal(Role.LOCAL)))
        with pytest.raises(PermissionDenied, match="only agents call it"):
            connection.call(api.REGION_SHARED, api.SharedRequest(on_behalf_of=Principal(Role.SERVER)))
        with connection.stream(api.EVENT_STREAM, api.EventStreamRequest(token=token, index=1)) as stream:
            assert stream.poll([], 30)[0] and stream.recv(30)


async def test_commands_work_over_tls_and_through_the_socket_of_a_task(config_file, tmp_path):
    earlier = set(psutil.Process().children())
    config = load_config([config_file], dev=True, check_plugin=None)
    kit, listener = await Kit(WITH_ACLS).start(), HttpListener(config)
    try:
        await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 2)
        await kit.run_and_settle(make_job())
        token = (await token_for(kit, "p", 'namespace "default" { policy = "read" }')).secret_id
        listener.open(kit.dispatcher, tmp_path)
        url, secrets = f"https://localhost:{listener.port}", tmp_path / ("deep" * 30)
        secrets.mkdir()
        with Folder.at(secrets) as folder:
            listener.channel.add(listen_in(folder))
        assert not with_word("daemon.http", set(psutil.Process().children()) - earlier)
        await asyncio.to_thread(use, f"unix://{secrets}/api.sock", token, {})
        with pytest.raises(PermissionDenied, match="needs a token"):
            await asyncio.to_thread(use, f"unix://{secrets}/api.sock", "", {})
        await asyncio.to_thread(use, url, token, CLIENT)
        for tls, message in (({}, "-ca-cert"), ({"tls-skip-verify": "true"}, "-client-cert")):
            with pytest.raises(Unavailable, match=message):
                await asyncio.to_thread(use, url, token, tls)
        # a new CA takes effect without a restart
        for each in tmp_path.glob("*.pem"):
            shutil.move(each, f"{each}.old")
        create_certificates()
        listener.use_tls(config.tls)
        async with asyncio.timeout(30):
            while await asyncio.to_thread(is_refused, url, token):
                await asyncio.sleep(0.02)
    finally:
        await listener.close()
        await kit.close()


def is_refused(url, token):
    try:
        HttpConnection(url, token, CLIENT).close()
    except Unavailable:
        return True
    return False


def test_a_token_is_not_sent_to_another_machine_without_tls(monkeypatch):
    monkeypatch.setattr(HttpConnection, "_connect", lambda self: pytest.fail("it has connected"))
    with pytest.raises(InvalidInput, match="would not be encrypted"):
        HttpConnection("http://encamp.invalid:4646", "secret", {})
