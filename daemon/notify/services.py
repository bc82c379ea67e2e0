"""Sends a message through Apprise.

Theory: Apprise has one result for all targets of a URL, and offers no access to their responses. So this process, which
serves a single order, wraps the functions through which Apprise speaks HTTP and SMTP.
"""

import logging
import smtplib
from dataclasses import dataclass, field, replace
from typing import Any

import apprise
from requests.adapters import HTTPAdapter

from daemon.notify.attempt import FINAL_STATUSES, Attempt, retry_after_s
from daemon.notify.outcome import Fate, Outcome
from plugins.tls import configure_libraries

#: one of Apprise's plugins, each of which has attributes of its own.
Service = Any
_FINAL_SMTP_STATUSES = range(550, 555)


def load(url: str) -> Service:
    """Apprise's plugin for a URL. Raises: LookupError."""
    service = apprise.Apprise.instantiate(url)
    if service is None or not service.enabled:
        raise LookupError
    if "overflow=" not in url:
        # a message that the service rejects for its length would be lost
        service.overflow_mode = apprise.OverflowMode.TRUNCATE
    return service


@dataclass
class Responses:
    """What the targets have said about one message."""

    is_accepted_by_any: bool = False
    failures: list[Outcome] = field(default_factory=list)
    retry_after_s: float = 0

    def add_transient(self, reason: str) -> None:
        """Note a failure without a response."""
        self.failures.append(Outcome(Fate.RETRIED, reason))

    def failure(self, fallback: str) -> Outcome:
        """The outcome of a failed message.

        A message is retried unless a target has accepted it, or all failures are final.
        """
        transient = [failure for failure in self.failures if not failure.is_final]
        decisive = transient or self.failures or [Outcome(Fate.RETRIED, fallback)]
        if self.is_accepted_by_any:
            return replace(decisive[0], fate=Fate.PARTIAL)
        return replace(decisive[0], retry_after_s=self.retry_after_s)


class _Log(logging.Handler):
    """Keeps the lines that explain a failure. Apprise's other debug messages have the payload."""

    def __init__(self) -> None:
        super().__init__()
        self.lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        line = record.getMessage()
        if record.levelno >= logging.WARNING or line.startswith("Socket Exception:"):
            self.lines.append(line.removeprefix("Socket Exception:"))


class Notification(Attempt):
    """A title and a text for all targets of a URL."""

    def __init__(self, order: dict[str, Any], service: Service) -> None:
        super().__init__(order)
        self.service = service
        self.responses = Responses()
        self._log = _Log()
        logger = logging.getLogger("apprise")
        logger.setLevel(logging.DEBUG)
        logger.addHandler(self._log)
        configure_libraries()
        self._watch_http()
        self._watch_mail()
        self._watch_targets()

    def send(self) -> Outcome:
        """The whole message at once."""
        payload = self.order["payload"]
        is_good = set(payload["counts"]) == {"resolved"}
        kind = apprise.NotifyType.SUCCESS if is_good else apprise.NotifyType.FAILURE
        return self.notify(self.service, payload["title"], payload["text"], kind)

    def interrupted(self, cause: str) -> Outcome:
        """Count the interruption as a transient failure, which is retried unless a target has the message."""
        self.responses.add_transient(cause)
        return self.responses.failure(cause)

    def notify(self, service: Service, title: str, text: str, kind: apprise.NotifyType) -> Outcome:
        """Call Apprise."""
        if apprise.Apprise(service).notify(
            text, title, notify_type=kind, body_format=apprise.NotifyFormat.TEXT
        ):
            return Outcome()
        return self.failure()

    def failure(self) -> Outcome:
        """The outcome of a failed call. Where no response explains it, Apprise's log does."""
        log = self.redactor.clean(" ".join(self._log.lines))
        return self.responses.failure(log or "Apprise could not deliver the message")

    def _watch_targets(self) -> None:
        """Wrap the plugin's `mark_delivered`, to learn whether any target has the message.

        A status of 200 proves no delivery: it may be that of a login, or come with an error.
        """
        plugin = type(self.service)
        original = plugin.mark_delivered

        def mark_delivered(service: Service, key: object, per_message: bool = False) -> None:
            # `per_message` marks an accessory, such as an icon, and not the message itself
            if not per_message:
                self.responses.is_accepted_by_any = True
            original(service, key, per_message)

        plugin.mark_delivered = mark_delivered

    def _watch_http(self) -> None:
        """Wrap the sending of HTTP requests, to record each failure in `responses`."""
        original = HTTPAdapter.send

        def send(adapter: HTTPAdapter, request: Any, **options: Any) -> Any:
            self.redactor.hide(str(request.headers.get("Authorization", "")))
            try:
                response = original(adapter, request, **options)
            except OSError as error:
                self.responses.add_transient(self.redactor.describe(error))
                raise
            if not response.ok:
                pause_s = retry_after_s(response.headers.get("Retry-After", ""))
                self.responses.retry_after_s = max(self.responses.retry_after_s, pause_s)
                is_final = response.status_code in FINAL_STATUSES
                refusal = self.redactor.refusal(response.status_code, response.content, is_final=is_final)
                self.responses.failures.append(refusal)
            return response

        HTTPAdapter.send = send  # type: ignore[method-assign, assignment]

    def _watch_mail(self) -> None:
        """Wrap the sending of mail, to record each refusal and delivery in `responses`."""
        original = smtplib.SMTP.sendmail

        def note(*refusals: tuple[int, Any]) -> None:
            for status, reason in refusals:
                refusal = self.redactor.refusal(status, reason, is_final=status in _FINAL_SMTP_STATUSES)
                self.responses.failures.append(refusal)

        def sendmail(*arguments: Any, **options: Any) -> Any:
            try:
                refused = original(*arguments, **options)
            except smtplib.SMTPRecipientsRefused as error:
                note(*error.recipients.values())
                raise
            except (smtplib.SMTPSenderRefused, smtplib.SMTPDataError) as error:
                note((error.smtp_code, error.smtp_error))
                raise
            except OSError as error:
                self.responses.add_transient(self.redactor.describe(error))
                raise
            # Apprise counts a mail as not delivered if only one of its copies was refused
            self.responses.is_accepted_by_any = True
            note(*refused.values())
            return refused

        smtplib.SMTP.sendmail = sendmail  # type: ignore[method-assign]
