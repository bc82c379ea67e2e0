"""Event streams with a limited buffer; a reader that is too slow is told to start again.

Theory: the gossip loop never waits for a reader. When a feed is full, it is emptied and gets one RESYNC event. Its
reader must then read `members()` again. Nothing else is lost, because the table has the complete state, and events only
report changes. A member does not keep a feed that its reader has dropped. It keeps those whose reader is waiting,
because perhaps nothing else does.
"""

import asyncio
import weakref
from collections import deque
from collections.abc import AsyncIterator

from gossip import limits
from gossip.model import Event, EventKind


class Feed:
    """The events for one reader: iterate with `async for`. Ends when the member stops or the feed is closed."""

    def __init__(self, feeds: Feeds, number: int) -> None:
        self._feeds = feeds
        self._number = number
        self._events: deque[Event] = deque()
        self._wake = asyncio.Event()
        self._ended = False

    def push(self, event: Event) -> None:
        """Add an event; never waits."""
        if self._ended:
            return
        if len(self._events) >= limits.FEED_EVENTS_MAX:
            self._events.clear()
            self._events.append(Event(kind=EventKind.RESYNC))
            self._feeds.resyncs += 1
        self._events.append(event)
        self._wake.set()

    def end(self) -> None:
        """Accept no more events; the reader can still read those in the buffer."""
        self._ended = True
        self._wake.set()

    def close(self) -> None:
        """Close the feed, because its reader needs no more events."""
        self.end()
        self._events.clear()
        self._feeds.remove(self._number)

    def __aiter__(self) -> AsyncIterator[Event]:
        return self

    async def __anext__(self) -> Event:
        while not self._events:
            if self._ended:
                raise StopAsyncIteration
            self._wake.clear()
            self._feeds.awaited.append(self)
            try:
                await self._wake.wait()
            finally:
                self._feeds.awaited.remove(self)
        return self._events.popleft()


class Feeds:
    """All feeds of one member, in the order in which they were opened."""

    def __init__(self) -> None:
        self._all: weakref.WeakValueDictionary[int, Feed] = weakref.WeakValueDictionary()
        self._opened = 0
        self.awaited: list[Feed] = []
        """Feeds whose reader is waiting for an event."""
        self.resyncs = 0
        """How often a reader was too slow."""

    def __len__(self) -> int:
        return len(self._all)

    def open(self) -> Feed:
        """A new feed, which gets all events from now on."""
        self._opened += 1
        feed = self._all[self._opened] = Feed(self, self._opened)
        return feed

    def remove(self, number: int) -> None:
        """Send no more events to this feed."""
        self._all.pop(number, None)

    def push(self, event: Event) -> None:
        """Send an event to every reader."""
        for feed in list(self._all.values()):
            feed.push(event)

    def end(self) -> None:
        """End all feeds, because the member stops."""
        for feed in list(self._all.values()):
            feed.end()
