"""Reads and checks certificates that come from outside. Pure.

This module loads `cryptography.x509`, so import it where it is used.
"""

from functools import lru_cache
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import serialization as forms
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

from daemon import pki
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput
from daemon.model.networking.ingress import KeyPair

_PEM = forms.Encoding.PEM


class Checked(NamedTuple):
    """A certificate that fits its key."""

    pair: KeyPair
    names: frozenset[str]
    expires_ns: int

    def covers(self, host: str) -> bool:
        return host in self.names or f"*.{host.partition('.')[2]}" in self.names


def new_key(seed: bytes) -> tuple[str, str]:
    """A private key and its public key, from 31 random bytes."""
    key = pki.key_from_seed(seed)
    return pki.private_pem(key), pki.public_pem(key)


def _is_for_servers(leaf: x509.Certificate) -> bool:
    try:
        usages = leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except x509.ExtensionNotFound:
        return True
    return ExtendedKeyUsageOID.SERVER_AUTH in usages or ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE in usages


def _suits_tls(leaf: x509.Certificate) -> bool:
    key = leaf.public_key()
    # RSA-PSS and explicit curve parameters have another encoding than the usual one
    if (
        key.public_bytes(forms.Encoding.DER, forms.PublicFormat.SubjectPublicKeyInfo)
        not in leaf.tbs_certificate_bytes
    ):
        return False
    if isinstance(key, ec.EllipticCurvePublicKey):
        return key.curve.name in ("secp256r1", "secp384r1", "secp521r1")
    if isinstance(key, rsa.RSAPublicKey):
        return key.key_size >= 1024
    return isinstance(key, ed25519.Ed25519PublicKey)


@lru_cache(4096)
def checked(chain: str, key: str) -> Checked:
    """Check a chain and its key, and encode them anew, without other text of their files. Raises: InvalidInput."""
    try:
        certificates = x509.load_pem_x509_certificates(chain.encode())
        leaf = certificates[0]
        names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        public = leaf.public_key()
    except Exception:
        raise InvalidInput(
            "the item `certificate` must be a PEM chain that begins with a certificate for host names"
        ) from None
    try:
        # the key is not used here, and validating a huge one would block the leader
        private = forms.load_pem_private_key(key.encode(), None, unsafe_skip_rsa_key_validation=True)
    except Exception:
        raise InvalidInput("the item `key` must be a private key in PEM, without a password") from None
    if private.public_key() != public:
        raise InvalidInput("the key does not belong to the first certificate")
    if getattr(private, "key_size", 0) > 4096:
        raise InvalidInput("a key of more than 4096 bits would slow down the ingress nodes")
    if not _suits_tls(leaf):
        raise InvalidInput(
            "the key must be plain RSA from 1024 bits, Ed25519, or on the named curve P-256, P-384 or P-521"
        )
    if any(each.serial_number < 0 for each in certificates):
        raise InvalidInput("a certificate has a negative serial number, which newer versions of Caddy reject")
    if not _is_for_servers(leaf):
        raise InvalidInput("the certificate's extended key usage must include serverAuth")
    pair = KeyPair(
        chain=b"".join(each.public_bytes(_PEM) for each in certificates).decode(),
        key=pki.private_pem(private),
    )
    expires_ns = min(int(leaf.not_valid_after_utc.timestamp()) * NS_PER_S, 2**62)
    return Checked(
        pair, frozenset(each.lower() for each in names.get_values_for_type(x509.DNSName)), expires_ns
    )
