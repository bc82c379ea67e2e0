"""Verifies a JWT of an identity provider with PyJWT, and checks the settings for that. Pure.

No error repeats a part of the token, or names the values that the auth method expects.
"""

import math
import ssl
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, NamedTuple, NoReturn

import jwt
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_public_key

from daemon.model.base import NS_PER_S, encode
from daemon.model.errors import InvalidInput, PermissionDenied
from daemon.model.security.login import ANY, AuthConfig, AuthMethod, is_web_url
from plugins.tls import client_context

#: only those with public keys: with HS256, anybody could sign with the published key.
ALGORITHMS = (*(f"{kind}{bits}" for kind in ("RS", "PS", "ES") for bits in (256, 384, 512)), "EdDSA")
TOKEN_CHARS_MAX = 64 * 1024
KEYS_MAX = 100
_CONFIG_BYTES_MAX = 256 * 1024
_SKEW_S = 60
#: how long a token without `exp` is accepted after it was issued.
_LIFETIME_S = 150
#: times are checked here, with the server's clock.
_OPTIONS = dict.fromkeys(("verify_exp", "verify_nbf", "verify_iat", "verify_sub", "verify_jti"), False)


class Key(NamedTuple):
    """A public key; `id` is "" if it has none."""

    id: str
    public: Any


class UnknownKey(PermissionDenied):
    """None of the keys has signed the token. The provider may have a newer one."""


def refuse(why: str) -> NoReturn:
    """Raises PermissionDenied."""
    raise PermissionDenied(f"the login is refused: {why}")


def static_keys(config: AuthConfig) -> list[Key]:
    """The keys in the method's own configuration. Raises: ValueError, UnsupportedAlgorithm."""
    return [
        Key("", x509.load_pem_x509_certificate(pem).public_key())
        if b"BEGIN CERTIFICATE" in pem
        else Key("", load_pem_public_key(pem))
        for pem in map(str.encode, config.jwt_validation_pub_keys)
    ]


def published_keys(document: dict[str, Any]) -> list[Key]:
    """The public signing keys of a JWKS. Others are skipped, as RFC 7517 asks."""
    listed, keys = document.get("keys"), []
    for each in listed[:KEYS_MAX] if isinstance(listed, list) else ():
        with suppress(jwt.PyJWTError, ValueError, TypeError, KeyError, AttributeError):
            if each["kty"] != "oct" and each.get("use", "sig") == "sig" and "d" not in each:
                keys.append(Key(each.get("kid", ""), jwt.PyJWK(each).key))
    return keys


def verify(
    token: str, keys: Sequence[Key], config: AuthConfig, now_ns: int, is_timed: bool = True
) -> dict[str, Any]:
    """The claims of a token that is valid now. Raises: PermissionDenied, of which UnknownKey is one."""
    allowed = config.signing_algs or ("RS256",)
    audiences = () if ANY in config.bound_audiences else config.bound_audiences
    options: Any = {**_OPTIONS, "verify_aud": bool(audiences)}
    try:
        header = jwt.get_unverified_header(token)
    except jwt.PyJWTError, ValueError, RecursionError:
        refuse("the token is not a JWT; expected three parts with dots between them")
    if header.get("alg") not in allowed:
        refuse("the token's algorithm is not among the SigningAlgs of the auth method; the default is RS256")
    for key in keys:
        if key.id and header.get("kid", key.id) != key.id:
            continue
        try:
            claims: dict[str, Any] = jwt.decode(
                token,
                _for_algorithm(key, header["alg"]),
                algorithms=list(allowed),
                audience=audiences or None,
                options=options,
            )
        except jwt.InvalidSignatureError, jwt.InvalidKeyError, TypeError:
            continue
        except jwt.InvalidAudienceError, jwt.MissingRequiredClaimError:
            refuse("the token's audience (aud) is not one that the auth method accepts")
        except jwt.PyJWTError, ValueError, RecursionError:
            refuse("the token is not a valid JWT")
        if config.bound_issuer and claims.get("iss") not in config.bound_issuer:
            refuse("the token's issuer (iss) is not one that the auth method accepts")
        if is_timed or "exp" in claims:
            _check_times(claims, config, now_ns / NS_PER_S)
        return claims
    raise UnknownKey("the login is refused: no key of the auth method has signed the token")


def _for_algorithm(key: Key, name: str) -> jwt.PyJWK:
    """PyJWT 3 takes only keys that are bound to an algorithm. Raises: InvalidKeyError, TypeError if it does not fit."""
    algorithm = jwt.get_algorithm_by_name(name)
    return jwt.PyJWK(algorithm.to_jwk(algorithm.prepare_key(key.public), as_dict=True), name)


def _check_times(claims: dict[str, Any], config: AuthConfig, now_s: float) -> None:
    times = {name: claims[name] for name in ("exp", "nbf", "iat") if name in claims}
    if not times or not all(type(each) in (int, float) and abs(each) < 2**53 for each in times.values()):
        refuse("the token needs at least one of exp, nbf and iat, each as a number of seconds")
    skew_s = max(0, config.clock_skew_leeway_ns / NS_PER_S or _SKEW_S)
    begin_s = max(times.get("nbf", -math.inf), times.get("iat", -math.inf))
    end_s = times.get("exp", begin_s + _LIFETIME_S)
    if now_s >= end_s + skew_s + max(0, config.expiration_leeway_ns) / NS_PER_S:
        refuse(f"the token expired {now_s - end_s:.0f} s ago; get a new one from its issuer")
    if now_s < begin_s - skew_s - max(0, config.not_before_leeway_ns) / NS_PER_S:
        refuse(
            f"the token becomes valid in {begin_s - now_s:.0f} s; compare the clocks of its issuer and the servers"
        )


def check_config(method: AuthMethod) -> None:
    """Raises InvalidInput with all mistakes in the method's configuration."""
    config = method.config
    if len(encode(config)) > _CONFIG_BYTES_MAX or len(config.jwt_validation_pub_keys) > KEYS_MAX:
        raise InvalidInput(
            f"the configuration may have at most {_CONFIG_BYTES_MAX} bytes and {KEYS_MAX} keys"
        )
    problems = []
    sources = sum(map(bool, (config.jwt_validation_pub_keys, config.jwks_url, config.oidc_discovery_url)))
    if method.type == "OIDC":
        if not (config.oidc_discovery_url and config.oidc_client_id and config.allowed_redirect_uris):
            problems.append("an OIDC method needs OIDCDiscoveryURL, OIDCClientID and AllowedRedirectURIs")
        elif sources > 1:
            problems.append("an OIDC method discovers its keys; remove JWTValidationPubKeys and JWKSURL")
    elif sources != 1:
        problems.append(
            "a JWT method needs exactly one of JWTValidationPubKeys, JWKSURL and OIDCDiscoveryURL"
        )
    if method.type == "JWT" and not config.bound_audiences:
        problems.append(
            "without BoundAudiences, a token that was issued for any other program could log in; list the audience "
            f'of your tokens, or "{ANY}" if that is meant'
        )
    for name, url in (("JWKSURL", config.jwks_url), ("OIDCDiscoveryURL", config.oidc_discovery_url)):
        if url and not is_web_url(url):
            problems.append(f"{name} must be an https or http URL without a password")
    if "/.well-known/openid-configuration" in config.oidc_discovery_url:
        problems.append(
            "OIDCDiscoveryURL is the URL of the issuer, without /.well-known/openid-configuration"
        )
    if not set(config.signing_algs) <= set(ALGORITHMS):
        problems.append(f"SigningAlgs may contain {', '.join(ALGORITHMS)}")
    for mappings in (config.claim_mappings, config.list_claim_mappings):
        if len(set(mappings.values()) - {""}) != len(mappings):
            problems.append("each claim in ClaimMappings and ListClaimMappings needs a name of its own")
    try:
        static_keys(config)
    except ValueError, UnsupportedAlgorithm:
        problems.append("each of JWTValidationPubKeys must be a public key or a certificate in PEM format")
    try:
        for pem in filter(None, (config.jwks_ca_cert, *config.discovery_ca_pem)):
            client_context(ca_pem=pem)
    except ssl.SSLError, ValueError, TypeError:
        problems.append("JWKSCACert and DiscoveryCaPem must be certificates in PEM format")
    if problems:
        raise InvalidInput(f"the configuration of the auth method is not valid: {'; '.join(problems)}")
