"""The global flags and the environment, as one value. Pure: the caller passes the environment.

Theory: a flag overrides ENCAMP_*, which overrides NOMAD_*. NOMAD_ADDR is not read, because it names an HTTP port.
"""

from __future__ import annotations

from collections.abc import Mapping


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

    def merge_environment(self, environment: Mapping[str, str]) -> None:
        """Fill settings that no flag has set."""
        self.address = self.address or environment.get("ENCAMP_ADDR", "")
        self.key_file = self.key_file or environment.get("ENCAMP_KEY_FILE", "")
        self.region = self.region or _either(environment, "REGION")
        self.namespace = self.namespace or _either(environment, "NAMESPACE")
        self.token = (self.token or _either(environment, "TOKEN")).strip()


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
