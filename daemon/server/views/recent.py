"""Recent events: nodes that come and go, new versions of jobs, ends of deployments. Pure."""

from __future__ import annotations

from collections import deque

from daemon.api.views import RecentEvent
from daemon.model.deployment import TERMINAL
from daemon.server.views.tables import node_status
from daemon.state.changes import Changes

KEPT = 8


class RecentEvents:
    """The latest notes. Each server notes what it applies, so that all of them know the same."""

    def __init__(self) -> None:
        self._notes: deque[RecentEvent] = deque(maxlen=KEPT)

    def observe(self, changes: Changes) -> None:
        """Consumer of changes."""
        for before, node in changes.nodes:
            if node is not None and (before is None or node_status(before) != node_status(node)):
                status = node_status(node)
                self._note(changes, status, f"node {node.name} is {status}")
        for _, job in changes.jobs:
            if job is not None and job.modify_index == job.job_modify_index == changes.index:
                what = "was stopped" if job.stop else f"has version {job.version}"
                self._note(changes, "stopped" if job.stop else "pending", f"job {job.id} {what}")
        for old, deployment in changes.deployments:
            if (
                deployment is not None
                and deployment.status in TERMINAL
                and (old is None or old.status != deployment.status)
            ):
                status = deployment.status.value
                self._note(
                    changes,
                    status,
                    f"deployment of {deployment.job_id} {status}: {deployment.status_description}",
                )

    def _note(self, changes: Changes, status: str, text: str) -> None:
        self._notes.appendleft(RecentEvent(time_ns=changes.time_ns, status=status, text=text))

    def read(self) -> tuple[RecentEvent, ...]:
        """All notes, the newest first; their times are those of the cluster."""
        return tuple(self._notes)
