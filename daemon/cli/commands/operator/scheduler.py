"""`encamp operator scheduler get-config` and `set-config`."""

from typing import Any

import click
from msgspec.structs import replace

from daemon.api.operator import SCHEDULER_GET_CONFIG, SCHEDULER_SET_CONFIG
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.framework import Decorator, changes_to, check_settings_option, command, json_option, option
from daemon.cli.terminal.text import Report, boolean, pairs, span
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput
from daemon.model.scheduling.scheduler_config import ALGORITHMS, QUARANTINE_MODES, SchedulerConfig

KINDS = ("system", "sysbatch", "batch", "service")


def _switch(name: str, field: str, help_: str) -> Decorator:
    return option(name, field, type=bool, default=None, metavar="true|false", help=help_)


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
    type=click.Choice(ALGORITHMS),
    help="How to rank nodes: binpack fills some of them, spread uses all evenly.",
)
@_switch(
    "-preempt-system-scheduler",
    "system_scheduler_enabled",
    "System jobs may preempt allocations of lower priority.",
)
@_switch(
    "-preempt-sysbatch-scheduler",
    "sysbatch_scheduler_enabled",
    "Sysbatch jobs may preempt allocations of lower priority.",
)
@_switch(
    "-preempt-batch-scheduler",
    "batch_scheduler_enabled",
    "Batch jobs may preempt allocations of lower priority.",
)
@_switch(
    "-preempt-service-scheduler",
    "service_scheduler_enabled",
    "Service jobs may preempt allocations of lower priority.",
)
@_switch(
    "-memory-oversubscription",
    "memory_oversubscription_enabled",
    "Tasks may use more memory than they reserve, up to memory_max.",
)
@_switch("-reject-job-registration", "reject_job_registration", "Refuse to submit, dispatch and scale jobs.")
@_switch(
    "-pause-eval-broker",
    "pause_eval_broker",
    "Pause the processing of evaluations. Running allocations continue.",
)
@option(
    "-quarantine",
    "mode",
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
    "share_percent",
    type=click.IntRange(0, 100),
    help="Largest share of a pool's nodes in quarantine, in percent.",
)
@duration_option("-quarantine-half-life", "Half-life of a failure's weight.", to="half_life_ns")
@option(
    "-mass-loss-share",
    "mass_loss_share_percent",
    type=click.IntRange(0, 100),
    help="Largest share of nodes, in percent, whose allocations are replaced per minute when nodes are lost; 0: "
    "no limit.",
)
@check_settings_option
@json_option
@with_session
def set_config(session: Session, /, check: int | None, as_json: bool, **options: Any) -> None:
    """Change settings of the scheduler; all other settings stay as they are."""
    config = session.call(SCHEDULER_GET_CONFIG).scheduler_config
    if all(value is None for value in options.values()):
        raise InvalidInput("specify at least one setting; `encamp operator scheduler get-config` shows them")
    # always compare with the version that was read here, so that two operators do not overwrite each other's changes
    answer = session.call(
        SCHEDULER_SET_CONFIG,
        scheduler_config=replace(
            config,
            preemption_config=replace(
                config.preemption_config, **changes_to(config.preemption_config, options)
            ),
            quarantine=replace(config.quarantine, **changes_to(config.quarantine, options)),
            **changes_to(config, options),
        ),
        cas=True,
        modify_index=config.modify_index if check is None else check,
    )
    stored = answer.scheduler_config
    session.show(stored, ["Scheduler configuration updated!", *_lines(stored)], as_json=as_json)


def _lines(config: SchedulerConfig) -> Report:
    preemption = config.preemption_config
    items = [("Scheduler Algorithm", config.scheduler_algorithm)]
    items += [
        (f"Preemption {kind.capitalize()}", boolean(getattr(preemption, f"{kind}_scheduler_enabled")))
        for kind in KINDS
    ]
    items += [
        ("Memory Oversubscription", boolean(config.memory_oversubscription_enabled)),
        ("Reject Job Registration", boolean(config.reject_job_registration)),
        ("Pause Eval Broker", boolean(config.pause_eval_broker)),
        ("Quarantine", config.quarantine.mode),
        ("Quarantine Jobs", str(config.quarantine.jobs)),
        ("Quarantine Share", f"{config.quarantine.share_percent}%"),
        ("Quarantine Half-Life", span(config.quarantine.half_life_ns / NS_PER_S)),
        ("Mass Loss Share", f"{config.mass_loss_share_percent}%"),
        ("Modify Index", str(config.modify_index)),
    ]
    return pairs(items)
