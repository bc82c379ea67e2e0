"""An identity provider in memory, and auth methods for it."""

import asyncio
import hashlib
import json
from base64 import b64encode, urlsafe_b64encode
from urllib.parse import parse_qsl, urlsplit

import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from daemon.api import catalog as api
from daemon.model.security.login import AuthConfig, AuthMethod, BindingRule
from tests.support.virtual_time import time_ns

ISSUER = "https://idp.test"
REDIRECT = "http://localhost:4649/oidc/callback"
OIDC = {
    "oidc_discovery_url": ISSUER,
    "oidc_client_id": "encamp",
    "oidc_client_secret": "hunter2",
    "allowed_redirect_uris": (REDIRECT,),
}


def signed(claims, key, algorithm, **header):
    """A JWT. `key`: a private key, or the secret of an HMAC."""
    bound = jwt.PyJWK(jwt.get_algorithm_by_name(algorithm).to_jwk(key, as_dict=True), algorithm)
    return jwt.encode(claims, bound, algorithm, header)


class Provider:
    """`exchange` takes the place of the network."""

    def __init__(self):
        self.asked, self.codes = [], {}
        self.is_silent = self.wants_post = False
        self.user = {"sub": "alice", "groups": ["dev"]}
        self.document = {
            "issuer": ISSUER,
            "jwks_uri": f"{ISSUER}/keys",
            **{f"{name}_endpoint": f"{ISSUER}/{name}" for name in ("authorization", "token", "userinfo")},
        }
        self.rotate("k1")

    def rotate(self, key_id):
        self.key_id, self.key = key_id, ec.generate_private_key(ec.SECP256R1())
        self.pem = (
            self.key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
        )

    def sign(self, **claims):
        usual = {"iss": ISSUER, "aud": "encamp", "sub": "alice", "exp": time_ns() // 10**9 + 300}
        said = {name: value for name, value in (usual | claims).items() if value is not None}
        return signed(said, self.key, "ES256", kid=self.key_id)

    def visit(self, url, **claims):
        """What the browser is sent back with."""
        query = dict(parse_qsl(urlsplit(url).query))
        self.codes[code := f"code-{query['nonce']}"] = query, claims
        return {"state": query["state"], "code": code}

    async def exchange(self, url, ca_pem, authorization, form):
        self.asked.append(path := url.removeprefix(ISSUER))
        if self.is_silent:
            await asyncio.Event().wait()
        key = jwt.algorithms.ECAlgorithm.to_jwk(self.key.public_key(), as_dict=True) | {"kid": self.key_id}
        status, body = self._token(authorization, form) if path == "/token" else (200, {
            "/.well-known/openid-configuration": self.document,
            "/keys": {"keys": [7, {"kty": "new"}, key]},
            "/userinfo": self.user,
        }[path])  # fmt: skip
        return status, (body if isinstance(body, str) else json.dumps(body)).encode()

    def _token(self, authorization, form):
        is_posted = not authorization and (form.get("client_id"), form.get("client_secret")) == (
            "encamp",
            "hunter2",
        )
        if not (
            is_posted
            if self.wants_post
            else authorization == f"Basic {b64encode(b'encamp:hunter2').decode()}"
        ):
            return 401, {"error": "invalid_client"}
        query, claims = self.codes.pop(form["code"], ({}, {}))
        challenge = urlsafe_b64encode(hashlib.sha256(form["code_verifier"].encode()).digest()).decode()
        if query.get("code_challenge") != challenge.rstrip("="):
            return 400, {"error": "invalid_grant"}
        return 200, {"id_token": self.sign(**{"nonce": query["nonce"], **claims}), "access_token": "a"}


async def put_method(admin, name="ci", type_="JWT", method=None, **config):
    usual = {
        "signing_algs": ("ES256",),
        "bound_audiences": ("encamp",),
        "claim_mappings": {"sub": "user", "/repo/team": "team"},
        "list_claim_mappings": {"groups": "groups"},
    }
    fields = {"max_token_ttl_ns": 600 * 10**9, **(method or {})}
    made = AuthMethod(name=name, type=type_, config=AuthConfig(**usual | config), **fields)
    return (await admin.call(api.AUTH_METHOD_PUT, api.AuthMethodPutRequest(auth_method=made))).auth_method


async def put_rule(admin, selector="*", type_="management", name="", method="ci", **more):
    rule = BindingRule(auth_method=method, selector=selector, bind_type=type_, bind_name=name, **more)
    return (await admin.call(api.BINDING_RULE_PUT, api.BindingRulePutRequest(binding_rule=rule))).binding_rule
