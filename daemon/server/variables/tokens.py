"""Signs and verifies tokens for tasks (JWT, RS256), and lists their keys (JWKS). Pure, but for new keys."""

import base64
import json
from collections.abc import Iterable, Mapping
from typing import Any

from cryptography.hazmat.primitives.hashes import SHA256
lazy import jwt
lazy from cryptography.hazmat.primitives.asymmetric import padding, rsa
lazy from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_der_private_key,
)

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.security.credentials import Identity
from daemon.model.security.variable import RootKey

_BITS, _EXPONENT = 2048, 65537


def new_signing_key() -> tuple[bytes, str]:
    """A new key, and its public half for `jwks`. Takes a tenth of a second or more."""
    key = rsa.generate_private_key(public_exponent=_EXPONENT, key_size=_BITS)
    number = key.public_key().public_numbers().n
    return key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption()), _number(number)


def sign(key: bytes, key_id: str, claims: Mapping[str, Any]) -> str:
    # the key is our own and was encrypted with authentication; to validate it takes 50 ms, and signing less than 2
    private = load_der_private_key(key, None, unsafe_skip_rsa_key_validation=True)
    assert isinstance(private, rsa.RSAPrivateKey)
    header = {"alg": "RS256", "kid": key_id, "typ": "JWT"}
    text = f"{base64url(json.dumps(header).encode())}.{base64url(json.dumps(claims).encode())}"
    return f"{text}.{base64url(private.sign(text.encode(), padding.PKCS1v15(), SHA256()))}"


def verify(token: str, keys: Iterable[RootKey]) -> tuple[str, dict[str, Any]] | None:
    """The id of the key that has signed a token, and its claims; None: none of these has. Times are not checked."""
    try:
        key_id = jwt.get_unverified_header(token).get("kid")
        for each in jwks(key for key in keys if key.id == key_id)["keys"]:
            return each["kid"], json.loads(jwt.api_jws.decode(token, jwt.PyJWK(each), algorithms=["RS256"]))
    except jwt.PyJWTError, ValueError, RecursionError:
        pass
    return None


def jwks(keys: Iterable[RootKey]) -> dict[str, Any]:
    """The public keys, as programs read them that check tokens."""
    return {
        "keys": [
            {
                "use": "sig",
                "kty": "RSA",
                "kid": key.id,
                "alg": "RS256",
                "n": key.modulus,
                "e": _number(_EXPONENT),
            }
            for key in keys
            if key.modulus
        ]
    }


def claims(
    region: str, alloc: Allocation, job_id: str, task: str, identity: Identity, *, now_ns: int, token_id: str
) -> dict[str, Any]:
    """What a token says of its task. `job_id`: that of the parent for launched jobs."""
    now_s = now_ns // NS_PER_S
    found: dict[str, Any] = {
        "sub": ":".join((region, alloc.namespace, job_id, alloc.task_group, task, identity.name)),
        "iat": now_s,
        "nbf": now_s,
        "jti": token_id,
        "nomad_namespace": alloc.namespace,
        "nomad_job_id": job_id,
        "nomad_allocation_id": alloc.id,
        "nomad_task": task,
    }
    if audience := identity.audience:
        found["aud"] = audience[0] if len(audience) == 1 else list(audience)
    if identity.ttl_ns:
        found["exp"] = now_s + max(1, identity.ttl_ns // NS_PER_S)
    return found


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def _number(value: int) -> str:
    return base64url(value.to_bytes((value.bit_length() + 7) // 8, "big"))
