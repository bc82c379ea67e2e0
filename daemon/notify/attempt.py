"""What all ways of sending share: how a refusal is judged, and how it is shown without secrets."""

import json
import re
import time
from abc import ABC, abstractmethod
from email.utils import mktime_tz, parsedate_tz
from typing import Any
from urllib.parse import unquote

from daemon.notify.outcome import Fate, Outcome

#: a retry of the same message would get these again.
FINAL_STATUSES = (400, 413, 422)
#: how much of a response is read.
BODY_BYTES = 4096
_SHOWN_LENGTH = 200
#: a part of a secret with this length is also hidden within a longer word.
_DISTINCT_LENGTH = 6
#: a receiver's mistake must not mute a notifier for long.
_RETRY_AFTER_MAX_S = 900.0


class Redactor:
    """Makes the text of libraries and receivers fit for an error. Any word of a URL may be a secret."""

    def __init__(self, order: dict[str, Any]) -> None:
        self._words: set[str] = set()
        address = order["url"].partition("://")[2]
        self.hide(re.sub(r"[?&]\w+=(?=[^=&])", " ", address))
        self.hide(order.get("secret", ""))

    def hide(self, secret: str) -> None:
        """Hide the words of a secret, also in the encodings in which a receiver may repeat it."""
        forms = f"{secret} {unquote(secret)} {json.dumps(unquote(secret))}"
        self._words = self._words.union(re.findall(r"\w+", forms.lower()))

    def clean(self, text: str) -> str:
        """The text as one short line, without secrets."""
        text = re.sub(r"\w+", lambda word: "*" if self._is_secret(word[0].lower()) else word[0], text)
        text = "".join(each if each.isprintable() else " " for each in text)
        return " ".join(text.split())[:_SHOWN_LENGTH]

    def _is_secret(self, word: str) -> bool:
        if word in self._words:
            return True
        return any(secret in word for secret in self._words if len(secret) >= _DISTINCT_LENGTH)

    def describe(self, error: BaseException) -> str:
        """The first cause of the failure, which each library wraps in a longer message."""
        while error.__context__ is not None:
            error = error.__context__
        return self.clean(str(error)) or type(error).__name__

    def refusal(self, status: int, body: bytes, *, is_final: bool) -> Outcome:
        """The status of HTTP or SMTP, with the receiver's reason."""
        text = body[:BODY_BYTES].decode(errors="replace")
        if len(body) >= BODY_BYTES:
            # half of a secret would not be recognized
            text = re.sub(r"\b\w+$", "", text)
        fate = Fate.REJECTED if is_final else Fate.RETRIED
        return Outcome(fate, f"the receiver responded with status {status}", quote=self.clean(text))


class Attempt(ABC):
    """One attempt to send a message.

    The constructor does all slow preparation, because only `send` counts against the deadline.
    """

    def __init__(self, order: dict[str, Any]) -> None:
        self.order = order
        self.redactor = Redactor(order)

    @abstractmethod
    def send(self) -> Outcome:
        """Send the message. Blocking."""

    @abstractmethod
    def interrupted(self, cause: str) -> Outcome:
        """The outcome if `send` has raised an error, or is still running in another thread."""


def retry_after_s(header: str) -> float:
    """The pause that a `Retry-After` asks for, in seconds or as a date; 0 if it is malformed."""
    try:
        date = parsedate_tz(header)
        seconds = mktime_tz(date) - time.time() if date else float(header)
    except ValueError, OverflowError:
        return 0
    return min(seconds, _RETRY_AFTER_MAX_S) if seconds > 0 else 0
