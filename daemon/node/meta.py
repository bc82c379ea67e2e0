"""The node's metadata: that of its configuration, and the changes of `encamp node meta apply`, which it stores."""

import asyncio
import re
import sqlite3
from collections.abc import Callable, Mapping

from daemon.api.node_meta import NodeMetaResponse
from daemon.model.errors import InvalidInput, Unavailable
from daemon.node.store import NodeStore

#: of all dynamic keys and values together; the metadata is in every registration and in every server's memory.
CHARS_MAX = 64 * 1024
#: what `${meta.KEY}` can name.
_KEY = re.compile(r"[\w-]+(\.[\w-]+)*", re.ASCII)


class NodeMeta:
    """`on_change` is called after `current` has changed."""

    def __init__(self, static: dict[str, str], store: NodeStore, on_change: Callable[[], None]) -> None:
        self._static = self.current = static
        self._dynamic: dict[str, str | None] = {}
        self._store = store
        self._on_change = on_change
        self._writing = asyncio.Lock()

    async def load(self) -> None:
        """Continue with the changes that an earlier agent has stored."""
        self._use(await self._store.load_meta())

    def read(self) -> NodeMetaResponse:
        """The metadata, and its two sources."""
        return NodeMetaResponse(meta=self.current, dynamic=self._dynamic, static=self._static)

    async def apply(self, changes: Mapping[str, str | None]) -> NodeMetaResponse:
        """Make all of the changes, or none; None unsets a key. Raises: InvalidInput, Unavailable."""
        for key in changes:
            if key not in self._static and not _KEY.fullmatch(key):
                raise InvalidInput(
                    f"{key[:140]!r} is not a valid key: use letters, digits, - and _, with dots between"
                )
        # a caller that gives up must not leave the file and the memory different
        await asyncio.shield(self._write(changes))
        return self.read()

    async def _write(self, changes: Mapping[str, str | None]) -> None:
        async with self._writing:
            merged = {**self._dynamic, **changes}
            dynamic = {
                key: value for key, value in merged.items() if value is not None or key in self._static
            }
            if sum(len(key) + len(value or "") for key, value in dynamic.items()) > CHARS_MAX:
                raise InvalidInput(
                    f"the dynamic metadata of a node has at most {CHARS_MAX} characters; unset keys"
                )
            try:
                await self._store.put_meta(dynamic)
            except sqlite3.Error as error:
                raise Unavailable(
                    f"the node could not store its metadata, and has not changed it: {error}"
                ) from error
            self._use(dynamic)
            self._on_change()

    def _use(self, dynamic: dict[str, str | None]) -> None:
        self._dynamic = dynamic
        self.current = {key: value for key, value in {**self._static, **dynamic}.items() if value is not None}
