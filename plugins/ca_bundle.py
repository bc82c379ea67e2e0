"""Where a machine keeps the certificate authorities that it trusts, for programs that would bring their own."""

import os

#: Debian, Red Hat (before and since 10) and SUSE.
_PATHS = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
)


def ca_bundle() -> str | None:
    return next(filter(os.path.exists, _PATHS), None)
