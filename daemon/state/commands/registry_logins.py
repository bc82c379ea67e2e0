"""Commands about the credentials for image registries. Pure."""

from daemon.model.security.registry_login import SealedRegistryLogin
from daemon.state.commands.base import Command


class RegistryLoginPut(Command, frozen=True, kw_only=True):
    """Store or replace a login."""

    login: SealedRegistryLogin


class RegistryLoginDelete(Command, frozen=True, kw_only=True):
    """Remove a login."""

    namespace: str
    registry: str
