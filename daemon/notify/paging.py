"""Opens and closes incidents at a paging service.

Theory: the key of an incident follows from its alert, so a repeated request changes nothing, and nothing is stored.
"""

import hashlib
import json
from dataclasses import dataclass, replace
from typing import Any

import msgspec
import requests
from apprise import NotifyType
from apprise.plugins.jira import JIRA_API_LOOKUP
from apprise.plugins.opsgenie import OPSGENIE_API_LOOKUP

from daemon.model.monitoring.alert import TEST_ID
from daemon.notify.incidents import incidents
from daemon.notify.outcome import Fate, Outcome
from daemon.notify.services import Notification, Responses, Service, load


@dataclass(frozen=True)
class Pager:
    """How to steer one of Apprise's plugins."""

    #: the attribute for the key of an incident.
    key: str = "dedup"
    #: the attribute for the severity, which is also an option of the URL, and its values; "": Apprise sets it, if any.
    severity: str = ""
    warning: object = None
    critical: object = None
    #: by region, for services with Opsgenie's API.
    api: dict[str, str] | None = None


#: by the name of the plugin's class.
PAGERS = {
    "NotifyFireHydrant": Pager(),
    "NotifyGoAlert": Pager(),
    "NotifyILert": Pager("dedup", "priority", "low", "high"),
    "NotifyIncidentIO": Pager(),
    "NotifyJira": Pager("alias", "priority", 3, 1, JIRA_API_LOOKUP),
    "NotifyOpsgenie": Pager("alias", "priority", 3, 1, OPSGENIE_API_LOOKUP),
    "NotifyOpsiMate": Pager(),
    "NotifyPagerDuty": Pager(),
    "NotifyPagerTree": Pager("thirdparty", "urgency", "medium", "critical"),
    "NotifySIGNL4": Pager("external_id"),
    "NotifySplunk": Pager("entity_id"),
    "NotifySquadcast": Pager("dedup", "priority", "P3", "P1"),
}


class Pages(Notification):
    """Continues where the previous attempt has stopped."""

    def __init__(self, order: dict[str, Any], service: Service) -> None:
        super().__init__(order, service)
        self._pager = PAGERS[type(service).__name__]
        self._paged = msgspec.convert(order.get("paged", {}), dict[str, Outcome])
        self._sets_severity = bool(self._pager.severity) and f"{self._pager.severity}=" not in order["url"]

    def send(self) -> Outcome:
        """Page each incident. One that the service rejects does not hold up the others."""
        for alert in incidents(self.order):
            if alert["id"] in self._paged:
                continue
            outcome = self._page(alert)
            if alert["id"] == TEST_ID and outcome.fate is Fate.DELIVERED:
                outcome = self._page(alert | {"status": "resolved"})
            if not outcome.is_final:
                return replace(outcome, paged=self._paged)
            self._paged[alert["id"]] = outcome
        return self._sum_up()

    def interrupted(self, cause: str) -> Outcome:
        """A retryable outcome that lists the finished alerts, so that the next attempt sends only the others."""
        return Outcome(
            Fate.RETRIED, cause, retry_after_s=self.responses.retry_after_s, paged=dict(self._paged)
        )

    def _sum_up(self) -> Outcome:
        """The outcome of the whole message, after each of its alerts has a final one."""
        failed_ids = [id_ for id_, outcome in self._paged.items() if outcome.fate is not Fate.DELIVERED]
        if not failed_ids:
            return Outcome()
        first = self._paged[failed_ids[0]]
        if all(outcome.fate is Fate.REJECTED for outcome in self._paged.values()):
            return first
        others = f" and {len(failed_ids) - 1} more" if len(failed_ids) > 1 else ""
        return Outcome(Fate.PARTIAL, f"for {failed_ids[0]}{others}, {first.reason}", first.quote)

    def _page(self, alert: dict[str, Any]) -> Outcome:
        """Open or close the incident of one alert."""
        self.responses = Responses()
        service = self._service_for(alert)
        place = f"Alert {alert['id']} in region {self.order['payload']['region']}, since {alert['since']}"
        lines = [*alert["details"], alert["url"], place]
        text = "\n".join(line for line in lines if line)
        title = " ".join(alert["summary"].split())
        if 0 < service.title_maxlen < len(title):
            text = f"{title}\n{text}"
        if alert["status"] == "resolved":
            return self._close(service, title, text)
        if alert["severity"] != "critical":
            return self.notify(service, title, text, NotifyType.WARNING)
        outcome = self.notify(service, title, text, NotifyType.FAILURE)
        if self._pager.api and self._sets_severity and outcome.fate is Fate.DELIVERED:
            # an open incident keeps the priority of its warning. The API key may lack the right to change that, which
            # must not hold up other pages.
            self._change(service, requests.put, "priority", {"priority": f"P{service.priority}"})
        return outcome

    def _service_for(self, alert: dict[str, Any]) -> Service:
        """A new instance of the plugin, with the incident key and the severity of this alert."""
        # Apprise throttles a reused instance for a second before each request
        service = load(self.order["url"])
        pager = self._pager
        # a key in the URL tells clusters apart whose regions have the same name
        names = [getattr(service, pager.key) or "", self.order["payload"]["region"], alert["id"]]
        # services limit the length and the characters of a key
        digest = hashlib.sha256(json.dumps(names).encode()).hexdigest()
        setattr(service, pager.key, f"encamp-{digest[:32]}")
        if self._sets_severity:
            severity = pager.critical if alert["severity"] == "critical" else pager.warning
            setattr(service, pager.severity, severity)
        if pager.api:
            # name the responders in one request, because further requests with the same alias would add none
            service.batch_size = service.default_batch_size
        return service

    def _close(self, service: Service, title: str, text: str) -> Outcome:
        if self._pager.api:
            is_closed = self._change(service, requests.post, "close", {"source": "encamp", "note": text})
            return Outcome() if is_closed else self.failure()
        service.action = "map"
        return self.notify(service, title, text, NotifyType.SUCCESS)

    def _change(self, service: Service, method: object, action: str, body: dict[str, str]) -> bool:
        """Change an incident through Opsgenie's API. Returns whether that has succeeded.

        Apprise itself changes only the incidents that it remembers, and none by its alias.
        """
        assert self._pager.api is not None
        url = f"{self._pager.api[service.region_name]}/{service.alias}/{action}"
        is_done, _ = service._fetch(method, url, body, {"identifierType": "alias"})
        return bool(is_done)
