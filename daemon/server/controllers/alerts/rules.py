"""Decides what a notifier has to report, and when. Pure.

Theory: the state records what each notifier has last said about each alert. The difference from the current alerts is
the next message, so a new leader continues where the old one stopped. The timers are in memory, and those that still
run are stored now and then, so that frequent elections cannot put a message off for ever.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.monitoring.alert import EVENT_NS, Alert, Notifier, Reported, Silence, StoredNotifier, Uptime
from daemon.server.controllers.alerts.causes import as_listed, chain_of

#: a condition has ended when it has been absent for this long. Each relapse quadruples that, up to CLEAR_MAX_NS.
CLEAR_NS, CLEAR_MAX_NS = 15 * NS_PER_S, 120 * NS_PER_S
#: how long after its end a condition that returns counts as a relapse.
MEMORY_NS = 3600 * NS_PER_S
#: how long an end is remembered while messages wait: a paging service needs those that no message lists.
_UNDELIVERED_NS = 7 * 24 * 3600 * NS_PER_S
#: the least time between two reports of events with the same id.
REPEAT_NS = 1800 * NS_PER_S
#: a message is sent when nothing was added for QUIET_NS, or after GATHER_NS, but not within GAP_NS of the last one.
QUIET_NS, GATHER_NS, GAP_NS = 5 * NS_PER_S, 60 * NS_PER_S, 30 * NS_PER_S
#: the same as GATHER_NS for a message about a job that is down.
URGENT_NS = 20 * NS_PER_S
#: an open alert is sent again when it has become critical anew for this long, or this long after its rejection.
RELAPSE_NS, REJECTED_NS = 60 * NS_PER_S, 120 * NS_PER_S
#: a critical alert is sent again when it has been only a warning for this long.
BETTER_NS = 120 * NS_PER_S
#: an open alert is sent again when its cause has been gone, or another, for this long, or for a shorter `after`.
HANDOVER_NS = 60 * NS_PER_S
#: limits the size of a log entry.
CHANGES_MAX, _PENDING_MAX = 2000, 100


def silenced_until(silences: Iterable[Silence], alert: Alert) -> int:
    """The end of the longest silence of this alert, which may be past; 0: it has none."""
    return max((each.until_ns for each in silences if each.covers(alert)), default=0)


def _handover_ns(spec: Notifier) -> int:
    return min(spec.after_ns, HANDOVER_NS)


@dataclass(slots=True)
class Span:
    """When this leader has first and last seen a condition, in the cluster's time."""

    alert: Alert
    first_ns: int
    last_ns: int
    #: the same for its latest time as a critical one; 0: it has had none.
    critical_first_ns: int = 0
    critical_last_ns: int = 0
    #: the groups of its job that have been down meanwhile.
    down_groups: frozenset[str] = frozenset()
    #: its absence has been certain for CLEAR_NS, so planned work that begins now has nothing to do with it.
    has_ended: bool = False
    #: the ids of its causes, the direct one first, and when they last changed.
    causes: tuple[str, ...] = ()
    causes_changed_ns: int = 0

    def note_critical(self, now_ns: int, previous_pass_ns: int) -> None:
        """Note that the condition is critical now. After a gap of CLEAR_NS, a new critical period begins."""
        if not self.critical_first_ns or previous_pass_ns - self.critical_last_ns >= CLEAR_NS:
            self.critical_first_ns = now_ns
        self.critical_last_ns = now_ns

    def note_causes(self, causes: tuple[str, ...], now_ns: int) -> None:
        if causes != self.causes:
            self.causes = causes
            self.causes_changed_ns = now_ns

    def prolong(self, now_ns: int) -> None:
        """Assume that the condition still holds, and is as severe as when it was last seen."""
        if self.critical_last_ns >= self.last_ns:
            self.critical_last_ns = max(self.critical_last_ns, now_ns)
        self.last_ns = now_ns


class Tracker:
    """The current alerts, and how long each has lasted."""

    def __init__(self, inherited: Uptime | None = None) -> None:
        """`inherited`: has the timers of the previous leader."""
        #: when some of the conditions began that no notifier has reported yet.
        self.pending = inherited.pending if inherited is not None else {}
        #: when some of the conditions ended that are still open.
        self.ended = inherited.ended if inherited is not None else {}
        self.alerts: dict[str, Alert] = {}
        self.spans: dict[str, Span] = {}
        self.now_ns = self.day_ns = 0

    def update(
        self,
        found: Iterable[Alert],
        reported: Iterable[Reported],
        is_undecided: Callable[[Alert], bool],
        now_ns: int,
        day_ns: int,
    ) -> None:
        """Take the alerts of a new pass, with their direct causes.

        `is_undecided`: whether the absence of one says nothing about its end.
        """
        # events of earlier passes are carried over, because the state may drop one before it has been reported
        events = (replace(each, status="event") for each in self.alerts.values() if each.event_ns)
        self.alerts = {
            each.id: each
            for each in (*events, *found)
            if each.status == "firing" or each.event_ns > day_ns - EVENT_NS
        }

        # an alert is open if a notifier has reported it as firing, and not yet as resolved
        open_ = {each.alert.id: each.alert for each in reported if each.alert.status == "firing"}
        self._begin_spans(open_, now_ns, day_ns)
        self._advance_spans(open_, is_undecided, now_ns)
        self.now_ns = now_ns
        self.day_ns = day_ns
        unreported = (id_ for id_ in reversed(self.spans) if id_ in self.alerts and id_ not in open_)
        self.pending = {id_: self.spans[id_].first_ns for id_ in islice(unreported, _PENDING_MAX)}
        ended = (id_ for id_, span in self.spans.items() if span.has_ended)
        self.ended = {id_: self.spans[id_].last_ns for id_ in islice(ended, _PENDING_MAX)}

    def _begin_spans(self, open_: dict[str, Alert], now_ns: int, day_ns: int) -> None:
        """Begin a span for each condition that is new to this leader. `open_`: those reported as firing."""
        for id_, alert in (self.alerts | open_).items():
            if alert.status != "firing" or id_ in self.spans:
                continue
            first_ns = self.pending.get(id_, now_ns)
            if alert.is_crash_loop:
                # leaders that crash in turn may each live for less than a notifier's `after`
                first_ns = min(first_ns, now_ns - (day_ns - alert.since_ns))
            since_ns = alert.since_ns or (day_ns - (now_ns - first_ns))
            span = Span(replace(alert, since_ns=since_ns), first_ns, now_ns, causes_changed_ns=now_ns)
            if id_ in open_ and id_ in self.ended:
                span.last_ns = self.ended[id_]
                span.has_ended = True
            if id_ in open_ and alert.critical:
                # an earlier leader has reported this outage, so it must not look like a relapse
                span.critical_first_ns = 1  # earlier than any report; 0 would mean "never critical"
                span.critical_last_ns = now_ns + RELAPSE_NS
            self.spans[id_] = span

    def _advance_spans(
        self, open_: dict[str, Alert], is_undecided: Callable[[Alert], bool], now_ns: int
    ) -> None:
        """Extend the spans of conditions that hold or may hold, and drop those that have ended and are not open."""
        previous_pass_ns = self.now_ns
        for id_, span in list(self.spans.items()):
            alert = self.alerts.get(id_)
            has_ended_unreported = id_ not in open_ and span.last_ns < previous_pass_ns
            if alert is not None and alert.status == "firing":
                self.alerts[id_] = replace(alert, since_ns=span.alert.since_ns)
                span.note_causes(tuple(cause.id for cause in chain_of(alert, self.alerts)), now_ns)
                if alert.critical:
                    span.note_critical(now_ns, previous_pass_ns)
                elif is_undecided(span.alert):
                    span.prolong(now_ns)
                span.last_ns = now_ns
                span.has_ended = False
            elif not (span.has_ended or has_ended_unreported) and is_undecided(span.alert):
                span.prolong(now_ns)
            elif now_ns - span.last_ns >= CLEAR_NS:
                span.has_ended = True
                if id_ not in open_:
                    del self.spans[id_]

    def note_down_groups(self, id_: str, names: frozenset[str]) -> None:
        """Note which groups of a job are down. A further group is a new outage, although the alert is open."""
        if (span := self.spans.get(id_)) is not None:
            if span.down_groups and not names <= span.down_groups:
                span.critical_first_ns = self.now_ns
            span.down_groups |= names

    def news(
        self, notifier: StoredNotifier, last_reports: Mapping[str, Reported], silences: Sequence[Silence]
    ) -> tuple[list[Reported], bool]:
        """What the notifier has not said yet, and whether more conditions are about to be due."""
        open_ = {id_: old.alert for id_, old in last_reports.items() if old.alert.status == "firing"}
        on_their_own = {id_ for id_, alert in open_.items() if not alert.cause}

        def is_heard(cause: Alert) -> bool:
            return notifier.spec.wants(cause) and silenced_until(silences, cause) <= self.day_ns

        due = {}
        is_more_coming = False
        for id_, alert in self.alerts.items():
            if not notifier.spec.wants(alert):
                continue
            old = last_reports.get(id_)
            listed = as_listed(alert, self.alerts, is_heard, on_their_own)
            wait_ns = self._wait_ns(notifier, listed, old)
            if wait_ns is None or wait_ns > GAP_NS:
                continue
            occurred_ns = self.day_ns if alert.status == "firing" else alert.event_ns
            if silenced_until(silences, alert) > occurred_ns:
                continue
            if wait_ns > 0:
                is_more_coming = True
                continue
            due[id_] = self._record(notifier, listed, old)
            if listed.cause and listed.cause not in on_their_own:
                # the cause is sent early, so that its effect is neither late nor paged on its own
                cause = replace(self.alerts[listed.cause], cause="")
                due[cause.id] = self._record(notifier, cause, last_reports.get(cause.id))
        due.update(self._resolved(notifier, last_reports))
        # the receiver may reject the same alerts again, so they are retried only when there is nothing else to send
        fresh = [
            record
            for id_, record in due.items()
            if not (id_ in last_reports and last_reports[id_].is_rejected)
        ]
        news = sorted(fresh or due.values(), key=lambda record: record.alert.order)
        return news[:CHANGES_MAX], is_more_coming

    def _record(self, notifier: StoredNotifier, listed: Alert, old: Reported | None) -> Reported:
        """The record of an alert that is sent now. `old`: its last report, if any."""
        relapses = old.relapses if old is not None else 0
        if old is not None and old.alert.status != "firing":
            relapses += 1
        return Reported(
            notifier=notifier.name,
            alert=listed,
            time_ns=self.now_ns,
            relapses=min(relapses, 4),
            direct_cause=self.alerts[listed.id].cause,
        )

    def _resolved(
        self, notifier: StoredNotifier, last_reports: Mapping[str, Reported]
    ) -> dict[str, Reported]:
        """New records, by id, for the reported conditions that have been absent for long enough."""
        resolved = {}
        for id_, old in last_reports.items():
            if old.alert.status == "firing" and notifier.spec.wants(old.alert):
                absent_ns = self.now_ns - self.spans[id_].last_ns
                if absent_ns >= min(CLEAR_MAX_NS, CLEAR_NS * 4**old.relapses):
                    ended = replace(old.alert, status="resolved")
                    resolved[id_] = replace(old, alert=ended, time_ns=self.now_ns, is_rejected=False)
        # a cause waits for its effects, so that its incident is open until they have ended or get their own
        lasting = [old.alert for id_, old in last_reports.items() if id_ not in resolved]
        for cause in {alert.cause for alert in lasting if alert.status == "firing"} & resolved.keys():
            if self.now_ns < self.spans[cause].last_ns + _handover_ns(notifier.spec):
                del resolved[cause]
        return resolved

    def _wait_ns(self, notifier: StoredNotifier, alert: Alert, old: Reported | None) -> int | None:
        """How long until the alert must be sent; None if it need not be. `old`: its last report, if any."""
        may_repeat = old is None or self.now_ns - old.time_ns >= REPEAT_NS
        is_known_event = old is not None and old.alert.event_ns == alert.event_ns
        is_new_event = alert.event_ns > notifier.create_time_ns and not is_known_event
        if old is not None and old.alert.status == "firing":
            if alert.status != "firing":
                return None
            if is_new_event and may_repeat:
                return 0
            waits_ns = (
                self._wait_again_ns(notifier.spec, alert, old),
                self._wait_for_new_cause_ns(notifier.spec, alert, old),
            )
            return min((wait_ns for wait_ns in waits_ns if wait_ns is not None), default=None)
        if alert.status == "firing":
            if is_new_event:
                return 0
            return self.spans[alert.id].first_ns + notifier.spec.after_ns - self.now_ns
        return 0 if is_new_event and may_repeat else None

    def _wait_again_ns(self, spec: Notifier, alert: Alert, old: Reported) -> int | None:
        """How long to wait before a reported condition that still holds is sent again; None if it is not."""
        span = self.spans[alert.id]
        critical_ns = span.critical_first_ns
        if old.is_rejected:
            return old.time_ns + REJECTED_NS - self.now_ns
        if not alert.critical:
            # the end of an outage is news, even if something lesser is left
            is_better = old.alert.critical and self.now_ns - span.critical_last_ns >= BETTER_NS
            return 0 if is_better else None
        if not old.alert.critical:
            # a warning has become critical
            return critical_ns + spec.after_ns - self.now_ns
        if critical_ns > old.time_ns:
            # it has become critical anew since its report
            return critical_ns + max(spec.after_ns, RELAPSE_NS) - self.now_ns
        if spec.repeat_ns:
            return old.time_ns + spec.repeat_ns - self.now_ns
        return None

    def _wait_for_new_cause_ns(self, spec: Notifier, listed: Alert, old: Reported) -> int | None:
        """How long to wait before a reported condition is sent with another cause, or none; None if it has the same."""
        changed_ns = self.spans[listed.id].causes_changed_ns
        direct_cause = self.alerts[listed.id].cause
        if old.alert.cause and listed.cause != old.alert.cause:
            # counted from the end of the old cause at the latest, or causes that keep changing would put it off
            old_cause = self.spans.get(old.alert.cause)
            changed_ns = min(changed_ns, old_cause.last_ns if old_cause is not None else 0)
        elif listed.kind != "job" or direct_cause in ("", old.direct_cause):
            # only the message about a job has a diagnosis that a new cause changes
            return None
        return changed_ns + _handover_ns(spec) - self.now_ns

    def obsolete(self, notifier: StoredNotifier, last_reports: Mapping[str, Reported]) -> list[str]:
        """The ids of the records that no decision needs any more."""
        memory_ns = _UNDELIVERED_NS if notifier.queue or notifier.dropped else MEMORY_NS
        ids = []
        for id_, old in last_reports.items():
            has_ended = old.alert.status != "firing" and id_ not in self.alerts
            has_expired = has_ended and self.now_ns - old.time_ns > memory_ns
            if has_expired or not notifier.spec.wants(old.alert):
                ids.append(id_)
        return sorted(ids)[:CHANGES_MAX]


@dataclass
class Grouping:
    """Holds back the news of one notifier while more keeps arriving."""

    ids: set[str] = field(default_factory=set)
    first_ns: int = 0
    #: when an alert was last added or expected, when there was last any news, and when the last message was queued.
    grown_ns: int = 0
    seen_ns: int = 0
    sent_ns: int = 0

    def is_complete(
        self, ids: set[str], is_more_coming: bool, now_ns: int, *, is_urgent: bool = False
    ) -> bool:
        """Add the ids of the alerts that are due, and return whether to send them now.

        Alerts are gathered until no more arrive, or until the first has waited long enough.
        """
        if not ids:
            return False
        # a short gap does not restart the wait, or a fast crash loop would never be reported
        if now_ns - self.seen_ns > GAP_NS or not self.ids:
            self.ids = set()
            self.first_ns = now_ns
        if is_more_coming or not ids <= self.ids:
            self.grown_ns = now_ns
        self.ids = self.ids | ids
        self.seen_ns = now_ns
        gather_ns = URGENT_NS if is_urgent else GATHER_NS
        is_quiet = now_ns - self.grown_ns >= QUIET_NS
        has_waited_enough = now_ns - self.first_ns >= gather_ns
        may_send_again = now_ns - self.sent_ns >= GAP_NS
        return (is_quiet or has_waited_enough) and may_send_again
