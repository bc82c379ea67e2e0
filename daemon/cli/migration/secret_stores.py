"""Reads the secrets of Vault, and an export of Consul's keys, as the variables that templates read instead."""

import base64
import json
from collections.abc import Iterator
from typing import NamedTuple

from daemon.folders.text import read_text
from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.security.variable import item_of_key, path_of_secret
from daemon.node.vault import answers
from daemon.node.vault.client import Client, Mount
from daemon.node.vault.core import Failure

#: limits of one import.
SECRETS_MAX, DEPTH_MAX = 100_000, 64


class Source(NamedTuple):
    """The items of one variable. Without items, `remark` says why there are none."""

    path: str
    items: dict[str, str]
    remark: str = ""
    #: there is nothing to copy, which is no failure.
    is_empty: bool = False


class VaultTree:
    """Reads a key-value mount of either version. It sends only GET requests."""

    def __init__(self, client: Client, token: str) -> None:
        self._client = client
        self._token, self._namespace = token, client.settings.namespace
        self._mount = Mount()

    async def read(self, path: str) -> list[Source]:
        """The secret at a path, and all below it. Raises: InvalidInput, Unavailable."""
        path = path.strip("/")
        try:
            mount = await self._client.mount(path, token=self._token, namespace=self._namespace)
            if mount is None or not mount.is_key_value:
                raise InvalidInput(
                    f"{path!r} is not in a key-value mount that this token may read; check VAULT_TOKEN"
                )
            self._mount = mount
            rest = f"{path}/".removeprefix(mount.path)
            if mount.is_versioned and rest.startswith(("data/", "metadata/")):
                rest = rest.partition("/")[2]
            found = [each] if rest and (each := await self._secret(rest.removesuffix("/"))) else []
            await self._walk(rest, found)
        except Failure as failure:
            raise Unavailable(f"nothing was copied: {failure}") from None
        return found

    async def _walk(self, folder: str, found: list[Source]) -> None:
        if folder.count("/") > DEPTH_MAX or len(found) > SECRETS_MAX:
            raise InvalidInput(
                f"the tree has more than {SECRETS_MAX} secrets or {DEPTH_MAX} levels; import a part"
            )
        try:
            keys = (await self._data("metadata", folder, query="list=true")).get("keys")
        except Failure as failure:
            found += self._refusal(folder, failure)
            return
        for key in map(str, keys if isinstance(keys, list) else ()):
            if key.endswith("/"):
                await self._walk(folder + key, found)
            else:
                gone = Source(
                    self._variable(folder + key), {}, "its latest version is deleted", is_empty=True
                )
                found.append(await self._secret(folder + key) or gone)

    async def _secret(self, rest: str) -> Source | None:
        try:
            data = await self._data("data", rest)
        except Failure as failure:
            return next(self._refusal(rest, failure), None)
        data = answers.member(data, "data") if self._mount.is_versioned else data
        others = ", ".join(key for key, value in data.items() if type(value) is not str)
        items = {key: answers.written(value) for key, value in data.items()}
        remark = (others and f"stored as JSON text: {others}") if data else "it has no items"
        return Source(self._variable(rest), items, remark, is_empty=not data)

    async def _data(self, api: str, rest: str, query: str = "") -> dict[str, object]:
        path = f"{self._mount.path}{api}/{rest}" if self._mount.is_versioned else self._mount.path + rest
        text = await self._client.request(path, token=self._token, namespace=self._namespace, query=query)
        return answers.member(answers.parse(text), "data")

    def _refusal(self, rest: str, failure: Failure) -> Iterator[Source]:
        if failure.is_outage or failure.is_token_gone:
            raise failure
        if failure.status != 404:
            yield Source(self._variable(rest), {}, str(failure))

    def _variable(self, rest: str) -> str:
        """The variable that a template reads when it names this secret by its full path."""
        return path_of_secret(f"{self._mount.path}{'data/' if self._mount.is_versioned else ''}{rest}")


def consul_export(name: str, data: bytes) -> list[Source]:
    """The keys in the output of `consul kv export`, or of `GET /v1/kv/?recurse`. Pure. Raises: InvalidInput."""
    try:
        rows = json.loads(read_text(data))
    except (ValueError, RecursionError) as error:
        raise InvalidInput(f"{name} is not the JSON that `consul kv export` prints: {error}") from None
    if not isinstance(rows, list) or len(rows) > SECRETS_MAX:
        raise InvalidInput(
            f"{name} is not a list of at most {SECRETS_MAX} keys, as `consul kv export` prints it"
        )
    variables: dict[str, dict[str, str]] = {}
    refused = []
    for number, row in enumerate(rows, 1):
        fields = {key.lower(): value for key, value in row.items()} if isinstance(row, dict) else {}
        key, encoded = fields.get("key"), fields.get("value") or ""
        try:
            if not (isinstance(key, str) and isinstance(encoded, str) and "value" in fields and key.encode()):
                raise ValueError
            value = base64.b64decode(encoded, validate=True)
        except ValueError:
            raise InvalidInput(f'entry {number} of {name} needs a "key", and a "value" in base64') from None
        if key.endswith("/") and not value:
            # a folder
            continue
        path, item = item_of_key(key)
        try:
            text = value.decode()
        except UnicodeDecodeError:
            refused.append(Source(key, {}, "its value is not UTF-8 text"))
            continue
        if variables.setdefault(path, {}).setdefault(item, text) != text:
            refused.append(Source(key, {}, f"another key is the item {item} of the variable {path} already"))
    return [*(Source(path, items) for path, items in sorted(variables.items())), *refused]
