"""Keyboard: delivers key presses one at a time, so that keys that arrive together act as if they were typed slowly.

Theory: Textual chooses the receiver of a key when the key arrives, and each widget has a message queue of its own. A
key that a widget handles itself (a letter) therefore overtakes an earlier one that bubbles up to a binding (backspace),
and keys reach a dialog that an earlier key has already closed. So input waits here until the previous event has taken
effect.
"""

import asyncio
from collections import deque
from contextlib import suppress
from typing import Any

from textual.app import App
from textual.events import Key, Paste
from textual.message_pump import MessagePump

#: events that may wait; further ones are dropped.
WAITING_MAX = 100_000
#: a widget that is busy for longer no longer holds back the next key.
BUSY_S = 2.0
#: longest pause between two keys of one typed answer.
ANSWER_GAP_S = 1.0


class Keyboard:
    """The queue of input in front of an application."""

    def __init__(self, app: App[Any]) -> None:
        self._app = app
        self._waiting: deque[Key | Paste] = deque()
        self._released: Key | Paste | None = None
        self._is_delivering = False
        #: the keys that would complete the answer to the last question, and the time of its latest key.
        self._rest: list[str] = []
        self._answered_s = 0.0

    def intercept(self, event: Key | Paste) -> bool:
        """Queue an event from the terminal. False for one that this queue has released."""
        if event is self._released:
            return False
        if isinstance(event, Key) and event.key == "ctrl+c":
            self._waiting.clear()
        if len(self._waiting) < WAITING_MAX:
            self._waiting.append(event)
        if not self._is_delivering:
            self._is_delivering = True
            self._app.run_worker(self._deliver(), group="keyboard")
        return True

    def drop_waiting(self) -> None:
        """Discard the input that has arrived so far."""
        self._waiting.clear()

    def drop_rest_of_answer(self, first: Key) -> None:
        """Discard what was typed together with an answer, and the rest of "yes" or "no" and Enter when it follows."""
        self._rest = {"y": ["e", "s", "enter"], "n": ["o", "enter"]}.get(first.key.lower(), [])
        self._answered_s = first.time
        while self._waiting:
            self._continues_answer(self._waiting.popleft())

    def _continues_answer(self, event: Key | Paste) -> bool:
        rest, self._rest = self._rest, []
        if not rest or not isinstance(event, Key) or event.time - self._answered_s > ANSWER_GAP_S:
            return False
        if event.key.lower() == rest[0]:
            self._rest, self._answered_s = rest[1:], event.time
            return True
        return event.key == "enter"

    def _pages_unsized_list(self, event: Key | Paste) -> bool:
        """Textual raises a KeyError when a list of choices is paged before its layout, or in a tiny terminal."""
        if (
            not isinstance(event, Key)
            or event.key not in ("pageup", "pagedown")
            or not self._app.screen_stack
        ):
            return False
        return any(not each.scrollable_content_region for each in self._app.screen.query("OptionList"))

    async def _deliver(self) -> None:
        try:
            while self._waiting:
                event = self._waiting.popleft()
                if not self._continues_answer(event) and not self._pages_unsized_list(event):
                    self._released = event
                    self._app.post_message(event)
                    with suppress(TimeoutError):
                        async with asyncio.timeout(BUSY_S):
                            await self._settled()
        finally:
            self._is_delivering = False

    async def _settled(self) -> None:
        """Wait until the released event, and the messages that it caused, have been handled."""
        await _flushed(self._app)
        # one pass carries a key up to its binding, the next one the messages of that action
        passes = 2
        while passes:
            path = self._path()
            for pump in path:
                await _flushed(pump)
            passes = passes - 1 if path == self._path() else 2

    def _path(self) -> list[MessagePump]:
        """The receivers of a key, in the order in which it bubbles."""
        if not self._app.screen_stack:
            return []
        return [*(self._app.focused or self._app.screen).ancestors_with_self]


async def _flushed(pump: MessagePump) -> None:
    """Wait until a widget has handled the messages that it has now, or has been removed."""
    reached: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    # Textual inspects the signature of each callback, which is slow for a built-in method
    if pump._task is not None and pump.call_later(lambda: reached.set_result(None)):
        await asyncio.wait([reached, pump._task], return_when=asyncio.FIRST_COMPLETED)
