"""What the holder of a join token, a node or a caller without a token can get from a server."""

import asyncio

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Capable, Entry, Principal, Role
from daemon.config.settings import AclSettings
from daemon.model.base import encode
from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound, PermissionDenied
from daemon.model.scopes import NodePool
from daemon.model.security.armor import unarmor
from daemon.model.security.join_token import PREFIX, JoinTicket
from daemon.rpc.cluster_key import derive
from daemon.rpc.keys import Keys, parse_keys
from daemon.server.config import ServerConfig
from tests.support.aclkit import ask, new_token, token_for
from tests.support.requests import least_request
from tests.support.serverkit import Kit, make_node

CLUSTER_KEY = b"k" * 32
ROOT = Caller(Role.LOCAL)


@pytest.fixture
async def kit():
    made = await Kit(ServerConfig(data_dir=None, acl=AclSettings(enabled=True, require_token=True))).start()
    made.server.keyring.use(derive((CLUSTER_KEY,)), lambda keys: None)
    await ask(made, api.NODE_POOL_PUT, caller=ROOT, pool=NodePool(name="gpu"))
    yield made
    await made.close()


async def create(kit, **fields):
    made = await ask(kit, api.JOIN_TOKEN_CREATE, **{"caller": ROOT, **fields})
    return unarmor(PREFIX, made.text, JoinTicket, "token")


async def redeem(kit, ticket, number=1, **fields):
    key = f"{number:064x}"
    given = {
        "id": ticket.id,
        "secret": ticket.secret,
        "node_id": f"00000000-0000-0000-0000-{number:012}",
    } | fields
    return await ask(kit, api.JOIN_REDEEM, caller=Caller(Role.STRANGER, key=key), key=key, **given)


@pytest.mark.parametrize(("pool", "other"), [("gpu", "default"), ("default", "gpu")])
async def test_a_nodes_token_yields_neither_a_secret_nor_another_pool(kit, pool, other):
    ticket, of_servers, node = (
        await create(kit, node_pool=pool),
        await create(kit, role="server"),
        make_node(),
    )
    with pytest.raises(PermissionDenied, match="unknown"):
        await redeem(kit, ticket, id=of_servers.id)
    got = await redeem(kit, replace(ticket, role="server"), node_id=node.id)
    assert parse_keys(got.key_file, "") == Keys(server=ticket.server_keys) and not got.keyrings
    caller = Caller(Role.NODE, node.id, f"{1:064x}")
    await ask(kit, api.KEY_ENROL, caller=caller, key=caller.key, node_id=node.id, proofs=(ticket.secret,))
    with pytest.raises(PermissionDenied, match="may not be in"):
        await ask(kit, api.NODE_REGISTER, caller=caller, node=replace(node, node_pool=other))
    await ask(kit, api.NODE_REGISTER, caller=caller, node=replace(node, node_pool=pool))
    assert parse_keys((await redeem(kit, of_servers, 2)).key_file, "") == Keys(cluster=(CLUSTER_KEY,))
    assert ticket.secret not in b"".join(kit.server.context.state.snapshot().pieces())


async def test_a_token_cannot_take_over_another_node(kit):
    ticket, node = await create(kit), await kit.node()
    with pytest.raises(PermissionDenied, match="secret does not match"):
        await redeem(kit, ticket, node_id=node.id)
    await redeem(kit, ticket, node_id=node.id, node_secret=node.secret_id)
    with pytest.raises(Conflict, match="another key"):
        await redeem(kit, ticket, 2, node_id=node.id, node_secret=node.secret_id)
    assert (await ask(kit, api.JOIN_TOKEN_LIST, caller=ROOT)).join_tokens[0].uses == 1


@pytest.mark.parametrize("role", ["node", "server"])
async def test_simultaneous_joins_keep_the_limit_and_a_retry_counts_once(kit, role):
    ticket = await create(kit, role=role, max_uses=2)
    for _ in range(2):
        results = await asyncio.gather(
            *(redeem(kit, ticket, each) for each in range(5)), return_exceptions=True
        )
        assert [isinstance(each, PermissionDenied) for each in results] == [False] * 2 + [True] * 3


@pytest.mark.parametrize("role", ["node", "server"])
async def test_an_expired_or_revoked_token_is_refused_even_to_a_machine_that_has_used_it(kit, role):
    expiring, revoked = await create(kit, role=role, ttl_ns=5 * 10**9), await create(kit, role=role)
    await redeem(kit, expiring, 1)
    await redeem(kit, revoked, 2)
    await ask(kit, api.JOIN_TOKEN_REVOKE, caller=ROOT, id=revoked.id)
    await asyncio.sleep(6)
    for ticket, number, why in ((expiring, 1, "has expired"), (revoked, 2, "was revoked")):
        with pytest.raises(PermissionDenied, match=why):
            await redeem(kit, ticket, number)


async def test_only_a_management_token_or_the_socket_creates_tokens(kit):
    operator, almost = (
        Caller(Role.OPERATOR, key="k"),
        await token_for(kit, "all", 'operator { policy = "write" }'),
    )
    for token in ("", almost):
        with pytest.raises(PermissionDenied):
            await create(kit, caller=operator, token=token)
    await create(kit, caller=operator, token=await new_token(kit, type="management"))
    for bad in (
        {"ttl_ns": 0},
        {"max_uses": -1},
        {"role": "server", "max_uses": 10},
        {"node_pool": "all"},
        {"node_pool": "x"},
    ):
        with pytest.raises((InvalidInput, NotFound)):
            await create(kit, **bad)


async def test_only_a_server_gets_the_names_that_it_asks_for(kit):
    key = ec.generate_private_key(ec.SECP256R1()).public_key()
    public = key.public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    ).decode()
    asked = (api.SERVER_NAME, "m1", "10.0.0.1")
    for caller, names in ((ROOT, asked), (Caller(Role.NODE, "n", "k"), (api.NODE_NAME,))):
        signed = await ask(
            kit,
            api.HTTPS_SIGN,
            caller=caller,
            node_id="n",
            public_key=public,
            ttl_ns=10**12,
            names=asked,
            on_behalf_of=Principal(Role.SERVER),
        )
        leaf, root = x509.load_pem_x509_certificates((signed.certificate + signed.root).encode())
        assert (leaf.not_valid_before_utc - root.not_valid_before_utc).days > 300, (
            "the clock may be corrected"
        )
        extensions = leaf.extensions
        assert (
            tuple(
                str(each.value)
                for each in extensions.get_extension_for_class(x509.SubjectAlternativeName).value
            )
            == names
        )


@pytest.mark.parametrize("entry", [Entry.BASIC, Entry.FULL])
async def test_without_a_token_a_caller_can_only_sign_in(kit, entry):
    await token_for(kit, "anonymous", 'namespace "*" { policy = "read" }')
    passed, caller = set(), Caller(Role.HTTP, address="127.0.0.1", entry=entry)
    for name, each in api.OPERATIONS.items():
        if isinstance(each.needs, Capable) and each.served_by != "agent":
            request = encode(least_request(each, "x"))
            try:
                await kit.dispatcher.call(name, request, caller, stream=object() if each.is_stream else None)
            except EncampError as error:
                if error.details.get("reason") == "needs_token":
                    continue
            passed.add(name.partition(".")[2])
    assert passed == {
        "ListAuthMethods",
        "Login",
        "OIDCAuthURL",
        "OIDCCompleteAuth",
        "ExchangeOneTimeToken",
        "List",
        "GetConfig",
    }


async def test_a_node_that_was_garbage_collected_returns_without_a_token(kit):
    node, key = make_node(), f"{1:064x}"
    await redeem(kit, await create(kit), node_id=node.id)
    await ask(kit, api.NODE_REGISTER, caller=ROOT, node=node)
    await asyncio.sleep(120)
    await ask(kit, api.SYSTEM_GC, caller=ROOT)
    assert kit.server.context.state.node(node.id) is None
    assert kit.server.keyring.identify(key) == Principal(Role.NODE, node.id)
