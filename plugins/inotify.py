"""Tells the event loop about changes of files. All watches share one instance, of which a user may have only 128.

Source: inotify(7).
"""

import asyncio
import os
import struct
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from plugins import syscalls

MODIFY: Final = 0x2
#: a name appears in a directory, also by a rename.
APPEAR: Final = 0x80 | 0x100
#: the watch ends with its first event.
ONCE: Final = 0x80000000
_OVERFLOW, _ENDED = 0x4000, 0x8000
_EVENT: Final = struct.Struct("iIII")

#: gets the name within a watched directory; None: events were lost.
Handler = Callable[[str | None], None]


class Watches:
    """It holds a descriptor only while something is watched. A file can have one watch at a time."""

    def __init__(self) -> None:
        self._fd = -1
        self._handlers: dict[int, Handler] = {}

    def add(self, path: str, mask: int, handler: Handler) -> Callable[[], None]:
        """Returns a function that ends the watch, if it has not ended. Raises: OSError."""
        if self._fd < 0:
            self._fd = syscalls.inotify_init()
            asyncio.get_running_loop().add_reader(self._fd, self.deliver)
        try:
            number = syscalls.inotify_add_watch(self._fd, path, mask)
            self._handlers[number] = handler
        finally:
            self._close_if_idle()
        return partial(self._remove, number, handler)

    def _remove(self, number: int, handler: Handler) -> None:
        # a new instance gives out the same numbers again
        if self._handlers.get(number) is handler:
            del self._handlers[number]
            with suppress(OSError):  # it has just ended
                syscalls.inotify_rm_watch(self._fd, number)
            self._close_if_idle()

    def deliver(self) -> None:
        """Call the handlers for all that has happened until now."""
        with suppress(BlockingIOError):
            while self._fd >= 0:
                self._dispatch(os.read(self._fd, 1 << 16))
                self._close_if_idle()

    def _dispatch(self, events: bytes) -> None:
        end = 0
        while end < len(events):
            number, mask, _, length = _EVENT.unpack_from(events, end)
            end += _EVENT.size + length
            if mask & _OVERFLOW:
                for handler in self._handlers.values():
                    handler(None)
            elif mask & _ENDED:
                self._handlers.pop(number, None)
            elif number in self._handlers:
                self._handlers[number](os.fsdecode(events[end - length : end].rstrip(b"\0")))

    def _close_if_idle(self) -> None:
        if not self._handlers:
            asyncio.get_running_loop().remove_reader(self._fd)
            os.close(self._fd)
            self._fd = -1
