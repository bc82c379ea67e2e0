"""Functions from the library sprig that make private keys and X.509 certificates.

Theory: the sources generate the keys and remember them. Serial numbers come from the seed and signatures are
deterministic, so a render with the same time gives the same certificate.
"""

import base64
from collections import Counter
from typing import Any

from daemon.template.calls import Functions
from daemon.template.constants import text_of
from daemon.template.functions.sprig_random import Draws
from daemon.template.sources import KEY_KINDS, Sources
from daemon.template.values import Object, type_name
lazy from daemon.template.functions.crypto import alternative_names, belong_together, issue

_TYPE = "sprig.certificate"


class Certificates:
    """The certificate functions of one render."""

    def __init__(self, sources: Sources, draws: Draws) -> None:
        self._sources = sources
        self._draws = draws
        self._keys: Counter[str] = Counter()

    def _key(self, kind: str, purpose: str) -> str:
        name = f"{kind} {purpose}"
        self._keys[name] += 1
        return self._sources.private_key(kind, f"{name} {self._keys[name]}")

    def private_key(self, kind: str) -> str:
        if (kind := kind or "rsa") not in KEY_KINDS:
            raise ValueError(f"there is no kind of key {kind!r}; there are: rsa, dsa, ecdsa, ed25519")
        return self._key(kind, "")

    def ca(self, name: str, days: int) -> Object:
        return self.ca_with_key(name, days, self._key("rsa2048", f"ca {name}"))

    def ca_with_key(self, name: str, days: int, key: str) -> Object:
        return self._issue(name, None, None, days, key, is_ca=True)

    def self_signed(self, name: str, ips: Any, hosts: Any, days: int) -> Object:
        return self.self_signed_with_key(name, ips, hosts, days, self._key("rsa2048", name))

    def self_signed_with_key(self, name: str, ips: Any, hosts: Any, days: int, key: str) -> Object:
        return self._issue(name, ips, hosts, days, key)

    def signed(self, name: str, ips: Any, hosts: Any, days: int, ca: Any) -> Object:
        return self.signed_with_key(name, ips, hosts, days, ca, self._key("rsa2048", name))

    def signed_with_key(self, name: str, ips: Any, hosts: Any, days: int, ca: Any, key: str) -> Object:
        if type_name(ca) != _TYPE:
            raise ValueError(
                f"the CA must come from sprig_genCA or sprig_buildCustomCert, not be {type_name(ca)}"
            )
        return self._issue(name, ips, hosts, days, key, ca=(ca.fields["Cert"], ca.fields["Key"]))

    def _issue(
        self,
        name: str,
        ips: Any,
        hosts: Any,
        days: int,
        key: str,
        *,
        ca: tuple[str, str] | None = None,
        is_ca: bool = False,
    ) -> Object:
        now, names = self._sources.now, alternative_names(ips, hosts)
        # clients refuse two different certificates with one issuer and serial number
        serial = 1 + int.from_bytes(
            self._draws.draw(16, "serial", name, repr((ips, hosts)), days, key, str(now))
        )
        pem = issue(name, names, key, serial=serial, now=now, days=days, ca=ca, is_ca=is_ca)
        return Object(_TYPE, {"Cert": pem, "Key": key})


def build_custom_cert(certificate_base64: str, key_base64: str) -> Object:
    certificate, key = (text_of(base64.b64decode(each)) for each in (certificate_base64, key_base64))
    if not belong_together(certificate, key):
        raise ValueError("the key does not belong to the certificate")
    return Object(_TYPE, {"Cert": certificate, "Key": key})


FUNCTIONS: Functions = {"buildCustomCert": build_custom_cert}
CERTIFICATES: Functions = {
    "genPrivateKey": Certificates.private_key, "genCA": Certificates.ca, "genCAWithKey": Certificates.ca_with_key,
    "genSelfSignedCert": Certificates.self_signed, "genSelfSignedCertWithKey": Certificates.self_signed_with_key,
    "genSignedCert": Certificates.signed, "genSignedCertWithKey": Certificates.signed_with_key,
}  # fmt: skip
