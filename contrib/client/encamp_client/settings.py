"""How to reach a cluster: from arguments, the environment and the saved contexts, in the order of the command line."""

from __future__ import annotations

import json
import os
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import httpx

from ._folders.text import read_text
from .errors import InvalidInput, NotFound

_LOCAL_AGENT = "http://127.0.0.1:4646"
_TLS_VARIABLES = {
    "ca-cert": "CACERT",
    "client-cert": "CLIENT_CERT",
    "client-key": "CLIENT_KEY",
    "tls-server-name": "TLS_SERVER_NAME",
    "tls-skip-verify": "SKIP_VERIFY",
}


@dataclass
class Settings:
    address: str = ""
    token: str = field(default="", repr=False)
    namespace: str = ""
    region: str = ""
    tls: dict[str, str] = field(default_factory=dict)

    def complete(self, context: str, environment: Mapping[str, str]) -> None:
        """A context's token belongs to its address, so the current one is ignored when an address is given."""
        context = context or environment.get("ENCAMP_CONTEXT", "")
        if context in ("", "none"):
            self._fill(_variables(environment))
        if context != "none" and (context or not self.address):
            self._fill(_saved_context(context, environment))

    def _fill(self, values: Mapping[str, Any]) -> None:
        addresses = [*values.get("servers", ()), *values.get("address", "").split(",")]
        self.address = self.address or ",".join(dict.fromkeys(filter(None, addresses)))
        self.token = (self.token or values.get("token", "")).strip()
        self.namespace = self.namespace or values.get("namespace", "")
        self.region = self.region or values.get("region", "")
        self.tls = {**values.get("tls", {}), **self.tls}

    def urls(self) -> list[str]:
        """In the order in which they are tried."""
        addresses = [address.strip() for address in (self.address or _LOCAL_AGENT).split(",")]
        urls = [address.rstrip("/") for address in addresses if address.startswith(("https://", "http://"))]
        if not urls:
            raise InvalidInput(
                f"this client needs an https:// address, and {self.address!r} is none; `encamp cluster invite` "
                "makes a context with one"
            )
        for url in urls:
            is_local = _is_loopback(_host_of(url))
            if self.token and url.startswith("http://") and not is_local:
                raise InvalidInput(
                    f"the token was not sent to {url}, because it would not be encrypted: use an https:// address"
                )
        return urls

    def headers(self) -> dict[str, str]:
        # httpx would quote such a token in its error
        if not (self.token.isascii() and self.token.isprintable()):
            raise InvalidInput(
                "the token contains invalid characters; check `token`, ENCAMP_TOKEN and NOMAD_TOKEN"
            )
        return {"X-Nomad-Token": self.token} if self.token else {}

    def ssl_context(self) -> ssl.SSLContext:
        try:
            context = ssl.create_default_context(cafile=self.tls.get("ca-cert"))
            if "client-cert" in self.tls:
                # without a password, OpenSSL would ask for one at the terminal
                context.load_cert_chain(self.tls["client-cert"], self.tls.get("client-key"), password="")
        except OSError as error:
            raise InvalidInput(f"the certificates {self.tls} cannot be used: {error}") from None
        # accept the same certificates as the command, on every version of Python
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        if self.tls.get("tls-skip-verify", "").lower() in ("1", "t", "true"):
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        return context


def _host_of(url: str) -> str:
    try:
        return httpx.URL(url).host
    except httpx.InvalidURL as error:
        raise InvalidInput(f"the address {url!r} must have the form https://HOST:PORT: {error}") from None


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _variables(environment: Mapping[str, str]) -> dict[str, Any]:
    def either(name: str) -> str:
        return environment.get(f"ENCAMP_{name}") or environment.get(f"NOMAD_{name}", "")

    return {
        # NOMAD_ADDR may name a cluster of Nomad
        "address": environment.get("ENCAMP_ADDR", ""),
        "token": either("TOKEN"),
        "namespace": either("NAMESPACE"),
        "region": either("REGION"),
        "tls": {name: either(variable) for name, variable in _TLS_VARIABLES.items() if either(variable)},
    }


def _saved_context(name: str, environment: Mapping[str, str]) -> Mapping[str, Any]:
    """`name`: "" is the current one, if there is any."""
    home = environment.get("HOME") or os.path.expanduser("~")
    path = Path(
        environment.get("XDG_CONFIG_HOME") or os.path.join(home, ".config"), "encamp", "contexts.json"
    )
    current, contexts = _read_contexts(path)
    name = name or current
    if name and name not in contexts:
        known = ", ".join(sorted(contexts)) or "none"
        raise NotFound(f"there is no context {name!r} in {path} (known: {known})")
    return contexts.get(name, {})


def _read_contexts(path: Path) -> tuple[str, dict[str, dict[str, Any]]]:
    """The name of the current one, and all by name."""
    try:
        is_shared = os.name == "posix" and path.stat().st_mode & 0o077
        saved = json.loads(read_text(path.read_bytes()).strip() or "{}")
        contexts = saved.get("contexts", {})
        tokens = [context.get("token") for context in contexts.values()]
    except FileNotFoundError:
        return "", {}
    except (OSError, ValueError, AttributeError) as error:
        raise InvalidInput(
            f"cannot read the contexts in {path}: {error}; repair or remove the file"
        ) from None
    if is_shared and any(tokens):
        raise InvalidInput(
            f"{path} contains tokens, and other users have access to it; run `chmod 600 {path}`"
        )
    return saved.get("current", ""), contexts
