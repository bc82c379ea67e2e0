"""The content of a notification. Pure."""

import shlex
from collections import Counter
from collections.abc import Sequence
from datetime import UTC
from typing import Any
from urllib.parse import quote, urlsplit

from msgspec.structs import replace

from daemon.model.job import Job
from daemon.model.monitoring.alert import Alert, Message, StoredNotifier
from daemon.model.monitoring.fault import Isolate, Subject, unisolated
from daemon.model.networking.addresses import host_port
from daemon.model.wording import iso, many
from daemon.state.state import State
lazy from daemon.server.why.job import why

#: alerts of one kind and status that a message lists, and jobs that it explains in more than a few lines.
_LISTED, _EXPLAINED = 20, 5
_LINES, _FEW_LINES, _LINE_LENGTH = 10, 2, 400


def compose(
    state: State, alerts: Sequence[Alert], id_: str, now_ns: int, day_ns: int, isolate: Isolate = unisolated
) -> Message:
    """One message of bounded size, however many alerts there are."""
    listed = []
    explained: set[tuple[str, str]] = set()
    seen: Counter[tuple[str, str]] = Counter()
    for alert in _urgent_first(alerts):
        seen[alert.kind, alert.status] += 1
        if seen[alert.kind, alert.status] > _LISTED:
            continue
        lines = alert.details
        job = state.job(alert.namespace, alert.launch_id or alert.job_id)
        if alert.status == "resolved":
            lines = _unrepaired(state, alert)
        elif job is not None and not lines and job.key not in explained and len(explained) < _LISTED:
            explained.add(job.key)
            is_brief = len(explained) > _EXPLAINED
            lines = (
                isolate(Subject.job(*job.key), _explanation, state, job, alert, now_ns, is_brief=is_brief)
                or ()
            )
        lines = lines[:_LINES]
        if alert.job_id and alert.status != "resolved":
            lines = (
                *lines,
                f"See `encamp job why -namespace {alert.namespace} {shlex.quote(job.id if job else alert.job_id)}`.",
            )
        shortened = replace(alert, details=tuple(line[:_LINE_LENGTH] for line in lines))
        listed.append(shortened.with_namespace_in_commands())
    counts = Counter(str(each.status) for each in alerts)
    return Message(
        id=id_,
        time_ns=day_ns,
        alerts=tuple(listed),
        counts=dict(sorted(counts.items())),
        reported_ns=now_ns,
    )


def _urgent_first(alerts: Sequence[Alert]) -> list[Alert]:
    """Each cause is followed by its effects, and is as urgent as the worst of them."""
    families: dict[str, list[Alert]] = {}
    for alert in sorted(alerts, key=lambda alert: (alert.status == "resolved", not alert.critical)):
        family = families.setdefault(alert.cause or alert.id, [])
        if alert.cause:
            family.append(alert)
        else:
            family.insert(0, alert)
    return [alert for family in families.values() for alert in family]


def _explanation(state: State, job: Job, alert: Alert, now_ns: int, *, is_brief: bool) -> tuple[str, ...]:
    """What `job why` says, as the details of an alert."""
    answer = why(state, job, now_ns, quotes=False)
    lines = tuple(line for group in answer.groups for line in group.lines)
    if answer.headline.removesuffix(".") not in alert.summary:
        lines = (answer.headline, *lines)
    if is_brief:
        lines = lines[:_FEW_LINES]
    if alert.kind == "job" and answer.failures:
        # two, because the latest may only follow from the other, as a failed check does from a crash
        failures = [
            f"{label} failure: {failure.subject}: {failure.message}"
            for label, failure in zip(("Latest", "Earlier"), answer.failures, strict=False)
        ]
        lines = (*lines[: _LINES - len(failures)], *failures)
    return lines


def _unrepaired(state: State, alert: Alert) -> tuple[str, ...]:
    """The details of a resolved alert: how it has ended without a recovery, or nothing after a recovery."""
    job = state.job(alert.namespace, alert.job_id)
    if alert.id.startswith("cluster/token/"):
        return ("The token has expired, or was deleted.",)  # nothing prolongs a token
    if _is_gone(state, alert):
        return ("It was removed from the cluster.",)
    if (node := state.node(alert.node_id)) is not None and node.lost:
        return (f"The node is still {node.status}.",)
    if job is None:
        return ()
    if job.stop:
        return ("The job was stopped.",)
    if not any(group.count for group in job.task_groups):
        return ("The job was scaled to 0.",)
    if alert.kind == "deployment" and alert.event_ns and job.reverts_to >= 0:
        return ("The job still runs the earlier version.",)
    return ()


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
        case ["deployment", namespace, *path]:
            return state.variables.get(namespace, "/".join(path)) is None
    return False


def own_ui_url(served_at: str, rpc_address: str, name: str) -> str:
    """The URL of a server's web UI. If it listens on all addresses, the advertised one is used."""
    url = urlsplit(served_at)
    if url.hostname not in ("0.0.0.0", "::"):
        return served_at
    host = urlsplit(f"//{rpc_address}").hostname or name
    return f"{url.scheme}://{host_port(host, url.port or 0)}"


def payload(message: Message, notifier: StoredNotifier, region: str, ui_url: str) -> dict[str, Any]:
    """The JSON of a webhook. Other services get its `title` and `text`."""
    base = (notifier.spec.ui_url or ui_url).rstrip("/").removesuffix("/ui")
    total = sum(message.counts.values())
    lines = _lines(message.alerts, base)
    if total > len(message.alerts):
        lines.append(f"... and {total - len(message.alerts)} more. `encamp alerts` lists the current alerts.")
    if notifier.dropped:
        lines.append(f"{many(notifier.dropped, 'earlier message')} could not be delivered.")
    lines.append(f"Region {region}, {iso(message.time_ns, UTC)}")
    title = f"[encamp] {_headline(message.alerts[0])[:150]}"
    if total > 1:
        title += f" (and {total - 1} more)"
    return {
        "id": message.id,
        "time": iso(message.time_ns, UTC),
        "notifier": notifier.name,
        "region": region,
        "title": title,
        "text": "\n".join(lines),
        "counts": message.counts,
        "dropped": notifier.dropped,
        "alerts": [_alert_payload(alert, base) for alert in message.alerts],
    }


def _lines(alerts: Sequence[Alert], base: str) -> list[str]:
    """The text about the alerts. Effects are indented under their cause, or under its id if it was sent earlier."""
    lines = []
    heading = ""
    for alert in alerts:
        if alert.cause not in ("", heading):
            lines.append(f"Under the alert {alert.cause}:")
        heading = alert.cause or alert.id
        bullet, indent = ("  - ", "    ") if alert.cause else ("", "  ")
        lines.append(bullet + _headline(alert))
        lines += [indent + line for line in (*alert.details, _link(base, alert)) if line]
    return lines


def _alert_payload(alert: Alert, base: str) -> dict[str, Any]:
    return {
        "id": alert.id,
        "kind": alert.kind,
        "status": alert.status,
        "cause": alert.cause,
        "summary": alert.summary,
        "details": alert.details,
        "severity": "critical" if alert.critical else "warning",
        "namespace": alert.namespace,
        "job": alert.job_id,
        "node": alert.node_id,
        "since": iso(alert.event_ns or alert.since_ns, UTC),
        "url": _link(base, alert),
    }


def _headline(alert: Alert) -> str:
    summary = " ".join(alert.summary.split())
    if alert.status != "resolved":
        return summary
    if alert.details:
        return f"Closed without a recovery: {summary}"
    return f"Resolved: {summary}"


def _link(base: str, alert: Alert) -> str:
    """The page of the web UI for an alert; "" if the UI's URL is unknown."""
    if not base:
        return ""
    if alert.job_id:
        return f"{base}/ui/jobs/{quote(alert.job_id, safe='')}@{alert.namespace}"
    if alert.node_id:
        return f"{base}/ui/clients/{alert.node_id}"
    return f"{base}/ui/alerts"
