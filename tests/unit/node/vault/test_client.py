"""Requests to Vault: redirects, TLS, limits, and answers that are not what they should be."""

import asyncio
import json
import ssl
from contextlib import asynccontextmanager, suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.cli.certificates import new_ca, new_certificate
from daemon.model.security.vault import VaultSettings
from daemon.node.templates.secrets import _fields
from daemon.node.vault import answers, client
from daemon.node.vault.certificates import found_in
from daemon.node.vault.client import Client, Mount
from daemon.node.vault.core import Call, Core, Failure, Record
from tests.support.banks import examples

TOKEN = "hvs.planted"


@asynccontextmanager
async def serving(status=200, body=b"{}", location="", tls=None):
    """Gives its URL, and the requests that it has got. Without a status, it never answers."""
    requests = []

    async def answer(reader, writer):
        with suppress(OSError, asyncio.IncompleteReadError):
            requests.append(await reader.readuntil(b"\r\n\r\n"))
            if status:
                writer.write(
                    f"HTTP/1.1 {status} X\r\nLocation: {location}\r\nContent-Length: {len(body)}\r\n\r\n".encode()
                    + body
                )
            await reader.read()
        writer.transport.abort()

    async with await asyncio.start_server(answer, "127.0.0.1", 0, ssl=tls) as server:
        yield f"http{'s' if tls else ''}://127.0.0.1:{server.sockets[0].getsockname()[1]}", requests
        await asyncio.sleep(0.01)


async def ask(address, token=TOKEN, **facts):
    return await Client(VaultSettings(address=address, **facts)).request("kv/a b", token=token, namespace="n")


async def test_a_standby_redirects_with_the_token_and_never_away_from_tls(tmp_path):
    ca = new_ca({"common_name": "ca"}, 1, ())
    (tmp_path / "cas").mkdir()
    (tmp_path / "cas/ca.pem").write_text(ca.texts()[0])
    (tmp_path / "own.pem").write_text(
        "".join(new_certificate(ca, ["vault.test"], [], 1, serves=True).texts())
    )
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "own.pem")
    tls.load_verify_locations(tmp_path / "cas/ca.pem")
    tls.verify_mode = ssl.CERT_REQUIRED
    trusts = {
        "ca_path": str(tmp_path / "cas"),
        "cert_file": str(tmp_path / "own.pem"),
        "tls_server_name": "vault.test",
    }
    async with serving(tls=tls) as (active, got), serving(307, location=f"{active}/v1/x") as (standby, first):
        assert await ask(standby, **trusts) == "{}"
        assert first[0].startswith(b"GET /v1/kv/a%20b ") and b"X-Vault-Namespace: n" in first[0]
        assert TOKEN.encode() in got[0]
        for change, words in (
            ({"tls_server_name": "other"}, "not trusted"),
            ({"ca_file": "/nosuch"}, "No such file"),
        ):
            with pytest.raises(Failure, match=words):
                await ask(active, **trusts | change)
    async with serving() as (plain, got), serving(307, location=plain, tls=tls) as (standby, _):
        with pytest.raises(Failure, match="without TLS"):
            await ask(standby, **trusts)
        assert not got


@pytest.mark.parametrize(
    ("facts", "words", "is_outage"),
    [
        ({"status": 503, "body": b'{"errors": ["Vault is sealed"]}'}, "Vault is sealed", True),
        ({"status": 502, "body": b"<html>"}, "Vault returned 502", True),
        ({"status": 429}, "Vault returned 429", True),
        ({"status": 404, "body": b'{"data": {"metadata": {"deletion_time": "now"}}}'}, "was deleted", False),
        ({"status": 307, "location": "/again"}, "more than 3 times", True),
        ({"body": b" " * answers.BYTES_MAX}, "more than 2097152 bytes", True),
        ({"body": b"\xff"}, "not valid HTTP", True),
        ({"status": 0}, "has not responded", True),
    ],
)
async def test_a_failure_says_what_it_is(facts, words, is_outage, monkeypatch):
    if facts.get("status") == 0:
        monkeypatch.setattr(client, "ANSWER_S", 0.05)
    async with serving(**facts) as (url, _):
        with pytest.raises(Failure, match=words) as caught:
            await ask(url)
    assert caught.value.is_outage == is_outage


async def test_a_token_that_cannot_be_sent_is_not_quoted():
    async with serving() as (url, _):
        with pytest.raises(Failure) as caught:
            await ask(url, f"{TOKEN}\n")
    assert TOKEN not in str(caught.value)


@pytest.mark.parametrize(
    ("path", "located"),
    [
        ("a/kv/x", "a/kv/data/x"),
        ("a/kv/data/x", ""),
        ("a/kv/subkeys/x", ""),
        ("a/kv/database", "a/kv/data/database"),
        ("a/kv", "a/kv/data"),
    ],
)
def test_version_2_gets_its_segment_once(path, located):
    assert Mount("a/kv/", True, True).locate(path, "data") == (located or path)
    assert Mount("a/kv/", True, False).locate(path, "data") == path


def test_values_of_any_type_are_redacted_and_keep_their_spelling():
    text = '{"data": {"data": {"a": [{"b": "one"}], "c": 1.10}, "metadata": {"created_time": "now"}}}'
    assert answers.values(text) == {"one", "1.10"}
    assert answers.written(answers.parse(text)["data"]["data"]) == '{"a":[{"b":"one"}],"c":1.10}'


def test_a_rendered_certificate_is_kept_only_with_its_key_its_names_and_life_left():
    ca = new_ca({"common_name": "ca"}, 10, ())
    own = new_certificate(ca, ["a.test"], ["10.0.0.1"], 10, serves=True)
    (certificate, key), now_s = own.texts(), own.certificate.not_valid_before_utc.timestamp()
    call, text = (
        Call("pkiCert", "p", (("common_name", "a.test"), ("ip_sans", "10.0.0.1"))),
        ca.texts()[0] + certificate + key,
    )
    data = json.loads(found_in(text, call, now_s + 86400).text)["data"]
    assert [data[each] for each in ("certificate", "private_key", "issuing_ca")] == [
        each.strip() for each in (certificate, key, ca.texts()[0])
    ]
    assert found_in(text, call, now_s + 9 * 86400) is None
    assert found_in(certificate + ca.texts()[1], call, now_s) is None
    assert found_in(text, call._replace(arguments=(("ip_sans", "10.0.0.2"),)), now_s) is None
    assert all(
        found_in(text[:at] + text[at + 3 :], call, now_s) is None
        for at in range(len(text) - len(key), len(text) - 3, 17)
    )


WORDS = "data auth metadata lease_id lease_duration renewable client_token certificate expiration rotation_period ttl"
JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=3),
    lambda inner: (
        st.lists(inner, max_size=2) | st.dictionaries(st.sampled_from([*WORDS.split(), "warnings"]), inner)
    ),
)


@settings(max_examples=examples(50, 3000), deadline=None)
@given(
    JSON.map(json.dumps)
    | st.text()
    | st.integers(60, 100_000).map(lambda n: '{"data":' + "[" * n + "]" * n + "}")
)
@pytest.mark.thorough
def test_any_answer_is_a_secret_or_a_failure(text):
    core = Core(Record(needs_token=False))
    core.want("a", [Call("secret", "a")], is_complete=True)
    with suppress(Failure):
        core.fetched(core.next(0).entry, answers.fetched(text, 1e9), 0, 0.5)
        assert core.next(0).due_s >= 0.5
        assert all(type(each) is str for each in answers.values(text)) and _fields(answers.parse(text))
