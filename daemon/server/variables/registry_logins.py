"""Seals the passwords for image registries, and opens them for the nodes that pull."""

from typing import Any

from daemon.model.job import Task
from daemon.model.security.registry_login import (
    RegistryCredentials,
    SealedRegistryLogin,
    login_key,
    registry_of_image,
    takes_login,
    with_credentials,
)
from daemon.server.variables.encrypter import Encrypter
from daemon.state.state import State

_TABLE = "registry_logins"


class RegistryLogins:
    """Every server can use it."""

    def __init__(self, state: State, encrypter: Encrypter) -> None:
        self._state = state
        self._encrypter = encrypter

    def sealed(self, namespace: str, registry: str, username: str, password: str) -> SealedRegistryLogin:
        """A login as it is stored. Raises: Unavailable, when there is no root key yet."""
        secret = self._encrypter.seal_secret(_TABLE, login_key(namespace, registry), password)
        return SealedRegistryLogin(namespace=namespace, registry=registry, username=username, secret=secret)

    def credentials_for(self, namespace: str, image: str) -> RegistryCredentials | None:
        """The namespace's credentials for the image's registry. Only a node may get them. Raises: Unavailable."""
        login = self._state.table(_TABLE).get(login_key(namespace, registry_of_image(image)))
        if login is None:
            return None
        password = self._encrypter.open_secret(_TABLE, login.key, login.secret)
        return RegistryCredentials(registry=login.registry, username=login.username, password=password)

    def of_task(self, namespace: str, task: Task) -> RegistryCredentials | None:
        """None also for a task that pulls nothing, or has credentials of its own."""
        if not takes_login(task.driver, task.config):
            return None
        return self.credentials_for(namespace, task.config["image"])

    def config_of(self, namespace: str, task: Task) -> dict[str, Any]:
        """The task's `config`, with the credentials as its `auth` block."""
        return with_credentials(task.config, self.of_task(namespace, task))
