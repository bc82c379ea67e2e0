"""Makes root certificates, and signs public keys with them. All keys are ECDSA on P-256, and all texts are PEM.

Pure: time, serial numbers and new keys come from the arguments. This module loads `cryptography.x509`, so import it
where it is used.
"""

from collections.abc import Sequence
from datetime import UTC, datetime
from ipaddress import ip_address
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from daemon import pki
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput

#: random bytes that `new_root` needs for a key, and that a serial number needs.
SEED_BYTES, SERIAL_BYTES = 31, 16
#: certificates are valid from so long before they are made, for machines whose clocks are behind.
EARLY_NS = 60 * NS_PER_S
#: a root is not renewed when the clock that has made it is corrected.
_ROOT_EARLY_NS = 365 * 24 * 3600 * NS_PER_S
_COMMON_NAME_MAX = 64
_PEM = serialization.Encoding.PEM


class Signer(NamedTuple):
    """A root certificate and its private key."""

    certificate: str
    key: str

    def __repr__(self) -> str:
        """Without the key."""
        return "Signer()"


class Names(NamedTuple):
    """What a certificate is valid for. The common name is only shown to people; TLS checks the others."""

    common_name: str = ""
    dns: Sequence[str] = ()
    ips: Sequence[str] = ()
    uris: Sequence[str] = ()


class Signed(NamedTuple):
    """A certificate, and the time of day at which it expires."""

    certificate: str
    expires_ns: int


def new_root(names: Names, *, seed: bytes, serial: bytes, now_ns: int, ttl_ns: int) -> Signer:
    """A self-signed root."""
    key = pki.key_from_seed(seed)
    builder = _builder(key.public_key(), names, serial, now_ns, now_ns + ttl_ns, is_ca=True)
    certificate = builder.issuer_name(_subject(names)).sign(key, hashes.SHA256())
    return Signer(certificate.public_bytes(_PEM).decode(), pki.private_pem(key))


def sign(signer: Signer, public_key: str, names: Names, *, serial: bytes, now_ns: int, ttl_ns: int) -> Signed:
    """A certificate for both servers and clients. It expires with its root at the latest.

    Raises: InvalidInput, for a key of another kind, a malformed name, or a root that has expired.
    """
    root, key = _loaded(signer)
    expires_s = min((now_ns + ttl_ns) // NS_PER_S, int(root.not_valid_after_utc.timestamp()))
    if expires_s <= now_ns // NS_PER_S:
        raise InvalidInput("the certificate would never be valid: its lifetime is 0, or its root has expired")
    uses = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
    certificate = (
        _builder(_public(public_key), names, serial, now_ns, expires_s * NS_PER_S, is_ca=False)
        .issuer_name(root.subject)
        .add_extension(uses, critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return Signed(certificate.public_bytes(_PEM).decode(), expires_s * NS_PER_S)


def cross_sign(signer: Signer, successor: str, *, serial: bytes) -> str:
    """The name and key of another root, certified by this one: whoever trusts this root can then verify the other's."""
    root, key = _loaded(signer)
    new = x509.load_pem_x509_certificate(successor.encode())
    builder = x509.CertificateBuilder(
        issuer_name=root.subject,
        subject_name=new.subject,
        public_key=new.public_key(),
        serial_number=int.from_bytes(serial, "big") or 1,
        not_valid_before=new.not_valid_before_utc,
        not_valid_after=new.not_valid_after_utc,
        extensions=list(new.extensions),
    ).add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()), critical=False)
    return builder.sign(key, hashes.SHA256()).public_bytes(_PEM).decode()


def _loaded(signer: Signer) -> tuple[x509.Certificate, ec.EllipticCurvePrivateKey]:
    key = serialization.load_pem_private_key(signer.key.encode(), None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    return x509.load_pem_x509_certificate(signer.certificate.encode()), key


def _public(text: str) -> ec.EllipticCurvePublicKey:
    try:
        key = serialization.load_pem_public_key(text.encode())
    except ValueError, UnsupportedAlgorithm:
        key = None
    if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
        raise InvalidInput("the key to be certified must be a public ECDSA key on P-256, in PEM")
    return key


def _subject(names: Names) -> x509.Name:
    fits = 0 < len(names.common_name.encode()) <= _COMMON_NAME_MAX
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, names.common_name)] if fits else [])


def _builder(
    key: ec.EllipticCurvePublicKey, names: Names, serial: bytes, now_ns: int, expires_ns: int, *, is_ca: bool
) -> x509.CertificateBuilder:
    subject = _subject(names)
    try:
        alternatives = [
            *map(x509.DNSName, dict.fromkeys(names.dns)),
            *map(x509.IPAddress, dict.fromkeys(map(ip_address, names.ips))),
            *map(x509.UniformResourceIdentifier, dict.fromkeys(names.uris)),
        ]
    except ValueError as error:
        raise InvalidInput(f"a certificate cannot have this name: {error}") from None
    if not alternatives and not subject:
        raise InvalidInput("a certificate needs at least one name")
    early_ns = _ROOT_EARLY_NS if is_ca else EARLY_NS
    builder = pki.certificate_builder(
        subject,
        key,
        serial=int.from_bytes(serial, "big") or 1,
        valid_from=datetime.fromtimestamp((now_ns - early_ns) // NS_PER_S, UTC),
        valid_until=datetime.fromtimestamp(expires_ns // NS_PER_S, UTC),
        is_ca=is_ca,
    )
    if not alternatives:
        return builder
    # RFC 5280, 4.2.1.6
    return builder.add_extension(x509.SubjectAlternativeName(alternatives), critical=not subject)
