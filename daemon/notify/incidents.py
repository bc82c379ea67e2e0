"""Turns the alerts of a message into the incidents that a paging service must open, update or close. Pure.

Theory: an alert with a `cause` has no incident. That of its cause names it, and is as severe as its worst alert.
"""

from collections import defaultdict
from typing import Any

from daemon.model.wording import many

#: an alert as the JSON of a webhook has it.
AlertJson = dict[str, Any]

_NAMED_MAX = 20


def incidents(order: dict[str, Any]) -> list[AlertJson]:
    """The incidents that a message changes, in the form of alerts: critical ones first, and resolved ones last."""
    changed = [*order["payload"]["alerts"], *order.get("unlisted", ())]
    latest = {alert["id"]: alert for alert in (*order.get("related", ()), *changed)}
    effects: defaultdict[str, list[AlertJson]] = defaultdict(list)
    for alert in latest.values():
        if alert["cause"] and alert["status"] == "firing":
            effects[alert["cause"]].append(alert)

    heads = {}
    for alert in changed:
        if not alert["cause"]:
            heads[alert["id"]] = alert
            continue
        if order["payload"]["dropped"]:
            # it may have had an incident of its own, whose end was in a lost message
            heads[alert["id"]] = alert | {"status": "resolved"}
        cause = latest.get(alert["cause"])
        is_open = cause is not None and cause["status"] == "firing" and not cause["cause"]
        # the end of an effect is not sent, because that would reopen an incident that somebody has closed
        if is_open and alert["status"] == "firing":
            heads[alert["cause"]] = latest[alert["cause"]]
    pages = [_with_effects(head, effects[id_]) for id_, head in heads.items()]
    return sorted(pages, key=lambda page: (page["status"] == "resolved", page["severity"] != "critical"))


def _with_effects(head: AlertJson, effects: list[AlertJson]) -> AlertJson:
    if not effects or head["status"] != "firing":
        return head
    effects = sorted(effects, key=lambda effect: (effect["severity"] != "critical", effect["id"]))
    named = effects[:_NAMED_MAX]
    details = [*head["details"], "It has caused:"]
    details += [f"- {effect['severity']}: {effect['summary']}" for effect in named]
    if len(effects) > len(named):
        details.append(f"- and {len(effects) - len(named)} more")
    # after all names, because services cut a long text
    details += [f"{effect['id']}: {line}" for effect in named for line in effect["details"]]
    is_critical = "critical" in (head["severity"], effects[0]["severity"])
    return head | {
        "summary": f"{head['summary']} (and {many(len(effects), 'alert')} because of it)",
        "severity": "critical" if is_critical else "warning",
        "details": details,
    }
