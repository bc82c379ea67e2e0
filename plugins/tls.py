"""TLS contexts for outgoing connections, which accept the same certificates on every version of Python."""

import ssl
from typing import Any

lazy import requests

lazy from plugins.syscalls import memfd_create


def client_context(*, verify: bool = True, ca_file: str = "", ca_pem: str = "") -> ssl.SSLContext:
    """Return a new context that trusts `ca_file` and `ca_pem`, or else the CAs of the machine. Reading those is
    slow."""
    context = _lenient(ssl.create_default_context(cafile=ca_file or None, cadata=ca_pem or None))
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


def load_key_pair(context: ssl.SSLContext, chain: str, key: str) -> None:
    """Both are PEM. `ssl` reads only files, and the key must not reach a disk."""
    with open(memfd_create("certificate"), "w") as file:
        file.write(chain + key)
        file.flush()
        context.load_cert_chain(f"/proc/self/fd/{file.fileno()}")


def configure_libraries() -> None:
    """Make `requests`, and libraries that create a default context, accept what `client_context` accepts. This
    changes the whole process, so it is for helper processes whose libraries take no context."""
    adapter = requests.adapters.HTTPAdapter

    of_machine = client_context()
    # `requests` loads the CAs that its caller names
    of_caller = _lenient(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    create = ssl.create_default_context
    describe_pool = adapter.build_connection_pool_key_attributes

    def create_lenient(*arguments: Any, **options: Any) -> ssl.SSLContext:
        return _lenient(create(*arguments, **options))

    def with_context(self: Any, request: Any, verify: Any, cert: Any = None) -> Any:
        host, pool = describe_pool(self, request, verify, cert)
        if verify:
            pool["ssl_context"] = of_machine if verify is True else of_caller
        return host, pool

    ssl.create_default_context = create_lenient
    adapter.build_connection_pool_key_attributes = with_context  # type: ignore[method-assign]


def _lenient(context: ssl.SSLContext) -> ssl.SSLContext:
    # strict checks are Python's default. They reject the CA that a plain `openssl req -x509` creates, because
    # it has no key usage extension; curl, git and Go programs accept it.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    # a trusted intermediate CA is enough
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context
