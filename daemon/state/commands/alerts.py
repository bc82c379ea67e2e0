"""Commands about notifiers, their queues, and silences. Pure."""

from __future__ import annotations

from typing import ClassVar

from daemon.model.acl import Sealed
from daemon.model.alert import ALERTS_SINCE, Message, Notifier, Reported, Silence
from daemon.state.commands.base import Command


class NotifierPut(Command, frozen=True, kw_only=True):
    """Create or replace a notifier."""

    since: ClassVar[int] = ALERTS_SINCE

    spec: Notifier
    secret: Sealed | None = None


class NotifierDelete(Command, frozen=True, kw_only=True):
    """Delete a notifier."""

    since: ClassVar[int] = ALERTS_SINCE

    name: str


class AlertsReport(Command, frozen=True, kw_only=True):
    """Queue a message and record what it reports in one entry, so that a failover loses neither."""

    since: ClassVar[int] = ALERTS_SINCE

    name: str
    message: Message | None = None
    reported: tuple[Reported, ...] = ()
    #: ids of alerts.
    forgotten: tuple[str, ...] = ()


class NotifierAttempt(Command, frozen=True, kw_only=True):
    """The result of sending a message or, without `message_id`, a heartbeat."""

    since: ClassVar[int] = ALERTS_SINCE

    name: str
    message_id: str = ""
    error: str = ""


class SilencePut(Command, frozen=True, kw_only=True):
    """Create or replace a silence."""

    since: ClassVar[int] = ALERTS_SINCE

    silence: Silence
