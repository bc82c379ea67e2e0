"""Finds the credentials for an image's registry: the task's block, a file of `docker login`, or a helper.

Theory: the first source that knows the registry is used. Secrets go to the engine in a header, and are neither logged
nor stored. An `AuthError` names the source, never what was found there. The functions block, so they run in a thread.
"""

import base64
import json
import subprocess
from pathlib import Path
from typing import Any, Final

from plugins.docker_driver.config import AuthBlock
from plugins.docker_driver.settings import AuthSettings
from plugins.driver import DriverError
from plugins.image_names import DOCKER_HUB, registry_host, registry_of

HELPER_TIMEOUT_S: Final = 20.0
#: the address under which Docker keeps the credentials for Docker Hub.
_HUB_INDEX: Final = "https://index.docker.io/v1/"


class AuthError(DriverError):
    """Credentials are configured but cannot be read. A retry may help: a file may be rewritten, a store unlocked."""

    def __init__(self, message: str) -> None:
        super().__init__(message, recoverable=True)


def registry_header(image: str, block: AuthBlock | None, settings: AuthSettings) -> str:
    """The engine's X-Registry-Auth header; empty: pull without credentials. Raises AuthError."""
    host = registry_of(image)
    registry = _HUB_INDEX if host == DOCKER_HUB else host
    found: dict[str, str] = {}
    if block is not None and (block.username or block.password):
        found = {
            "username": block.username,
            "password": block.password,
            "email": block.email,
            "serveraddress": block.server_address or registry,
        }
    if not found and settings.config:
        found = _from_file(Path(settings.config), registry)
    if not found and settings.helper:
        found = _from_helper(settings.helper, registry)
    if not found:
        return ""
    return base64.urlsafe_b64encode(json.dumps(found).encode()).decode()


def _from_file(path: Path, registry: str) -> dict[str, str]:
    """Credentials in a Docker client's configuration file; empty when it does not know the registry."""
    try:
        content: Any = json.loads(path.read_bytes())
    except (OSError, ValueError) as error:
        raise AuthError(f"cannot read the registry credentials file {path}: {error}") from error
    if not isinstance(content, dict):
        raise AuthError(f"the registry credentials file {path} is not a JSON object")
    wanted = registry_host(registry)
    helpers = content.get("credHelpers") or {}
    for host, helper in helpers.items():
        if registry_host(host) == wanted:
            return _from_helper(str(helper), registry)
    for host, entry in (content.get("auths") or {}).items():
        if registry_host(host) != wanted or not isinstance(entry, dict):
            continue
        found = _entry(path, host, entry)
        if found:
            return {**found, "serveraddress": registry}
    if content.get("credsStore"):
        return _from_helper(str(content["credsStore"]), registry)
    return {}


def _entry(path: Path, host: str, entry: dict[str, Any]) -> dict[str, str]:
    """One entry of `auths`."""
    if entry.get("identitytoken"):
        return {"identitytoken": str(entry["identitytoken"])}
    if entry.get("auth"):
        try:
            name, colon, password = base64.b64decode(entry["auth"], validate=True).decode().partition(":")
        except ValueError as error:
            raise AuthError(f"the entry of {host} in {path} is not base64") from error
        if not colon:
            raise AuthError(f"the entry of {host} in {path} is not NAME:PASSWORD in base64")
        return {"username": name, "password": password.rstrip("\x00")}
    if entry.get("username"):
        return {"username": str(entry["username"]), "password": str(entry.get("password", ""))}
    return {}


def _from_helper(helper: str, registry: str) -> dict[str, str]:
    """Ask `docker-credential-HELPER get`; empty when it does not know the registry."""
    program = f"docker-credential-{helper}"
    try:
        done = subprocess.run(
            [program, "get"],
            input=registry.encode(),
            capture_output=True,
            timeout=HELPER_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise AuthError(f"the credential helper {program} could not be run for {registry}") from error
    if done.returncode != 0:
        words = done.stdout.decode(errors="replace").strip() or done.stderr.decode(errors="replace").strip()
        if "not found" in words:
            return {}
        raise AuthError(f"the credential helper {program} failed for {registry}: {words[:200]}")
    try:
        answer = json.loads(done.stdout)
        name, secret = str(answer["Username"]), str(answer["Secret"])
    except (ValueError, KeyError, TypeError) as error:
        raise AuthError(f"the credential helper {program} returned no credentials for {registry}") from error
    if name == "<token>":
        return {"identitytoken": secret, "serveraddress": registry}
    return {"username": name, "password": secret, "serveraddress": registry}
