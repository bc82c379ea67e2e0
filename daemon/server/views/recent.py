"""Recent events: nodes that come and go, new versions of jobs, ends of deployments, failures. Pure."""

from collections import deque
from itertools import islice

from daemon.api.rights import Rights
from daemon.api.views import RecentEvent
from daemon.model.monitoring.failure import JobFailures
from daemon.model.releases.deployment import TERMINAL
from daemon.server.views.tables import node_status
from daemon.state.changes import Changes
from daemon.state.state import State

SHOWN = 20
_FAILED_SHOWN = 4
#: more than are shown, so that a busy team does not push out the notes of all others.
KEPT = 256


class RecentEvents:
    """The latest notes. Each server notes what it applies, so that all of them know the same."""

    def __init__(self) -> None:
        #: each with the capability that it needs, and its namespace.
        self._notes: deque[tuple[str, str, RecentEvent]] = deque(maxlen=KEPT)
        self._failed: tuple[int, list[JobFailures]] = 0, []

    def observe(self, changes: Changes) -> None:
        """Consumer of changes."""
        for before, node in changes.nodes:
            if node is not None and (before is None or node_status(before) != node_status(node)):
                status = node_status(node)
                self._note(changes, "", status, f"node {node.name} is {status}")
        for _, job in changes.jobs:
            if (
                job is not None
                and not job.parent_id
                and job.modify_index == job.job_modify_index == changes.index
            ):
                what = "was stopped" if job.stop else f"was submitted as version {job.version}"
                self._note(
                    changes,
                    job.namespace,
                    "stopped" if job.stop else "pending",
                    f"job {_named(job.id, job.namespace)} {what}",
                )
        for old, deployment in changes.deployments:
            if (
                deployment is not None
                and deployment.status in TERMINAL
                and (old is None or old.status != deployment.status)
            ):
                status = deployment.status.value
                name = _named(deployment.job_id, deployment.namespace)
                self._note(
                    changes,
                    deployment.namespace,
                    status,
                    f"deployment of {name} {status}: {deployment.status_description}",
                )

    def _note(self, changes: Changes, namespace: str, status: str, text: str) -> None:
        self._notes.appendleft(
            (
                "read-job" if namespace else "node:read",
                namespace,
                RecentEvent(time_ns=changes.time_ns, status=status, text=text),
            )
        )

    def read(self, rights: Rights, state: State) -> tuple[RecentEvent, ...]:
        """The latest failures, and then notes, that a watcher may read; their times are those of the cluster.

        Each job's last failure comes from the state, so a crash loop has one line, which a night of launches cannot
        displace.
        """
        if self._failed[0] != (index := state.table_index("failures")):
            self._failed = (
                index,
                sorted(state.table("failures").values(), key=lambda each: -each.failures[0].last_ns),
            )
        ahead_ns, found = state.calendar.ahead_ns(state.time_ns), []
        for row in islice(
            (each for each in self._failed[1] if rights.has("read-job", each.namespace)), _FAILED_SHOWN
        ):
            last = row.failures[0]
            text = f"job {_named(row.job_id, row.namespace)}, {last.subject}: {last.message}" + (
                f" ({last.count} times)" if last.count > 1 else ""
            )
            found.append(RecentEvent(time_ns=last.last_ns - ahead_ns, status="failed", text=text))
        notes = (note for capability, namespace, note in self._notes if rights.has(capability, namespace))
        return (*found, *islice(notes, SHOWN - len(found)))


def _named(job_id: str, namespace: str) -> str:
    """The events of all namespaces are in one list."""
    return job_id if namespace == "default" else f"{job_id}@{namespace}"
