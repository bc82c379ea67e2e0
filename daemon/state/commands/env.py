"""The command about the overrides of a job that does not exist yet. Pure."""

from daemon.model.releases.encrypted_env import EncryptedValue
from daemon.model.releases.env_overrides import WaitingEnv
from daemon.state.commands.base import Command


class WaitingEnvPut(Command, frozen=True, kw_only=True):
    """Replace them; a row without overrides is removed. `values`: those that the state lacks."""

    row: WaitingEnv
    values: tuple[EncryptedValue, ...] = ()
