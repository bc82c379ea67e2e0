"""The other end of a notifier's webhook."""

from collections import Counter

URL = "http://receiver.invalid"


class Receiver:
    """Keeps the open alerts. One is reported again only if it has changed; only an open alert may end."""

    def __init__(self, world):
        self._world = world
        #: id -> the alert, as the webhook's JSON has it.
        self.firing = {}
        #: the functions that are called with each alert of a new message.
        self.on_alert = []
        self._message_ids = set()
        self._times_fired = Counter()
        self._fired_s = {}

    def relapses(self, alert_id):
        return self._times_fired[alert_id] - 1

    async def receive(self, order):
        """Returns the error of the delivery, which is empty."""
        message = order["payload"]
        if message["id"] in self._message_ids:
            return ""
        self._message_ids.add(message["id"])
        known = (*self.firing.values(), *message["alerts"])
        is_machine_troubled = any(alert["id"].startswith(("node/", "cluster/volume/")) for alert in known)
        for alert in message["alerts"]:
            self._record(alert, is_machine_troubled)
        for alert in message["alerts"]:
            for listener in self.on_alert:
                listener(alert)
        return ""

    def _record(self, alert, is_machine_troubled):
        id_ = alert["id"]
        self._world.note("MESSAGE", alert["status"], id_, alert["summary"])
        self._world.saw(f"{id_} {alert['status']}")
        if alert["status"] == "firing":
            if id_ not in self.firing:
                self._times_fired[id_] += 1
            elif not (self._is_news(alert) or self._has_new_cause(alert, is_machine_troubled)):
                self._world.violated(f"{id_} was reported twice")
            self.firing[id_] = alert
            self._fired_s[id_] = self._world.loop.time()
        elif alert["status"] == "resolved":
            if id_ not in self.firing:
                self._world.violated(f"{id_} was resolved, but not firing")
            self.firing.pop(id_, None)

    def _has_new_cause(self, alert, is_machine_troubled):
        """It is listed under another alert, or a machine's failure has changed the diagnosis of a job."""
        before = self.firing[alert["id"]]
        if alert["cause"] != before["cause"]:
            return True
        return is_machine_troubled and alert["kind"] == "job" and alert["details"] != before["details"]

    def _is_news(self, alert):
        """Its severity has changed, or the subject has run again since the last message."""
        if alert["severity"] != self.firing[alert["id"]]["severity"]:
            return True
        if alert["severity"] != "critical":
            return False
        since_s = self._fired_s[alert["id"]]
        return any(
            task.responded_until_s > since_s or task.responds for task in self._world.started[alert["job"]]
        )
