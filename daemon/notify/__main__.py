"""`python -m daemon.notify SECONDS`: reads an order, and prints an `Outcome`, both as JSON.

An order has `url` and `deadline_s`, and may have `payload`, `secret` and, for paging services, `unlisted`,
`related` and `paged`. Without a payload, an HTTP URL gets a heartbeat, and an Apprise URL is only parsed.

Theory: the process keeps the deadline itself. So the time begins only after the slow imports, and what was delivered
until the deadline is known.
"""

import json
import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import asdict, replace
from typing import Any

from daemon.model.monitoring.alert import is_webhook
from daemon.notify.attempt import Attempt, Redactor
from daemon.notify.native import native_url
from daemon.notify.outcome import Fate, Outcome
from daemon.notify.webhook import Webhook
lazy from daemon.notify.paging import PAGERS, Pages
lazy from daemon.notify.services import Notification, load


def _prepare(order: dict[str, Any]) -> Attempt:
    """Choose how to send: as a plain webhook, to a paging service, or through any other plugin of Apprise."""
    if is_webhook(order["url"]):
        url = native_url(order["url"], is_signed=bool(order.get("secret")))
        if not url or "payload" not in order:
            return Webhook(order)
        order = order | {"url": url}

    service = load(order["url"])
    kind = Pages if type(service).__name__ in PAGERS else Notification
    return kind(order, service)


def _carry_out(order: dict[str, Any]) -> Outcome:
    deadline_s = order["deadline_s"]
    try:
        attempt = _prepare(order)
    except LookupError:
        return Outcome(
            Fate.RETRIED,
            "Apprise cannot use this URL; check its format in Apprise's documentation of the service",
        )
    except Exception as error:
        return Outcome(Fate.RETRIED, Redactor(order).describe(error))
    if "payload" not in order and not isinstance(attempt, Webhook):
        return Outcome()
    # in a thread, because no signal interrupts the lookup of a name
    sending = ThreadPoolExecutor().submit(attempt.send)
    if not wait([sending], deadline_s).done:
        return replace(attempt.interrupted(f"no response within {deadline_s} s"), is_out_of_time=True)
    if failure := sending.exception():
        return attempt.interrupted(attempt.redactor.describe(failure))
    return sending.result()


if __name__ == "__main__":
    # in case the server dies before it can kill this process
    signal.alarm(int(sys.argv[1]))
    outcome = _carry_out(json.load(sys.stdin))
    sys.stdout.write("\n" + json.dumps(asdict(outcome)))
    sys.stdout.flush()
    # a normal exit would wait for a thread that hangs
    os._exit(0)
