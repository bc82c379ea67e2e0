"""Keeps the JSON of objects that clients poll for. Pure.

Theory: every request is still authorized and answered by a server. Only the translation is skipped, and only if the
server has sent an equal object, which takes far less time to check.
"""

from collections.abc import Callable
from typing import Any

import msgspec

from daemon.nomad_json.write import to_nomad

#: of JSON, for each kind of object; enough for a list of 10,000 jobs.
BYTES_MAX = 8 * 2**20


class EncodedCache:
    """For one kind of object, whose JSON depends only on the arguments of `view`."""

    def __init__(self, view: Callable[..., Any] = to_nomad) -> None:
        self._view = view
        self._kept: dict[object, tuple[tuple[Any, ...], msgspec.Raw]] = {}
        self._bytes = 0

    def encode(self, *arguments: Any) -> msgspec.Raw:
        """The JSON of `view(*arguments)`."""
        return msgspec.Raw(msgspec.json.encode(self._view(*arguments)))

    def json(self, key: object, *arguments: Any) -> msgspec.Raw:
        """Like `encode`, with the cache."""
        kept = self._kept.get(key)
        if kept is not None and kept[0] == arguments:
            return kept[1]
        text = self.encode(*arguments)
        self._bytes += len(text) - (len(kept[1]) if kept else 0)
        if self._bytes > BYTES_MAX:
            self._kept, self._bytes = {}, len(text)
        self._kept[key] = arguments, text
        return text
