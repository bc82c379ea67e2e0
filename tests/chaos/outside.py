"""The web service that the cluster calls: the notifier's webhook, and what the jobs report to."""

import json
import math
import time
from collections.abc import Callable
from typing import Any

from tests.chaos.network import OUTSIDE
from tests.support.webkit import Answer, Handler, Web

URL = f"http://{OUTSIDE}:8000"


class _Handler(Handler):
    do_POST = Handler.do_GET


class Outside(Web):
    def __init__(self, on_alert: Callable[[dict[str, Any]], None]) -> None:
        pages = {"/hook": self._hook, "/queue": self._queue, "/worker": self._call, "/report": self._call}
        pages["/stranger"] = self._stranger
        super().__init__(pages, OUTSIDE, _Handler, 8000)
        #: the worker's prestart task waits for this.
        self.is_queue_ready = True
        self._on_alert = on_alert
        self._notifications: set[str] = set()
        #: when each job has last called.
        self.called_s = {"worker": -math.inf, "report": -math.inf}
        #: the requests that the quiet route's application got from others than its visitors.
        self.strangers: list[str] = []

    def _call(self, request: Handler) -> Answer:
        self.called_s[request.path.removeprefix("/")] = time.monotonic()
        self.asked.clear()
        return Answer()

    def _queue(self, _: Handler) -> Answer:
        return Answer(status=200 if self.is_queue_ready else 503)

    def _stranger(self, request: Handler) -> Answer:
        self.strangers.append(request.rfile.read(int(request.headers["Content-Length"])).decode())
        return Answer()

    def _hook(self, request: Handler) -> Answer:
        notification = json.loads(request.rfile.read(int(request.headers["Content-Length"])))
        # a new leader may repeat one
        if notification["id"] not in self._notifications:
            self._notifications.add(notification["id"])
            for alert in notification["alerts"]:
                self._on_alert(alert)
        return Answer()
