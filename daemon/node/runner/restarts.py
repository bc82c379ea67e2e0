"""Restart policy: whether a task that has ended starts again on its node, and after which delay. Pure.

Theory: there are at most `attempts` restarts in an `interval`, which begins with the first restart counted in it. After
that, mode `fail` ends the task as failed, and mode `delay` waits for the end of the interval. Each delay is extended by
a random part of up to 25%, so that tasks which failed together do not restart together.

Not here: rescheduling to another node (the scheduler).
"""

import msgspec

from daemon.model.policies import RestartPolicy
from daemon.model.wording import many
from daemon.node.runner.records import Window
from daemon.node.runner.task_events import duration

_JITTER = 0.25

WITHIN = "Restart within policy"
SUCCESS = "Task exited successfully and needs no restart"
NONE_ALLOWED = "The restart policy allows no restarts"
UNRECOVERABLE = "The error is not recoverable by a restart"


class Verdict(msgspec.Struct, frozen=True, kw_only=True):
    """The decision: start again after `delay_ns` (`restart`), or end, as failed or not."""

    restart: bool
    reason: str
    delay_ns: int = 0
    failed: bool = False
    #: the task has to wait for the next interval.
    is_throttled: bool = False
    window: Window


def decide(
    policy: RestartPolicy,
    window: Window,
    *,
    now_ns: int,
    successful: bool,
    recoverable: bool,
    on_success: bool,
    jitter: float,
) -> Verdict:
    """Decide after one end of a task. `on_success`: the task shall run for ever, so it also restarts after exit code
    0."""
    if successful and not on_success:
        return Verdict(restart=False, reason=SUCCESS, window=window)
    if not recoverable:
        return Verdict(restart=False, reason=UNRECOVERABLE, failed=True, window=window)
    if window.count == 0 or now_ns - window.started_ns > policy.interval_ns:
        window = Window(started_ns=now_ns)
    stretched = 1 + _JITTER * jitter
    if window.count < policy.attempts:
        counted = Window(started_ns=window.started_ns, count=window.count + 1)
        return Verdict(restart=True, reason=WITHIN, delay_ns=int(policy.delay_ns * stretched), window=counted)
    if policy.mode == "delay":
        left_ns = max(0, window.started_ns + policy.interval_ns - now_ns)
        reason = (
            f"More than {many(policy.attempts, 'restart')} in {duration(policy.interval_ns)}; "
            "waiting for the next interval"
        )
        # the next end comes after this interval and so starts a new one
        delay_ns = left_ns + int(policy.delay_ns * stretched)
        return Verdict(restart=True, reason=reason, delay_ns=delay_ns, is_throttled=True, window=window)
    if policy.attempts == 0:
        return Verdict(restart=False, reason=NONE_ALLOWED, failed=True, window=window)
    reason = (
        f"More than {many(policy.attempts, 'restart')} in {duration(policy.interval_ns)}, and the "
        "policy's mode is fail"
    )
    return Verdict(restart=False, reason=reason, failed=True, window=window)


def in_place_of_a_replacement(policy: RestartPolicy, window: Window) -> Verdict:
    """Restart a task that has no restarts left, because no server can be reached to replace its allocation."""
    reason = "No restart is left, but no server can be reached to reschedule the allocation"
    return Verdict(
        restart=True, delay_ns=max(policy.delay_ns, RestartPolicy().delay_ns), reason=reason, window=window
    )
