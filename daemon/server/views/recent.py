"""Recent events: nodes that come and go, new versions of jobs, ends of deployments. Pure."""

from __future__ import annotations

from collections import deque
from itertools import islice

from daemon.api.rights import Rights
from daemon.api.views import RecentEvent
from daemon.model.deployment import TERMINAL
from daemon.server.views.tables import node_status
from daemon.state.changes import Changes

SHOWN = 20
#: more than are shown, so that a busy team does not push out the notes of all others.
KEPT = 256


class RecentEvents:
    """The latest notes. Each server notes what it applies, so that all of them know the same."""

    def __init__(self) -> None:
        #: each with the capability that it needs, and its namespace.
        self._notes: deque[tuple[str, str, RecentEvent]] = deque(maxlen=KEPT)

    def observe(self, changes: Changes) -> None:
        """Consumer of changes."""
        for before, node in changes.nodes:
            if node is not None and (before is None or node_status(before) != node_status(node)):
                status = node_status(node)
                self._note(changes, "", status, f"node {node.name} is {status}")
        for _, job in changes.jobs:
            if job is not None and job.modify_index == job.job_modify_index == changes.index:
                what = "was stopped" if job.stop else f"was submitted as version {job.version}"
                self._note(
                    changes, job.namespace, "stopped" if job.stop else "pending", f"job {job.id} {what}"
                )
        for old, deployment in changes.deployments:
            if (
                deployment is not None
                and deployment.status in TERMINAL
                and (old is None or old.status != deployment.status)
            ):
                status = deployment.status.value
                self._note(
                    changes,
                    deployment.namespace,
                    status,
                    f"deployment of {deployment.job_id} {status}: {deployment.status_description}",
                )

    def _note(self, changes: Changes, namespace: str, status: str, text: str) -> None:
        self._notes.appendleft(
            (
                "read-job" if namespace else "node:read",
                namespace,
                RecentEvent(time_ns=changes.time_ns, status=status, text=text),
            )
        )

    def read(self, rights: Rights) -> tuple[RecentEvent, ...]:
        """The latest notes that a watcher may read, the newest first; their times are those of the cluster."""
        return tuple(
            islice(
                (note for capability, namespace, note in self._notes if rights.has(capability, namespace)),
                SHOWN,
            )
        )
