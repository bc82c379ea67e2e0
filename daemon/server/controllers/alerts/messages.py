"""The content of a notification. Pure."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Sequence
from datetime import UTC
from typing import Any
from urllib.parse import quote, urlsplit

from msgspec.structs import replace

from daemon.model.addresses import host_port
from daemon.model.alert import PAGING_SINCE, Alert, Message, StoredNotifier
from daemon.model.wording import iso, many
from daemon.state.state import State

#: alerts of one kind and status that a message lists, and jobs that it explains in more than a few lines.
_LISTED, _EXPLAINED = 20, 5
_LINES, _FEW_LINES, _LINE_LENGTH = 10, 2, 400


def compose(state: State, alerts: Sequence[Alert], id_: str, now_ns: int, day_ns: int) -> Message:
    """One message of bounded size, however many alerts there are."""
    from daemon.server.why.job import why

    listed = []
    explained: set[tuple[str, str]] = set()
    seen: Counter[tuple[str, str]] = Counter()
    for alert in sorted(alerts, key=lambda each: (each.status == "resolved", not each.critical)):
        seen[alert.kind, alert.status] += 1
        if seen[alert.kind, alert.status] > _LISTED:
            continue
        lines = alert.details
        job = state.job(alert.namespace, alert.launch_id or alert.job_id)
        if alert.status == "resolved":
            lines = _unrepaired(state, alert)
        elif job is not None and not lines and job.key not in explained and len(explained) < _LISTED:
            explained.add(job.key)
            answer = why(state, job, now_ns, quotes=False)
            lines = (answer.headline, *(line for group in answer.groups for line in group.lines))
            if answer.headline.removesuffix(".") in alert.summary:
                lines = lines[1:]
            if len(explained) > _EXPLAINED:
                lines = lines[:_FEW_LINES]
            if alert.kind == "job" and answer.failures:
                # two, because the latest may only follow from the other, as a failed check does from a crash
                failures = [
                    f"{label} failure: {failure.subject}: {failure.message}"
                    for label, failure in zip(("Latest", "Earlier"), answer.failures, strict=False)
                ]
                lines = (*lines[: _LINES - len(failures)], *failures)
        lines = lines[:_LINES]
        if alert.job_id and alert.status != "resolved":
            lines = (
                *lines,
                f"See `encamp job why -namespace {alert.namespace} {shlex.quote(job.id if job else alert.job_id)}`.",
            )
        listed.append(replace(alert, details=tuple(line[:_LINE_LENGTH] for line in lines)))
    counts = Counter(str(each.status) for each in alerts)
    reported_ns = now_ns if state.feature_level >= PAGING_SINCE else 0
    return Message(
        id=id_,
        time_ns=day_ns,
        alerts=tuple(listed),
        counts=dict(sorted(counts.items())),
        reported_ns=reported_ns,
    )


def _unrepaired(state: State, alert: Alert) -> tuple[str, ...]:
    """Says so if a condition has ended without a recovery."""
    job = state.job(alert.namespace, alert.job_id)
    if _is_gone(state, alert):
        return ("It was removed from the cluster.",)
    if (node := state.node(alert.node_id)) is not None and node.lost:
        return (f"The node is still {node.status}.",)
    if job is not None and not job.stop and not any(group.count for group in job.task_groups):
        return ("The job was scaled to 0.",)
    if (
        job is not None
        and alert.kind == "deployment"
        and alert.event_ns
        and job.reverts_to >= 0
        and not job.stop
    ):
        return ("The job still runs the earlier version.",)
    return ("The job was stopped.",) if job is not None and job.stop else ()


def _is_gone(state: State, alert: Alert) -> bool:
    """Whether the object that the alert is about no longer exists."""
    if alert.job_id:
        return state.job(alert.namespace, alert.job_id) is None
    if alert.node_id:
        return state.node(alert.node_id) is None
    match alert.id.split("/"):
        case ["cluster", "backup" | "volume", namespace, name, *_]:
            return all(volume.key[:2] != (namespace, name) for volume in state.table("volumes").values())
        case ["cluster", "state-backup", name]:
            return name not in state.table("backup_targets")
        case ["cluster", "notifier", name]:
            return name not in state.table("notifiers")
        case ["cluster", "server", name]:
            return all(name not in (server.name, server.id) for server in state.servers())
        case ["cluster", "token", _]:
            return True  # nothing prolongs a token
        case ["deployment", namespace, *path]:
            return state.variables.get(namespace, "/".join(path)) is None
    return False


def own_ui_url(served_at: str, rpc_address: str, name: str) -> str:
    """The URL of a server's web UI. If it listens on all addresses, the advertised one is used."""
    url = urlsplit(served_at)
    if url.hostname not in ("0.0.0.0", "::"):
        return served_at
    return f"{url.scheme}://{host_port(urlsplit(f'//{rpc_address}').hostname or name, url.port or 0)}"


def payload(message: Message, notifier: StoredNotifier, region: str, ui_url: str) -> dict[str, Any]:
    """The JSON of a webhook. Other services get its `title` and `text`."""
    base = (notifier.spec.ui_url or ui_url).rstrip("/").removesuffix("/ui")
    total = sum(message.counts.values())
    lines = []
    for each in message.alerts:
        lines += [_headline(each), *(f"  {line}" for line in (*each.details, _link(base, each)) if line)]
    if total > len(message.alerts):
        lines.append(f"... and {total - len(message.alerts)} more. `encamp alerts` lists the current alerts.")
    if notifier.dropped:
        lines.append(f"{many(notifier.dropped, 'earlier message')} could not be delivered.")
    lines.append(f"Region {region}, {iso(message.time_ns, UTC)}")
    title = f"[encamp] {_headline(message.alerts[0])[:150]}" + (
        f" (and {total - 1} more)" if total > 1 else ""
    )
    alerts = [
        {"id": each.id, "kind": each.kind, "status": each.status, "summary": each.summary, "details": each.details,
         "severity": "critical" if each.critical else "warning", "namespace": each.namespace, "job": each.job_id,
         "node": each.node_id, "since": iso(each.event_ns or each.since_ns, UTC), "url": _link(base, each)}
        for each in message.alerts
    ]  # fmt: skip
    return {
        "id": message.id, "time": iso(message.time_ns, UTC), "notifier": notifier.name, "region": region,
        "title": title, "text": "\n".join(lines), "counts": message.counts, "dropped": notifier.dropped,
        "alerts": alerts,
    }  # fmt: skip


def _headline(alert: Alert) -> str:
    end = "Closed without a recovery: " if alert.details else "Resolved: "
    return (end if alert.status == "resolved" else "") + " ".join(alert.summary.split())


def _link(base: str, alert: Alert) -> str:
    page = f"clients/{alert.node_id}" if alert.node_id else "alerts"
    if alert.job_id:
        page = f"jobs/{quote(alert.job_id, safe='')}@{alert.namespace}"
    return base and f"{base}/ui/{page}"
