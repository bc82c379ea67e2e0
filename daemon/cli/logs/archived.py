"""Finds the logs that nodes have kept of a job's terminated allocations, and says which are missing."""

import time
from contextlib import suppress
from typing import NamedTuple

from daemon.api.log_archive import ARCHIVE_LIST
from daemon.cli.connection.session import Session
from daemon.cli.logs.merged import timestamp
from daemon.cli.lookup import resolve, targets
from daemon.cli.terminal.text import clean
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError, InvalidInput, NotFound
from daemon.model.monitoring.log_archive import RETENTION_NS


class Source(NamedTuple):
    """One log. `node_id`: the node whose archive has it; "": it is read by its allocation."""

    alloc_id: str
    task: str
    kind: str
    job_id: str
    group: str
    create_index: int
    node_id: str = ""

    @property
    def key(self) -> tuple[str, str, str]:
        return self.alloc_id, self.task, self.kind

    @property
    def request(self) -> dict[str, str]:
        fields = {"id": self.alloc_id, "task": self.task, "type": self.kind}
        if self.node_id:
            fields |= {"job_id": self.job_id, "node_id": self.node_id}
        return fields


def _exist(session: Session, job_id: str) -> bool:
    """Whether a node has logs of the job with exactly this id, or may have some."""
    with suppress(EncampError):
        pages = session.pages(ARCHIVE_LIST, job_id=job_id)
        return any(page.logs or page.problem or page.deleted_until_ns for page in pages)
    return False


def locate(session: Session, typed: str, group: str) -> tuple[str, str, str]:
    """The job's id, its namespace and the group. A collected job's full id comes before the prefix of another."""
    session, typed = resolve.in_namespace(session, typed)
    try:
        stub, named_group = targets.locate(session, typed, group)
    except NotFound, InvalidInput:
        if _exist(session, typed):
            return typed, session.namespace, group
        raise
    is_exact = typed in (stub.id, f"{stub.id}/{named_group}")
    if not is_exact and _exist(session, typed):
        return typed, session.namespace, group
    return stub.id, stub.namespace, named_group


def sources(session: Session, job_id: str, namespace: str, since_ns: int) -> tuple[list[Source], bool]:
    """Warns of each gap, and also returns whether there is one."""
    found = []
    gaps = []
    if 0 < since_ns < time.time_ns() - RETENTION_NS - 60 * NS_PER_S:
        gaps.append("the logs of terminated allocations are kept for seven days")
    try:
        for page in session.pages(ARCHIVE_LIST, job_id=job_id, namespace=namespace, since_ns=since_ns):
            found += [
                Source(logs.alloc_id, task, kind, logs.job_id, logs.group, logs.create_index, page.node_id)
                for logs in page.logs
                for task, kind in logs.streams
            ]
            if page.problem:
                gaps.append(f"earlier logs on {page.node_name} cannot be read: {page.problem}")
            if page.deleted_until_ns > since_ns:
                gaps.append(
                    f"{page.node_name} has deleted some logs from before {timestamp(page.deleted_until_ns)} for lack "
                    "of room; see its disk and client.log_archive_mb"
                )
    except NotFound:
        pass  # a launch whose parent was purged
    for gap in dict.fromkeys(gaps):
        session.console.warn(clean(f"gap: {gap}"))
    return found, bool(gaps)
