"""The `vault` block of job files: its keys, and the struct that they make. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from daemon.jobspec.schema.blocks import Key, block
from daemon.model.vault import Vault

if TYPE_CHECKING:
    from daemon.jobspec.schema.reader import Fields

# fmt: off
VAULT = block("vault",
    "Lets templates read secrets and get certificates, from encamp itself or from a real Vault; see `encamp help "
    "vault`. In a job or group it applies to all tasks that have no block of their own.",
    Key("role", "string", "the agent's, or Vault's default",
        "The role with which the task logs in. Without Vault, the grants for this name apply."),
    Key("policies", "strings", "none", "Without Vault, the grants for these names apply. A real Vault ignores them."),
    Key("namespace", "string", "the agent's", "The namespace in Vault."),
    Key("cluster", "string", '`"default"`', "The `name` of the agent's `vault` block."),
    Key("env", "bool", "`true`", "Pass the token as `VAULT_TOKEN`."),
    Key("disable_file", "bool", "`false`", "Do not write the token to `secrets/vault_token`."),
    Key("change_mode", "string", '`"restart"`',
        "What happens when the task gets a new token: `restart`, `signal` or `noop`. A renewal keeps the token."),
    Key("change_signal", "string", "SIGHUP", 'The signal for `change_mode = "signal"`.'),
    Key("allow_token_expiration", "bool", "`false`", "Never renew the token, for tasks that need it only to start."),
)
# fmt: on


def vault(*layers: Fields) -> Vault | None:
    """The first block among those of a task, its group and its job. Blocks are not merged."""
    found = next(filter(None, (each.one("vault") for each in layers)), None)
    if found is None:
        return None
    given = {key: value for key, value in found.values.items() if value != ""}
    if "change_mode" in given:
        given["change_mode"] = given["change_mode"].lower()
    return Vault(**given)
