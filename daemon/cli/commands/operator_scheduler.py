"""`encamp operator scheduler get-config` and `set-config`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import click
from msgspec.structs import replace

from daemon.api.operator import SCHEDULER_GET_CONFIG, SCHEDULER_SET_CONFIG
from daemon.cli.durations import DURATION
from daemon.cli.framework import check_settings_option, command, json_option, option
from daemon.cli.session import Session
from daemon.cli.text import Report, pairs, span
from daemon.cli.with_session import with_session
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput
from daemon.model.scheduler_config import ALGORITHMS, QUARANTINE_MODES, SchedulerConfig

KINDS = ("system", "sysbatch", "batch", "service")


def _switch(name: str, help_: str) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    return option(name, type=bool, default=None, metavar="true|false", help=help_)


@command("get-config", example="encamp operator scheduler get-config")
@json_option
@with_session
def get_config(session: Session, as_json: bool) -> None:
    """Show the settings of the scheduler."""
    config = session.call(SCHEDULER_GET_CONFIG).scheduler_config
    session.show(config, _lines, as_json=as_json)


@command(
    "set-config",
    example="encamp operator scheduler set-config -scheduler-algorithm spread",
)
@option(
    "-scheduler-algorithm",
    "algorithm",
    type=click.Choice(ALGORITHMS),
    help="How to rank nodes: binpack fills some of them, spread uses all evenly.",
)
@_switch("-preempt-system-scheduler", "System jobs may preempt allocations of lower priority.")
@_switch("-preempt-sysbatch-scheduler", "Sysbatch jobs may preempt allocations of lower priority.")
@_switch("-preempt-batch-scheduler", "Batch jobs may preempt allocations of lower priority.")
@_switch("-preempt-service-scheduler", "Service jobs may preempt allocations of lower priority.")
@_switch("-memory-oversubscription", "Tasks may use more memory than they reserve, up to memory_max.")
@_switch("-reject-job-registration", "Refuse to submit, dispatch and scale jobs.")
@_switch("-pause-eval-broker", "Pause the processing of evaluations. Running allocations continue.")
@option(
    "-quarantine",
    "quarantine",
    type=click.Choice(QUARANTINE_MODES),
    help="Nodes where many jobs fail: off ignores them, observe reports them, on quarantines them.",
)
@option(
    "-quarantine-jobs",
    "jobs",
    type=click.IntRange(1),
    help="Number of different jobs that must have failed on a node.",
)
@option(
    "-quarantine-share",
    "share",
    type=click.IntRange(0, 100),
    help="Largest share of a pool's nodes in quarantine, in percent.",
)
@option(
    "-quarantine-half-life",
    "half_life_s",
    type=DURATION,
    help="Time after which a failure has half of its weight.",
)
@option(
    "-mass-loss-share",
    "mass_loss",
    type=click.IntRange(0, 100),
    help="Largest share of nodes, in percent, whose allocations are replaced per minute when nodes are lost; 0: "
    "no limit.",
)
@check_settings_option
@json_option
@with_session
def set_config(
    session: Session,
    algorithm: str | None,
    preempt_system_scheduler: bool | None,
    preempt_sysbatch_scheduler: bool | None,
    preempt_batch_scheduler: bool | None,
    preempt_service_scheduler: bool | None,
    memory_oversubscription: bool | None,
    reject_job_registration: bool | None,
    pause_eval_broker: bool | None,
    quarantine: str | None,
    jobs: int | None,
    share: int | None,
    half_life_s: float | None,
    mass_loss: int | None,
    check: int | None,
    as_json: bool,
) -> None:
    """Change settings of the scheduler; all other settings stay as they are."""
    config = session.call(SCHEDULER_GET_CONFIG).scheduler_config
    preempt = (
        preempt_system_scheduler,
        preempt_sysbatch_scheduler,
        preempt_batch_scheduler,
        preempt_service_scheduler,
    )
    kinds = {
        f"{kind}_scheduler_enabled": value
        for kind, value in zip(KINDS, preempt, strict=True)
        if value is not None
    }
    given = {
        "scheduler_algorithm": algorithm,
        "memory_oversubscription_enabled": memory_oversubscription,
        "reject_job_registration": reject_job_registration,
        "pause_eval_broker": pause_eval_broker,
        "mass_loss_share_percent": mass_loss,
    }
    changed = {name: value for name, value in given.items() if value is not None}
    marking = _quarantine(quarantine, jobs, share, half_life_s)
    if not (changed or kinds or marking):
        raise InvalidInput("specify at least one setting; `encamp operator scheduler get-config` shows them")
    # always compare with the version that was read here, so that two operators do not overwrite each other's changes
    answer = session.call(
        SCHEDULER_SET_CONFIG,
        scheduler_config=replace(
            config,
            preemption_config=replace(config.preemption_config, **kinds),
            quarantine=replace(config.quarantine, **marking),
            **changed,
        ),
        cas=True,
        modify_index=config.modify_index if check is None else check,
    )
    if as_json:
        session.console.json(answer.scheduler_config)
        return
    session.console.line("Scheduler configuration updated!")
    session.console.lines(_lines(answer.scheduler_config))


def _quarantine(
    mode: str | None, jobs: int | None, share: int | None, half_life_s: float | None
) -> dict[str, Any]:
    """The quarantine settings that were given."""
    given = {
        "mode": mode,
        "jobs": jobs,
        "share_percent": share,
        "half_life_ns": int(half_life_s * NS_PER_S) if half_life_s is not None else None,
    }
    return {name: value for name, value in given.items() if value is not None}


def _lines(config: SchedulerConfig) -> Report:
    preemption = config.preemption_config
    items = [("Scheduler Algorithm", config.scheduler_algorithm)]
    items += [
        (f"Preemption {kind.capitalize()}", _word(getattr(preemption, f"{kind}_scheduler_enabled")))
        for kind in KINDS
    ]
    items += [
        ("Memory Oversubscription", _word(config.memory_oversubscription_enabled)),
        ("Reject Job Registration", _word(config.reject_job_registration)),
        ("Pause Eval Broker", _word(config.pause_eval_broker)),
        ("Quarantine", config.quarantine.mode),
        ("Quarantine Jobs", str(config.quarantine.jobs)),
        ("Quarantine Share", f"{config.quarantine.share_percent}%"),
        ("Quarantine Half-Life", span(config.quarantine.half_life_ns / NS_PER_S)),
        ("Mass Loss Share", f"{config.mass_loss_share_percent}%"),
        ("Modify Index", str(config.modify_index)),
    ]
    return pairs(items)


def _word(value: bool) -> str:
    return "true" if value else "false"
