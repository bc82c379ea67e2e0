"""How to reach a cluster: from arguments, the environment and the saved contexts, in the order of the command line."""

from __future__ import annotations

import json
import os
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .errors import InvalidInput, NotFound

_LOCAL_AGENT = "http://127.0.0.1:4646"
_TLS_VARIABLES = {
    "ca-cert": "CACERT",
    "client-cert": "CLIENT_CERT",
    "client-key": "CLIENT_KEY",
    "tls-server-name": "TLS_SERVER_NAME",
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
        self.address = self.address or ",".join([*values.get("servers", ()), values.get("address", "")])
        self.address = self.address.strip(",")
        self.token = (self.token or values.get("token", "")).strip()
        self.namespace = self.namespace or values.get("namespace", "")
        self.region = self.region or values.get("region", "")
        self.tls = {**values.get("tls", {}), **self.tls}

    @property
    def urls(self) -> list[str]:
        addresses = dict.fromkeys(address.strip() for address in (self.address or _LOCAL_AGENT).split(","))
        urls = [address.rstrip("/") for address in addresses if address.startswith(("https://", "http://"))]
        if not urls:
            raise InvalidInput(
                f"this client needs an https:// address, and {self.address!r} is none; `encamp cluster invite` "
                "makes a context with one"
            )
        return urls

    def ssl_context(self) -> ssl.SSLContext:
        try:
            context = ssl.create_default_context(cafile=self.tls.get("ca-cert"))
            if "client-cert" in self.tls:
                context.load_cert_chain(self.tls["client-cert"], self.tls.get("client-key"))
        except OSError as error:
            raise InvalidInput(f"the certificates {self.tls} cannot be used: {error}") from None
        return context


def _variables(environment: Mapping[str, str]) -> dict[str, Any]:
    def either(name: str) -> str:
        return environment.get(f"ENCAMP_{name}") or environment.get(f"NOMAD_{name}", "")

    return {
        "address": environment.get("ENCAMP_ADDR", ""),
        "token": either("TOKEN"),
        "namespace": either("NAMESPACE"),
        "region": either("REGION"),
        "tls": {name: either(variable) for name, variable in _TLS_VARIABLES.items() if either(variable)},
    }


def _saved_context(name: str, environment: Mapping[str, str]) -> Mapping[str, Any]:
    """`name`: "" is the current one, if there is any."""
    home = environment.get("XDG_CONFIG_HOME") or os.path.join(
        environment.get("HOME") or Path.home(), ".config"
    )
    path = Path(home, "encamp", "contexts.json")
    try:
        saved = json.loads(path.read_bytes().strip() or b"{}")
        contexts: dict[str, dict[str, Any]] = dict(saved.get("contexts", {}))
        name = name or saved.get("current", "")
    except FileNotFoundError:
        contexts = {}
    except (OSError, ValueError, TypeError, AttributeError) as error:
        raise InvalidInput(
            f"cannot read the contexts in {path}: {error}; repair or remove the file"
        ) from None
    if name and name not in contexts:
        raise NotFound(f"there is no context {name!r} in {path}; `encamp context list` lists them")
    return contexts.get(name, {})
