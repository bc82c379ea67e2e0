"""What a task asks of a real Vault, and what its templates make of the answers."""

import asyncio
import json
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from daemon.model.networking.consul import CatalogMember, LocalAgent
from daemon.model.security.vault import Vault, VaultSettings
from daemon.node.templates.data import Data
from daemon.node.templates.secrets import VaultView
from daemon.node.vault import vaults
from daemon.node.vault.client import Client
from daemon.node.vault.core import WRITE, Action, Answer, Call, Core, Failure, Fetched, Lease, Record, Step
from daemon.node.vault.remote import Remote
from daemon.template.render import Options, read, render
from tests.support.nodekit import until
from tests.unit.node.vault.test_client import serving

KV = Call("secret", "kv/a")


def remote(address):
    async def tokens(*_, **__):
        return {Vault().identity: "a.b.c"}

    client = Client(VaultSettings(address=address))
    deps = SimpleNamespace(
        vaults=SimpleNamespace(client=lambda _: client), watcher=SimpleNamespace(tokens=tokens)
    )
    placed = SimpleNamespace(alloc=SimpleNamespace(id="a"))
    return Remote(SimpleNamespace(deps=deps, name="t", placed=lambda: placed), Vault())


def rendered(text, answers, **more):
    data = Data(
        {}, env={}, now=datetime.now(UTC), seed=b"", keys={}, namespace="default", region="global",
        reader=("default", "web"), read_file=str, interfaces=list, vault=VaultView(True, answers), **more,
    )  # fmt: skip
    return render(read(text, Options()), data, Options())


@pytest.mark.parametrize(
    ("call", "kind", "line"),
    [
        (Call(WRITE, "sys/tools/random"), "system", b"PUT /v1/sys/tools/random "),
        (Call(WRITE, "kv/a"), "kv", b"GET /v1/kv/a "),
        (Call("secret", "kv//a/./b"), "kv", b"GET /v1/kv/a/b "),
        (Call("secret", "kv/../../../a"), "kv", b"GET /v1/a "),
    ],
)
async def test_method_and_path(call, kind, line):
    async with serving(body=json.dumps({"data": {"type": kind}}).encode()) as (address, requests):
        await remote(address).fetch("token", call)
    assert requests[-1].startswith(line)


@pytest.mark.parametrize(
    ("reason", "is_outage"),
    [("error verifying token signature: fetching keys: refused", True), ("no such role", False)],
)
async def test_a_login_waits_while_vault_lacks_the_keys(reason, is_outage):
    async with serving(400, json.dumps({"errors": [reason]}).encode()) as (address, _):
        with pytest.raises(Failure) as raised:
            await remote(address).log_in()
    assert raised.value.is_outage == is_outage


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (".Data | toYAML", 'port: 5432\nratio: 0.5\ntext: "7"'),
        (".Data | toTOML", 'port = 5432\nratio = 0.5\ntext = "7"'),
        (".Data.port.Int64 | add 1", "5433"),
        (".Data.ratio.String", "0.5"),
        ("not .WrapInfo", "true"),
    ],
)
def test_numbers_stay_numbers_and_an_empty_argument_writes(text, expected):
    answers = {Call(WRITE, "a"): Answer('{"data": {"port": 5432, "ratio": 0.5, "text": "7"}}')}
    assert rendered(f'{{{{ with secret "a" "" }}}}{{{{ {text} }}}}{{{{ end }}}}', answers) == expected


def test_a_template_finds_the_service_of_consul_itself():
    agent = LocalAgent(member=CatalogMember(id="n", name="n", address="10.0.0.1"))
    text = '{{ range service "consul" }}{{ .Address }}:{{ .Port }}{{ end }}'
    assert (rendered(text, {}, consul=agent), rendered(text, {})) == ("10.0.0.1:8500", "")


def logged_in():
    core = Core(Record(needs_token=True))
    core.want("a", [KV], is_complete=True)
    core.logged_in(Lease(id="t", duration_s=3600, is_renewable=True), 0)
    return core


def test_a_denial_has_an_old_token_checked_and_a_new_one_not():
    core = logged_in()
    core.failed(core.next(0), Failure(403, "permission denied"), 0, 0)
    assert core.next(1).action is Action.FETCH
    core.fetched(core.record.entries[0], Fetched(text="{}"), 1, 0)
    core.failed(core.next(300), Failure(403, "permission denied"), 300, 0)
    assert core.next(300)[:2] == (300, Action.RENEW_TOKEN)


async def test_the_end_of_an_outage_ends_all_waits(monkeypatch):
    core, sealed = logged_in(), asyncio.Queue()
    for _ in range(10):
        core.failed(Step(0, Action.RENEW_TOKEN), Failure(503, "Vault is sealed"), 4000, 0)
    assert core.record.due_s > 4100

    async def request(*_):
        return json.dumps({"version": "1.0.0", "sealed": await sealed.get()})

    async def put_vault_versions(_):
        pass

    monkeypatch.setattr(vaults, "_FIRST_S", 0)
    monkeypatch.setattr(Client, "request", request)
    store = SimpleNamespace(put_vault_versions=put_vault_versions)
    node = vaults.Vaults({"default": VaultSettings()}, store, lambda: None)
    node.on_return("default", lambda: core.vault_is_back(4001, 0))
    async with node.scope:
        node.start()
        for state in (True, True, False):
            sealed.put_nowait(state)
        await until(lambda: core.record.due_s == 4001)
