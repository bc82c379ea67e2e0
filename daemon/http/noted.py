"""The query and the body of a request, which note what a handler has read of them. Pure.

Theory: whatever no handler has read had no effect, and the client is told so. A route needs no list of its parameters
for that, so no list can be out of date.
"""

from typing import Any

from starlette.datastructures import QueryParams


class NotedQuery(QueryParams):
    """Query parameters."""

    def __init__(self, parameters: QueryParams) -> None:
        super().__init__(parameters)
        self.read: set[str] = set()

    def __getitem__(self, name: str) -> str:
        """The last value."""
        self.read.add(name)
        return super().__getitem__(name)

    def __contains__(self, name: Any) -> bool:
        """Some parameters count by their presence."""
        self.read.add(name)
        return super().__contains__(name)

    def getlist(self, key: str) -> list[str]:
        """All values."""
        self.read.add(key)
        return super().getlist(key)

    def unread(self) -> list[str]:
        """The names that nothing has asked for."""
        return [name for name in self if name not in self.read]


class NotedBody(dict[str, Any]):
    """The object of a body. Code that takes all of its members reports the unknown ones itself."""

    def __init__(self, members: dict[str, Any]) -> None:
        super().__init__(members)
        self._read: set[str] = set()

    def __getitem__(self, key: str) -> Any:
        """One member."""
        self._read.add(key)
        return super().__getitem__(key)

    def items(self) -> Any:
        self._read.update(self)
        return super().items()

    def __ror__(self, defaults: Any) -> Any:
        """All members, over some defaults."""
        return defaults | dict(self.items())

    def unread(self) -> list[str]:
        """The keys of the members that are set, and that nothing has asked for."""
        return [key for key, value in super().items() if value and key not in self._read]
