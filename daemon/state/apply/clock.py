"""Apply: changes of the time of day. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.clock import CalendarStep, LaunchesReplan


@applies(CalendarStep)
def apply_calendar_step(draft: Draft, command: CalendarStep) -> None:
    """From that time on, people see times with another offset."""
    draft.tables.calendar = draft.tables.calendar.since(command.from_ns, command.ahead_ns)


@applies(LaunchesReplan)
def apply_launches_replan(draft: Draft, command: LaunchesReplan) -> None:
    """Launches with a time that is now in the future must not delay what is due now."""
    for namespace, job_id, next_ns in command.jobs:
        row = draft.tables.launches.get((namespace, job_id))
        if row is not None and row.next_ns:
            last_ns = min(row.last_ns, command.day_ns)
            draft.put(
                draft.tables.launches,
                replace(row, last_ns=last_ns, next_ns=next_ns, modify_index=draft.index),
            )
