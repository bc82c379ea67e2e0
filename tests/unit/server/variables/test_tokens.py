"""Tokens of tasks: what they say, who gets them, and how long they are worth something."""

import base64
import json

import pytest
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.templates import NODE_TOKENS, TokensRequest
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, NotFound, PermissionDenied
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.security.credentials import Identity
from daemon.server.config import ServerConfig
from daemon.server.controllers.key_rotation import AGE_NS, PUBLISH_NS
from daemon.server.variables.tokens import jwks
from tests.support.serverkit import Kit, make_job, make_node

VAULT = Identity(name="vault", aud=("vault.example",), file=True, ttl_ns=3600 * 10**9)


@pytest.fixture
async def kit():
    kit = await Kit(ServerConfig(data_dir=None)).start()
    yield kit
    await kit.close()


def unpacked(text):
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


def read(token, keys):
    """The claims of a token, checked as another program would. Raises: KeyError, InvalidSignature."""
    head, body, signature = token.split(".")
    known = {each["kid"]: each for each in keys["keys"]}
    key = known[json.loads(unpacked(head))["kid"]]
    n, e = (int.from_bytes(unpacked(key[name]), "big") for name in "ne")
    public = rsa.RSAPublicNumbers(e, n).public_key()
    public.verify(unpacked(signature), f"{head}.{body}".encode(), padding.PKCS1v15(), SHA256())
    return json.loads(unpacked(body))


async def runs(kit, *identities):
    node = await kit.node(attributes={**make_node().attributes, ATTRIBUTE: str(LEVEL)})
    await kit.run_and_settle(make_job("web", task={"identities": identities}))
    return node, kit.allocs("web")[0]


async def tokens(kit, node, alloc, task="t"):
    request = TokensRequest(node_id=node.id, secret_id=node.secret_id, alloc_id=alloc.id, task=task)
    return (await kit.call(NODE_TOKENS, request)).tokens


async def public_keys(kit):
    return jwks((await kit.call(api.ROOT_KEY_LIST, api.Query())).keys)


async def test_a_token_says_which_task_speaks_and_can_be_checked_with_the_public_keys(kit):
    node, alloc = await runs(kit, VAULT, Identity(aud=("a", "b"), env=True))
    found = await tokens(kit, node, alloc)
    keys = await public_keys(kit)
    said = read(found["vault"], keys)
    assert said["sub"] == "global:default:web:g:t:vault" and said["aud"] == "vault.example"
    assert said["nomad_allocation_id"] == alloc.id and said["exp"] - said["iat"] == 3600
    other = read(found["default"], keys)
    assert other["aud"] == ["a", "b"] and "exp" not in other and other["jti"] != said["jti"]
    forged = found["vault"][:-8] + "AAAAAAAA"
    with pytest.raises(InvalidSignature):
        read(forged, keys)


async def test_only_the_node_that_runs_the_task_gets_tokens(kit):
    node, alloc = await runs(kit, VAULT)
    other = await kit.node("n2")
    with pytest.raises(PermissionDenied):
        await tokens(kit, other, alloc)
    with pytest.raises(NotFound):
        await tokens(kit, node, alloc, task="nosuch")


async def test_tokens_outlive_the_rotation_of_keys_until_the_old_key_is_removed(kit):
    node, alloc = await runs(kit, VAULT)
    old = (await tokens(kit, node, alloc))["vault"]
    await kit.call(api.ROOT_KEY_ROTATE, api.Write())
    new = (await tokens(kit, node, alloc))["vault"]
    keys = await public_keys(kit)
    assert read(old, keys) and read(new, keys) and len(keys["keys"]) == 2
    first, second = (each["kid"] for each in keys["keys"])
    with pytest.raises(Conflict, match="in use"):
        await kit.call(api.ROOT_KEY_REMOVE, api.IdWrite(id=first))
    await kit.call(api.ROOT_KEY_REMOVE, api.IdWrite(id=second))
    with pytest.raises(KeyError):
        read(old, await public_keys(kit))


async def test_the_state_holds_no_key_that_signs(kit):
    node, alloc = await runs(kit, VAULT)
    await tokens(kit, node, alloc)
    (key,) = kit.server.context.state.variables.root_keys
    assert key.signing and not (await kit.call(api.ROOT_KEY_LIST, api.Query())).keys[0].signing
    # PKCS #8 in DER begins with a sequence and the number of the algorithm
    assert b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01" not in b"".join(
        kit.server.context.state.snapshot().pieces()
    )
    assert replace(key, signing=b"").modulus


async def test_the_default_identity_has_the_audience_that_it_has_in_nomad(kit):
    node, alloc = await runs(kit, Identity(file=True), Identity(name="other", file=True))
    found, keys = await tokens(kit, node, alloc), await public_keys(kit)
    assert read(found["default"], keys)["aud"] == "nomadproject.io" and "aud" not in read(
        found["other"], keys
    )


@pytest.fixture
def later(kit, monkeypatch):
    """Lets time pass for the keys, and makes one pass over them."""
    clock, ahead = kit.server.context.clock, [0]
    real = clock.now_ns
    monkeypatch.setattr(clock, "now_ns", lambda: real() + ahead[0])

    async def move(by_ns):
        ahead[0] += by_ns
        await kit.server.leader.key_rotation.reconcile()

    return move


async def test_a_scheduled_key_is_published_before_it_signs(kit, later):
    node, alloc = await runs(kit, VAULT)
    await tokens(kit, node, alloc)
    cached = await public_keys(kit)
    await later(AGE_NS + 1)
    assert read((await tokens(kit, node, alloc))["vault"], cached)
    published = await public_keys(kit)
    await later(PUBLISH_NS)
    token = (await tokens(kit, node, alloc))["vault"]
    assert read(token, published)
    with pytest.raises(KeyError):
        read(token, cached)


async def test_a_key_stays_while_a_task_has_a_token_of_it_that_never_expires(kit, later):
    node, alloc = await runs(kit, Identity(file=True))
    token = (await tokens(kit, node, alloc))["default"]
    for _ in range(3):
        await later(AGE_NS + 2 * PUBLISH_NS)
    assert read(token, await public_keys(kit))
    await kit.report(node, alloc, ClientStatus.COMPLETE)
    await later(0)
    with pytest.raises(KeyError):
        read(token, await public_keys(kit))
