"""Commands about the credentials for image registries. Pure."""

from typing import ClassVar

from daemon.model.registry_login import LOGINS_SINCE, SealedRegistryLogin
from daemon.state.commands.base import Command


class RegistryLoginPut(Command, frozen=True, kw_only=True):
    """Store or replace a login."""

    since: ClassVar[int] = LOGINS_SINCE

    login: SealedRegistryLogin


class RegistryLoginDelete(Command, frozen=True, kw_only=True):
    """Remove a login."""

    since: ClassVar[int] = LOGINS_SINCE

    namespace: str
    registry: str
