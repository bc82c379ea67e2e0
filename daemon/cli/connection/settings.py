"""The global flags, the environment and the context, as one value.

Theory: a flag overrides ENCAMP_*, which overrides NOMAD_*. NOMAD_ADDR counts only when the program is called as
`nomad`, because it may name a cluster of Nomad. A context that is selected by name replaces the environment's values.
The current context only fills the gaps, and is ignored when an address is given: its token belongs to its address.
"""

import os
import sys
from collections.abc import Mapping

lazy from daemon.cli.connection import contexts

#: options for https:// addresses -> their variables without the prefix, what they take, and their help.
TLS_OPTIONS = {
    "ca-cert": ("CACERT", "FILE", "CA that has signed the certificate of an https:// address"),
    "client-cert": ("CLIENT_CERT", "FILE", "Client certificate for an https:// address"),
    "client-key": ("CLIENT_KEY", "FILE", "Key of that certificate"),
    "tls-server-name": ("TLS_SERVER_NAME", "NAME", "Host name that the agent's certificate must have"),
    "tls-skip-verify": ("SKIP_VERIFY", "", "Accept any certificate of the agent, which is not safe"),
}
CONTEXT_FIELDS = ("address", "key_file", "token", "region", "namespace")
_PLACES = ("region", "namespace")
#: a token is never printed.
_REPEATED = ("context", "address", "key-file", "region", "namespace")


class Settings:
    """The settings that every command needs. Filled while the options are parsed.

    It is no dataclass, because every command would wait for the import of that module.
    """

    def __init__(
        self,
        address: str = "",
        key_file: str = "",
        region: str = "",
        namespace: str = "",
        stale: bool = False,
        color: bool | None = None,
        token: str = "",
    ) -> None:
        #: "": `address.choose` finds the address.
        self.address = address
        #: file with an operator's keys, for agents on other machines.
        self.key_file = key_file
        self.region = region
        self.namespace = namespace
        #: accept the answer of any server, even if it may be old.
        self.stale = stale
        #: None: decided by the terminal and the environment.
        self.color = color
        #: the secret of an ACL token.
        self.token = token
        #: values by the names in TLS_OPTIONS.
        self.tls: dict[str, str] = {}
        #: the name of the context; "none" or "": there is none.
        self.context = ""
        #: the one that the project's environment names. Only flags come before it.
        self.project_context = ""
        #: the address is that of the context.
        self.has_context_address = False
        #: for `region` and `namespace`, unless a flag has set them: the variable or the context that has.
        self.origins: dict[str, str] = {}
        #: the global options that a suggested command needs to mean the same objects. Copies of the settings share it.
        self.repeated: dict[str, str] = {}
        #: the namespace that a command without options would use; "": not known.
        self._usual_namespace = ""
        self._is_merged = False

    def note_namespace(self, namespace: str) -> None:
        """Record that the command is about this namespace, whatever has selected it."""
        if namespace == self._usual_namespace:
            self.repeated.pop("namespace", None)
        elif namespace:
            self.repeated["namespace"] = namespace

    def merge_environment(self, environment: Mapping[str, str]) -> None:
        """Fill settings that no flag has set. Raises: NotFound, InvalidInput for a context that cannot be used."""
        if not self._is_merged:
            self._is_merged = True
            given = {name: getattr(self, name.replace("-", "_")) for name in _REPEATED}
            self.repeated |= {name: value for name, value in given.items() if value not in ("", "*")}
        self._merge(environment)
        if "namespace" in self.origins or not self.namespace:
            self._usual_namespace = self.namespace or "default"

    def _merge(self, environment: Mapping[str, str]) -> None:
        if self.project_context and not (self.context or self.address):
            self.context = self.repeated["context"] = self.project_context
        self.context = self.context or environment.get("ENCAMP_CONTEXT", "")
        if self.context in ("", "none"):
            self._merge_variables(environment)
        path = contexts_path(environment)
        if self.context == "none" or (not self.context and (self.address or not os.path.exists(path))):
            return
        found = contexts.read(path)
        self.context = self.context or found.current
        if self.context:
            context = found.get(self.context)
            if not self.address:
                self.address, self.has_context_address = ",".join(context.addresses), True
            for field in CONTEXT_FIELDS:
                if field in _PLACES and not getattr(self, field) and getattr(context, field):
                    self.origins[field] = f'the context "{self.context}"'
                setattr(self, field, (getattr(self, field) or getattr(context, field)).strip())
            self.tls = context.tls | self.tls

    def _merge_variables(self, environment: Mapping[str, str]) -> None:
        self.address = self.address or environment.get("ENCAMP_ADDR", "")
        if not self.address and sys.argv[0].rpartition("/")[2] == "nomad":
            self.address = environment.get("NOMAD_ADDR", "")
        for name, (variable, _, _) in TLS_OPTIONS.items():
            if value := _either(environment, variable):
                self.tls.setdefault(name, value)
        self.key_file = self.key_file or environment.get("ENCAMP_KEY_FILE", "")
        for field in _PLACES:
            for variable in (f"ENCAMP_{field.upper()}", f"NOMAD_{field.upper()}"):
                if not getattr(self, field) and environment.get(variable):
                    setattr(self, field, environment[variable])
                    self.origins[field] = variable
        self.token = (self.token or _either(environment, "TOKEN")).strip()


def contexts_path(environment: Mapping[str, str]) -> str:
    """The file of the user's contexts."""
    home = environment.get("XDG_CONFIG_HOME") or os.path.join(environment.get("HOME") or "/", ".config")
    return os.path.join(home, "encamp", "contexts.json")


def _either(environment: Mapping[str, str], name: str) -> str:
    return environment.get(f"ENCAMP_{name}") or environment.get(f"NOMAD_{name}", "")


def wants_color(flag: bool | None, environment: Mapping[str, str], is_terminal: bool) -> bool:
    """Whether to use colours: decided by the flag, then NO_COLOR and similar variables, then the terminal."""
    if flag is not None:
        return flag
    if any(environment.get(name) for name in ("NO_COLOR", "ENCAMP_CLI_NO_COLOR", "NOMAD_CLI_NO_COLOR")):
        return False
    if any(environment.get(name) for name in ("ENCAMP_CLI_FORCE_COLOR", "NOMAD_CLI_FORCE_COLOR")):
        return True
    return is_terminal and environment.get("TERM") != "dumb"
