"""Providers that use other parts of OpenID Connect than the usual ones."""

import pytest

from daemon.api import catalog as api
from daemon.model.errors import EncampError, InvalidInput
from tests.support.aclkit import ask
from tests.support.loginkit import OIDC, REDIRECT, Provider, put_method, put_rule


@pytest.fixture
async def idp(guarded, monkeypatch):
    provider = Provider()
    monkeypatch.setattr("daemon.server.login.web._exchange", provider.exchange)
    await put_method(guarded, type_="OIDC", **OIDC)
    await put_rule(guarded, '"dev" in list.groups')
    return provider


async def log_in(kit, idp, uri=REDIRECT):
    same = {"auth_method_name": "ci", "redirect_uri": uri, "client_nonce": "n"}
    url = (await ask(kit, api.OIDC_AUTH_URL, **same)).auth_url
    return (await ask(kit, api.OIDC_COMPLETE, **same, **idp.visit(url))).token


async def test_signed_user_info_is_verified(guarded, idp):
    for claims in ({}, {"exp": None, "aud": None, "iss": None}):
        idp.user = idp.sign(groups=["dev"], **claims)
        assert (await log_in(guarded, idp)).type == "management"
    for answer, said in (
        (Provider().sign(groups=["dev"]), "no key"),
        (idp.sign(groups=["dev"], aud="other"), "audience"),
        (idp.sign(groups=["dev"], iss="https://other.test"), "issuer"),
        (idp.sign(groups=["dev"], sub="bob"), "another user"),
        (idp.sign(groups=["dev"], exp=1), "expired"),
        ("an.encrypted.jwt.has.five", "OIDCDisableUserInfo"),
    ):
        idp.user = answer
        with pytest.raises(EncampError, match=said):
            await log_in(guarded, idp)


async def test_only_the_port_of_a_loopback_uri_may_differ(guarded, idp):
    await log_in(guarded, idp, REDIRECT.replace("4649", "5000"))
    for old, new in (("4649", "1@other.test"), ("localhost", "other.test"), ("callback", "other")):
        with pytest.raises(InvalidInput, match="AllowedRedirectURIs"):
            await log_in(guarded, idp, REDIRECT.replace(old, new))


@pytest.mark.parametrize("wants_post", [True, False])
async def test_the_secret_is_sent_in_the_way_that_the_client_is_registered_with(guarded, idp, wants_post):
    idp.document["token_endpoint_auth_methods_supported"] = ["client_secret_post", "client_secret_basic"]
    idp.wants_post = wants_post
    await log_in(guarded, idp)
    assert idp.asked.count("/token") == 1 + wants_post
