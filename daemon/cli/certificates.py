"""Creates and describes the certificates of `encamp tls`. Keys are ECDSA on P-256."""

from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from daemon import pki

#: options of `tls ca create` -> their parts of the subject.
SUBJECT = {
    "country": NameOID.COUNTRY_NAME,
    "province": NameOID.STATE_OR_PROVINCE_NAME,
    "locality": NameOID.LOCALITY_NAME,
    "street_address": NameOID.STREET_ADDRESS,
    "postal_code": NameOID.POSTAL_CODE,
    "organization": NameOID.ORGANIZATION_NAME,
    "organizational_unit": NameOID.ORGANIZATIONAL_UNIT_NAME,
    "common_name": NameOID.COMMON_NAME,
}
#: for machines whose clocks are behind.
_EARLY = timedelta(minutes=5)

Key = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey


class Pair(NamedTuple):
    """A certificate and its private key."""

    certificate: x509.Certificate
    key: Key

    def texts(self) -> tuple[str, str]:
        """Both in PEM."""
        certificate = self.certificate.public_bytes(serialization.Encoding.PEM).decode()
        return certificate, pki.private_pem(self.key, is_pkcs8=False)


def read_ca(certificate: bytes, key: bytes) -> Pair:
    """Raises: ValueError, unless these are a CA and its key."""
    found = x509.load_pem_x509_certificate(certificate)
    try:
        private = serialization.load_pem_private_key(key, None)
    except TypeError:
        raise ValueError("the key has a password") from None
    if not isinstance(private, Key) or private.public_key() != found.public_key():
        raise ValueError("the key is not the ECDSA or RSA key of this certificate")
    if not any(isinstance(each.value, x509.BasicConstraints) and each.value.ca for each in found.extensions):
        raise ValueError("the certificate is not that of a CA")
    return Pair(found, private)


def new_ca(subject: Mapping[str, str], days: int, domains: Iterable[str]) -> Pair:
    """`domains`: the only ones whose names it may certify; none: all. Raises: ValueError."""
    key = pki.new_key()
    name = x509.Name(
        [x509.NameAttribute(oid, subject[each]) for each, oid in SUBJECT.items() if subject.get(each)]
    )
    builder = _builder(name, key, days, is_ca=True).issuer_name(name)
    if permitted := [x509.DNSName(each) for each in domains]:
        builder = builder.add_extension(x509.NameConstraints(permitted, None), critical=True)
    return Pair(builder.sign(key, hashes.SHA256()), key)


def new_certificate(ca: Pair, names: list[str], addresses: Iterable[str], days: int, *, serves: bool) -> Pair:
    """A certificate for a client, and for an agent if it `serves`. Raises: ValueError."""
    key = pki.new_key()
    places = [
        *map(x509.DNSName, dict.fromkeys(names)),
        *(x509.IPAddress(ip_address(each)) for each in addresses),
    ]
    uses = [ExtendedKeyUsageOID.CLIENT_AUTH, *([ExtendedKeyUsageOID.SERVER_AUTH] if serves else [])]
    builder = (
        _builder(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, names[0])]), key, days, is_ca=False)
        .issuer_name(ca.certificate.subject)
        .add_extension(x509.SubjectAlternativeName(places), critical=False)
        .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
    )
    for each in ca.certificate.extensions:
        if isinstance(each.value, x509.SubjectKeyIdentifier):
            issuer = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(each.value)
            builder = builder.add_extension(issuer, critical=False)
    return Pair(builder.sign(ca.key, hashes.SHA256()), key)


def _builder(name: x509.Name, key: Key, days: int, *, is_ca: bool) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    return pki.certificate_builder(
        name,
        key.public_key(),
        serial=x509.random_serial_number(),
        valid_from=now - _EARLY,
        valid_until=now + timedelta(days=days),
        is_ca=is_ca,
    )


def describe(text: bytes) -> dict[str, str]:
    """The facts about the first certificate in a PEM file. Raises: ValueError."""
    found = x509.load_pem_x509_certificate(text)
    facts = {
        "Serial Number": str(found.serial_number),
        "Subject": found.subject.rfc4514_string(),
        "Issuer": found.issuer.rfc4514_string(),
        "Valid From": f"{found.not_valid_before_utc:%Y-%m-%dT%H:%M:%SZ}",
        "Expiry Date": f"{found.not_valid_after_utc:%Y-%m-%dT%H:%M:%SZ}",
    }
    for extension in found.extensions:
        match value := extension.value:
            case x509.SubjectAlternativeName():
                facts["DNS Names"] = ", ".join(value.get_values_for_type(x509.DNSName))
                facts["IP Addresses"] = ", ".join(map(str, value.get_values_for_type(x509.IPAddress)))
            case x509.NameConstraints():
                facts["Permitted Domains"] = ", ".join(
                    str(each.value) for each in value.permitted_subtrees or ()
                )
    return facts
