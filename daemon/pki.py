"""The one kind of key that encamp makes for certificates, ECDSA on P-256, and what all its certificates have in common.

This module loads `cryptography`, so import it where it is used.
"""

from datetime import datetime

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes, PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat


def new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def key_from_seed(seed: bytes) -> ec.EllipticCurvePrivateKey:
    """For servers, whose randomness the simulation replaces. Every seed of 31 bytes is below the curve's order."""
    return ec.derive_private_key(int.from_bytes(seed, "big") + 1, ec.SECP256R1())


def private_pem(key: PrivateKeyTypes, *, is_pkcs8: bool = True) -> str:
    """Without a password. Not PKCS #8: OpenSSL's traditional form, as Nomad and Vault write it."""
    form = PrivateFormat.PKCS8 if is_pkcs8 else PrivateFormat.TraditionalOpenSSL
    return key.private_bytes(Encoding.PEM, form, NoEncryption()).decode()


def public_pem(key: PrivateKeyTypes) -> str:
    """The public half of a key."""
    return key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


def certificate_builder(
    subject: x509.Name,
    key: CertificatePublicKeyTypes,
    *,
    serial: int,
    valid_from: datetime,
    valid_until: datetime,
    is_ca: bool,
) -> x509.CertificateBuilder:
    """The caller adds the issuer and the alternative names, and signs."""
    usage = x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .public_key(key)
        .serial_number(serial)
        .not_valid_before(valid_from)
        .not_valid_after(valid_until)
        .add_extension(x509.BasicConstraints(is_ca, None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )
