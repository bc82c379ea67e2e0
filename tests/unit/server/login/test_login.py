"""Logins with JWT and OIDC methods, by callers without a token."""

import asyncio

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.config.settings import AclSettings, ServerSettings
from daemon.model.base import encode
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.model.security.acl import AclRole, Link
from daemon.server.endpoints.security.login import AT_ONCE
from daemon.server.login import oidc, providers
from tests.support.aclkit import WITH_ACLS, ask, put_policy
from tests.support.clusterkit import Gossip, Network, until
from tests.support.loginkit import ISSUER, OIDC, REDIRECT, Provider, put_method, put_rule, signed
from tests.support.serverkit import Kit
from tests.support.virtual_time import time_ns


@pytest.fixture
async def kit():
    kit = await Kit(WITH_ACLS).start()
    yield kit
    await kit.close()


@pytest.fixture
def idp(monkeypatch):
    provider = Provider()
    monkeypatch.setattr("daemon.server.login.web._exchange", provider.exchange)
    return provider


async def login(server, token, method="ci"):
    return (await ask(server, api.LOGIN, auth_method_name=method, login_token=token)).token


async def begin(server, idp, **claims):
    same = {"auth_method_name": "ci", "redirect_uri": REDIRECT, "client_nonce": "mine"}
    return same | idp.visit((await ask(server, api.OIDC_AUTH_URL, **same)).auth_url, **claims)


async def test_rules_give_a_login_its_rights(kit, idp):
    name_format = {"token_name_format": "${auth_method_name}-${value.user}"}
    await put_method(kit, jwt_validation_pub_keys=(Provider().pem, idp.pem), method=name_format)
    await put_method(kit, "other", jwt_validation_pub_keys=(idp.pem,))
    await put_rule(kit, method="other")
    for name in ("team-web", "team-", "read"):
        await put_policy(kit, name, 'namespace "default" { policy = "read" }')
    await kit.call(api.ROLE_PUT, api.RolePutRequest(role=AclRole(name="dev", policies=(Link(name="read"),))))
    await put_rule(kit, "", "policy", "team-${value.team}")
    await put_rule(kit, "dev in list.groups", "role", "dev")
    await put_rule(kit, "value.user == root")

    token = await login(kit, idp.sign(repo={"team": "web"}, groups="dev"))
    assert (token.name, token.type, token.policies) == ("ci-alice", "client", ("team-web",))
    assert [role.name for role in token.roles] == ["dev"] and not token.global_
    assert round((token.expiration_time_ns - time_ns()) / 1e9) == 600
    await ask(kit, api.JOB_LIST, token)
    assert (await login(kit, idp.sign(sub="root"))).type == "management"
    for claims, said in (
        ({}, "no binding rule matches"),
        ({"repo": {"team": "db"}}, "the policy 'team-db'"),
        ({"sub": ["root"]}, "is a list"),
    ):
        with pytest.raises(PermissionDenied, match=said):
            await login(kit, idp.sign(**claims))


async def test_a_rule_whose_claim_is_no_longer_mapped_grants_nothing(kit, idp):
    await put_method(kit, jwt_validation_pub_keys=(idp.pem,))
    await put_rule(kit, "value.user != alice")
    await put_method(kit, jwt_validation_pub_keys=(idp.pem,), claim_mappings={})
    with pytest.raises(PermissionDenied, match="no binding rule"):
        await login(kit, idp.sign())


async def test_the_key_of_a_token_is_found_among_keys_of_other_kinds(kit):
    keys = dict.fromkeys(("RS256", "PS512"), rsa.generate_private_key(65537, 2048))
    keys["ES384"] = ec.generate_private_key(ec.SECP384R1())
    keys["ES256"] = ec.generate_private_key(ec.SECP256R1())
    keys["EdDSA"] = ed25519.Ed25519PrivateKey.generate()
    pems = tuple(
        key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
        for key in keys.values()
    )
    await put_method(kit, jwt_validation_pub_keys=pems, signing_algs=tuple(keys))
    await put_rule(kit)
    claims = {"aud": "encamp", "sub": "alice", "exp": time_ns() // 10**9 + 300}
    for algorithm, key in keys.items():
        assert (await login(kit, signed(claims, key, algorithm))).type == "management"


async def test_invalid_tokens_are_refused_with_the_reason(kit, idp):
    await put_method(kit, jwt_validation_pub_keys=(idp.pem,), bound_issuer=(ISSUER,))
    await put_rule(kit)
    now = time_ns() // 10**9
    for good in (idp.sign(exp=now - 30), idp.sign(exp=None, iat=now), idp.sign(aud=["x", "encamp"])):
        await login(kit, good)
    for token, said in (
        (Provider().sign(), "no key"),
        (idp.sign(aud="other"), "audience"),
        (idp.sign(aud=None), "audience"),
        (idp.sign(iss=ISSUER[:-1]), "issuer"),
        (idp.sign(exp=now - 70), "expired"),
        (idp.sign(exp=None, iat=now - 300), "expired"),
        (idp.sign(nbf=now + 70), "becomes valid"),
        (idp.sign(exp=None), "at least one of exp"),
        (idp.sign(exp=float("nan")), "number of seconds"),
        (jwt.encode({"aud": "encamp"}, None, "none"), "algorithm"),
        (signed({"aud": "encamp"}, "k" * 32, "HS256"), "algorithm"),
        ("a.b.c", "not a JWT"),
        ("x" * 70_000, "more than"),
    ):
        with pytest.raises(PermissionDenied, match=said) as caught:
            await login(kit, token)
        assert token not in str(caught.value)
    assert len(kit.server.context.state.acl.tokens) == 3


async def test_keys_are_cached_and_follow_a_rotation(kit, idp, monkeypatch):
    monkeypatch.setattr(providers, "FRESH_S", 20)
    monkeypatch.setattr(providers, "USABLE_S", 60)
    await put_method(kit, oidc_discovery_url=ISSUER)
    await put_rule(kit)
    old = idp.sign(exp=2**40)
    await asyncio.gather(*(login(kit, old) for _ in range(5)))
    with pytest.raises(PermissionDenied, match="issuer"):
        await login(kit, idp.sign(iss="https://other.test"))
    idp.rotate("k2")
    with pytest.raises(PermissionDenied, match="no key"):
        await login(kit, idp.sign())
    assert idp.asked == ["/.well-known/openid-configuration", "/keys"]
    await asyncio.sleep(providers.RETRY_S + 1)
    await login(kit, idp.sign())
    with pytest.raises(PermissionDenied, match="no key"):
        await login(kit, old)
    idp.is_silent = True
    await asyncio.sleep(providers.FRESH_S)
    await login(kit, idp.sign())
    await asyncio.sleep(providers.USABLE_S)
    with pytest.raises(Unavailable, match="no complete response within 5 s"):
        await login(kit, idp.sign())


async def test_a_silent_provider_delays_only_a_limited_number_of_its_own_logins(kit, idp):
    await put_method(kit, jwks_url=f"{ISSUER}/keys")
    await put_method(kit, "static", jwt_validation_pub_keys=(idp.pem,))
    await put_rule(kit, method="static")
    idp.is_silent, token = True, idp.sign()
    *failed, other = await asyncio.gather(
        *(login(kit, token) for _ in range(AT_ONCE + 3)), login(kit, token, "static"), return_exceptions=True
    )
    assert sum("busy" in each.details for each in failed) == 3 and idp.asked == ["/keys"]
    assert other.type == "management"


async def test_a_discovery_document_must_be_the_issuers_own(kit, idp):
    await put_method(kit, oidc_discovery_url=ISSUER)
    good = idp.document
    for change, said in (
        ({"issuer": "https://x.test"}, "issuer differs"),
        ({"jwks_uri": "http://x.test"}, "https"),
    ):
        idp.document = good | change
        await asyncio.sleep(providers.RETRY_S + 1)
        with pytest.raises(Unavailable, match=said):
            await login(kit, idp.sign())


async def test_oidc(kit, idp, monkeypatch):
    monkeypatch.setattr(oidc, "LOGIN_S", 120)
    await put_method(kit, type_="OIDC", **OIDC)
    await put_rule(kit, "dev in list.groups")
    first, second = await begin(kit, idp), await begin(kit, idp)
    for wrong, said in (
        (first | {"client_nonce": "theirs"}, "state does not belong"),
        (first | {"state": "x.y"}, "state does not belong"),
        (first | {"iss": "https://other.test"}, "another identity provider"),
        (first | {"code": second["code"]}, "invalid_grant"),
        (await begin(kit, idp, nonce="other"), "nonce"),
        (await begin(kit, idp, aud="other"), "audience"),
        (await begin(kit, idp, azp="other"), "audience"),
        (await begin(kit, idp, sub="bob"), "another user"),
    ):
        with pytest.raises(PermissionDenied, match=said):
            await ask(kit, api.OIDC_COMPLETE, **wrong)
    with pytest.raises(InvalidInput, match="AllowedRedirectURIs"):
        await ask(kit, api.OIDC_COMPLETE, **first | {"redirect_uri": "http://other.test"})
    with pytest.raises(InvalidInput, match="has the type OIDC"):
        await login(kit, idp.sign())
    assert (await ask(kit, api.OIDC_COMPLETE, **first)).token.name == "OIDC-ci"
    late = await begin(kit, idp)
    await asyncio.sleep(oidc.LOGIN_S + 1)
    with pytest.raises(PermissionDenied, match="2 minutes ago"):
        await ask(kit, api.OIDC_COMPLETE, **late)


async def test_the_client_secret_is_encrypted_redacted_and_kept(kit, idp):
    shown = await put_method(kit, type_="OIDC", **OIDC)
    assert shown.config.oidc_client_secret == "redacted"
    await kit.call(api.AUTH_METHOD_PUT, api.AuthMethodPutRequest(auth_method=replace(shown, default=True)))
    await put_rule(kit)
    state = kit.server.context.state
    assert b"hunter2" not in encode(state.acl.auth_methods.get("ci"))
    old = state.variables.root_keys[0].id
    await kit.call(api.ROOT_KEY_ROTATE, api.Write())
    await kit.until("a new key", lambda: state.acl.auth_methods.get("ci").secret.key_id != old)
    await kit.call(api.ROOT_KEY_REMOVE, api.IdWrite(id=old))
    await ask(kit, api.OIDC_COMPLETE, **await begin(kit, idp))


async def test_everybody_is_admitted_only_if_that_is_said(kit, idp):
    keys = {"jwt_validation_pub_keys": (idp.pem,)}
    with pytest.raises(InvalidInput, match="without BoundAudiences"):
        await put_method(kit, bound_audiences=(), **keys)
    await put_method(kit, bound_audiences=("*",), **keys)
    with pytest.raises(InvalidInput, match="without a selector"):
        await put_rule(kit, selector=" ")
    await put_rule(kit, selector="*")
    assert (await login(kit, idp.sign(aud="another program"))).type == "management"


async def test_mistakes_are_refused_and_a_method_takes_its_rules_along(kit, idp):
    keys = {"jwt_validation_pub_keys": (idp.pem,)}
    for fields, said in (
        ({}, "exactly one"),
        ({"jwt_validation_pub_keys": ("x",)}, "PEM"),
        ({"jwks_url": "file:///keys"}, "https or http"),
        ({"jwks_url": ISSUER, "jwks_ca_cert": "x"}, "certificates"),
        ({**keys, "signing_algs": ("HS256",)}, "SigningAlgs"),
        ({**keys, "claim_mappings": {"a": "x", "b": "x"}}, "name of its own"),
        ({**keys, "method": {"max_token_ttl_ns": 1}}, "between 1m"),
        ({**keys, "method": {"token_name_format": "${value.nope}"}}, "unknown placeholder"),
        ({"type_": "OIDC", "oidc_discovery_url": ISSUER}, "OIDCClientID"),
        ({"type_": "OIDC", **OIDC, "oidc_client_secret": "redacted"}, "no secret is stored"),
    ):
        with pytest.raises(InvalidInput, match=said):
            await put_method(kit, **fields)
    for name in ("ci", "other"):
        await put_method(kit, name, method={"default": name == "ci"}, **keys)
        kept = await put_rule(kit, method=name)
    with pytest.raises(Conflict, match="'ci' is the default"):
        await put_method(kit, "other", method={"default": True}, **keys)
    for rule, said in (
        (("value.usr == a",), "provide value.user, value.team, list.groups"),
        (("value.user =",), "column 12"),
        (("", "role", ""), "not a valid role name"),
        (("", "management", "x"), "cannot have a bind name"),
    ):
        with pytest.raises(InvalidInput, match=said):
            await put_rule(kit, *rule)
    await kit.call(api.AUTH_METHOD_DELETE, api.NameWrite(name="ci"))
    assert (await kit.call(api.BINDING_RULE_LIST, api.Query())).binding_rules == (kept,)
    assert [each.name for each in (await ask(kit, api.AUTH_METHOD_LIST)).auth_methods] == ["other"]
    with pytest.raises(NotFound):
        await put_rule(kit)


async def test_a_global_token_comes_from_the_authoritative_region(idp):
    network = Network()
    try:
        for region in ("global", "west"):
            host = await network.host(region, region=region)
            await host.restart(
                acl=AclSettings(enabled=True), server=ServerSettings(authoritative_region="global")
            )
            host.server.regions._wan = Gossip(network, host)
        main, west = network.hosts.values()
        await until(
            "two leaders", lambda: all(h.leads and h.log.state.feature_level > 2 for h in (main, west))
        )
        for locality, is_global in (("local", False), ("global", True)):
            await put_method(west, type_="OIDC", method={"token_locality": locality}, **OIDC)
            rule = await put_rule(west)
            await until("the copies", lambda rule=rule: rule.id in west.log.state.acl.binding_rules)
            request = api.AuthUrlRequest(auth_method_name="ci", redirect_uri=REDIRECT, client_nonce="n")
            said = idp.visit((await west.call(api.OIDC_AUTH_URL, request)).auth_url)
            request = api.CompleteAuthRequest(
                auth_method_name="ci", redirect_uri=REDIRECT, client_nonce="n", **said
            )
            token = (await west.call(api.OIDC_COMPLETE, request)).token
            assert token.global_ == (token.accessor_id in main.log.state.acl.tokens) == is_global
            await ask(west, api.TOKEN_SELF, token)
    finally:
        await network.close()
