"""Commands about the grants that stand for Vault's policies. Pure."""

from daemon.model.security.vault import VaultGrant
from daemon.state.commands.base import Command


class VaultGrantsChange(Command, frozen=True, kw_only=True):
    """Add and remove grants. To add one that exists, or to remove one that does not, is no error."""

    added: tuple[VaultGrant, ...] = ()
    removed: tuple[VaultGrant, ...] = ()
