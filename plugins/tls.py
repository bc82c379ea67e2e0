"""TLS contexts for outgoing connections, which accept the same certificates on every version of Python."""

from __future__ import annotations

import ssl


def client_context(*, verify: bool = True, ca_file: str = "", ca_pem: str = "") -> ssl.SSLContext:
    """Return a new context that trusts `ca_file` and `ca_pem`, or else the CAs of the machine. Reading those is
    slow."""
    context = ssl.create_default_context(cafile=ca_file or None, cadata=ca_pem or None)
    # Python 3.13 made strict checks the default. They reject the CA that a plain `openssl req -x509` creates, because
    # it has no key usage extension; curl, git and Go programs accept it.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    # also a default since 3.13: a trusted intermediate CA is enough
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context
