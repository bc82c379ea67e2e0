"""The page of events: what changes in the cluster, as it happens."""

import json
import threading
import time
from collections import defaultdict, deque
from collections.abc import Mapping
from contextlib import closing
from copy import copy
from typing import Any

from daemon.api.agent import EVENT_STREAM, EventStreamRequest
from daemon.cli.connection import connect
from daemon.cli.connection.settings import Settings
from daemon.model.errors import EncampError, Unavailable
from tui.output import Pane
from tui.own_rows import OwnRowsPage
from tui.tables import Row

#: events that are kept.
KEPT = 2000
#: log entries that the page goes back at first. A busy server would take a long time to send all that it keeps.
RECENT = 500
PERIOD_S = 0.25
#: seconds without a sign of life after which the page connects again; the server sends one every 10 s.
IDLE_TIMEOUT_S = 25.0


_TABLES = {
    "Job": "jobs",
    "Allocation": "allocs",
    "Node": "nodes",
    "Evaluation": "evals",
    "Deployment": "deployments",
}


def row_of(event: Mapping[str, Any], time_ns: int) -> Row:
    """An event in words, with the cells that its object has in its own table. Pure."""
    topic, type_, key = event["Topic"], event["Type"], event["Key"]
    found = defaultdict(str, event.get("Payload", {}).get(topic, {}))
    status, details = found["Status"], found["StatusDescription"]
    if topic == "Allocation":
        status, details = found["ClientStatus"], f"on {found['NodeName']}"
        if said := found["DesiredDescription"] or found["ClientDescription"]:
            details += f": {said}"
    elif topic == "Job":
        # a job is "running" as soon as it has a deployment, even if nothing of it runs
        status = "stopped" if found["Stop"] else "active" if status == "running" else status
        details = f"version {found['Version']}"
    elif topic == "Evaluation":
        details = details or f"because of {found['TriggeredBy']}"
    elif topic == "Node" and status == "ready" and found["SchedulingEligibility"] == "ineligible":
        status = "draining" if found["DrainStrategy"] else "ineligible"
    return {
        "id": f"{event['Index']} {topic} {key}",
        "time": time_ns,
        "topic": topic,
        "name": found["JobID"] if topic in ("Evaluation", "Deployment") else found["Name"] or key,
        "status": "removed" if type_.endswith(("Collected", "NodeDeregistration")) else status,
        "details": details,
        "table": _TABLES.get(topic, ""),
        "key": key,
        "namespace": event.get("Namespace", ""),
        "job": found["JobID"],
        "node": found["NodeName"],
        "node_id": found["NodeID"],
    }


class EventsPage(OwnRowsPage):
    """The newest event first."""

    def __init__(self) -> None:
        super().__init__("Events", [Pane("Events", "events")])
        self._events: deque[Row] = deque(maxlen=KEPT)
        self._is_over = threading.Event()
        self._has_new = True
        #: of the newest event. After a new connection the server sends earlier ones again.
        self._index = 0
        #: where the next stream begins; 0: at the oldest event that the server keeps.
        self._start = 0
        self._namespace = "*"
        self._problem = "no events yet"

    def on_mount(self) -> None:
        """Begin to listen."""
        self._namespace, self._start = self.app.namespace, max(0, self.app.index - RECENT)
        self.app.listen(self.listen)
        self.call_after_refresh(self._show)
        self.set_interval(PERIOD_S, self._show)

    def on_unmount(self) -> None:
        """End the thread."""
        self._is_over.set()

    def _show(self) -> None:
        if self._has_new and not self.app.is_paused:
            self._has_new = False
            rows = list(self._events)
            grid = self.grid
            # on the first row the cursor waits for news; on any other it stays with its event
            is_waiting = grid is not None and not grid.cursor
            self.have(rows, f"the last {len(rows):,}", self._problem)
            if grid is not None and is_waiting:
                grid.move_to(0)

    def listen(self, shared: Settings) -> None:
        """In a thread: take events until the page is closed."""
        while not self._is_over.is_set():
            # a server that no longer has the events after an index refuses it
            settings, start, self._start = copy(shared), self._start, 0
            try:
                with closing(connect.open_to(settings.address, settings)) as connection:
                    request = EventStreamRequest(
                        region=settings.region, namespace=self._namespace, token=settings.token, index=start
                    )
                    with connection.stream(EVENT_STREAM, request) as stream:
                        heard_at = time.monotonic()
                        while not self._is_over.is_set():
                            if connection.was_closed():
                                raise Unavailable("the agent has closed the connection")
                            if stream.poll([], 0.5)[0]:
                                data = stream.recv(0)
                                if data is None:
                                    raise Unavailable("the server has closed the stream")
                                heard_at = time.monotonic()
                                self.take(data)
                            elif time.monotonic() - heard_at > IDLE_TIMEOUT_S:
                                raise Unavailable("the agent has stopped responding")
            except EncampError as error:
                self._problem, self._has_new = str(error), True
            self._is_over.wait(1.0)

    def take(self, data: bytes) -> None:
        """One message of the event stream."""
        for line in data.splitlines():
            batch = json.loads(line)
            if batch.get("Index", 0) > self._index:
                self._index = self._start = batch["Index"]
                self._events.extendleft([row_of(each, batch.get("Time", 0)) for each in batch["Events"]])
                self._has_new = True
