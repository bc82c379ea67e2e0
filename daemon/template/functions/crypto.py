"""What templates need of the cryptography library. It is slow to load, so import this module where it is used.

Source: RFC 5280; RFC 6979.
"""

import ipaddress
from datetime import datetime, timedelta
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.x509.oid import ExtendedKeyUsageOID

from daemon.template.constants import bytes_of

Key = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey

#: an RSA key of 8192 bits fits. The time to validate a larger one has no useful bound.
_PEM_MAX = 7000
_AES_KEY = 32


def aes_cbc(password: str, iv: bytes, data: bytes, *, encrypts: bool) -> bytes:
    """AES-256 without padding. As in sprig, the password is the key, without a key derivation."""
    cipher = Cipher(algorithms.AES(bytes_of(password)[:_AES_KEY].ljust(_AES_KEY, b"\0")), modes.CBC(iv))
    context = cipher.encryptor() if encrypts else cipher.decryptor()
    return context.update(data) + context.finalize()


def belong_together(certificate: str, key: str) -> bool:
    """Whether this is the key of the certificate. Raises: ValueError."""
    return _load_certificate(certificate).public_key() == _load_key(key).public_key()


def issue(
    name: str,
    alternatives: list[x509.GeneralName],
    key_pem: str,
    *,
    serial: int,
    now: datetime,
    days: int,
    ca: tuple[str, str] | None,
    is_ca: bool,
) -> str:
    """A certificate in PEM; the same arguments give the same one. `ca`: certificate and key; None: self-signed."""
    key = _load_key(key_pem)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)] if name else [])
    issuer, signer = (_load_certificate(ca[0]), _load_key(ca[1])) if ca else (None, key)
    builder = x509.CertificateBuilder(
        issuer.subject if issuer else subject, subject, key.public_key(), serial
    )
    builder = builder.not_valid_before(now).not_valid_after(now + timedelta(days=days))
    for extension, is_critical in _extensions(key, issuer, alternatives, is_ca=is_ca):
        builder = builder.add_extension(extension, is_critical)
    certificate = builder.sign(
        signer,
        None if isinstance(signer, ed25519.Ed25519PrivateKey) else hashes.SHA256(),
        ecdsa_deterministic=True if isinstance(signer, ec.EllipticCurvePrivateKey) else None,
    )
    return certificate.public_bytes(serialization.Encoding.PEM).decode()


def _extensions(
    key: Key, issuer: x509.Certificate | None, alternatives: list[x509.GeneralName], *, is_ca: bool
) -> list[tuple[x509.ExtensionType, bool]]:
    """The extensions of a certificate, and whether each is critical."""

    usage = x509.KeyUsage(
        digital_signature=True, key_encipherment=True, key_cert_sign=is_ca, content_commitment=False,
        data_encipherment=False, key_agreement=False, crl_sign=False, encipher_only=False, decipher_only=False,
    )  # fmt: skip
    found: list[tuple[x509.ExtensionType, bool]] = [
        (usage, True),
        (x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]), False),
        (x509.BasicConstraints(ca=is_ca, path_length=None), True),
        (x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False),
    ]
    found += [
        (x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(each.value), False)
        for each in (issuer.extensions if issuer else ())
        if isinstance(each.value, x509.SubjectKeyIdentifier)
    ]
    return [*found, (x509.SubjectAlternativeName(alternatives), False)] if alternatives else found


def alternative_names(ips: Any, hosts: Any) -> list[x509.GeneralName]:

    for names in (ips, hosts):
        if not isinstance(names, list | None) or not all(isinstance(each, str) for each in names or ()):
            raise ValueError(
                'addresses and host names are lists of strings, such as (sprig_list "a"), or nil'
            )
    return [*map(x509.DNSName, hosts or ()), *(x509.IPAddress(ipaddress.ip_address(ip)) for ip in ips or ())]


def _load_key(pem: str) -> Key:

    try:
        key = serialization.load_pem_private_key(bytes_of(pem), None) if len(pem) <= _PEM_MAX else None
    except ValueError, TypeError:
        key = None
    if not isinstance(key, Key):
        raise ValueError(
            "the key must be RSA (up to 8192 bits), ECDSA or Ed25519, in PEM and without a password"
        )
    return key


def _load_certificate(pem: str) -> x509.Certificate:

    try:
        return x509.load_pem_x509_certificate(bytes_of(pem))
    except ValueError:
        raise ValueError("the certificate is not in PEM") from None
