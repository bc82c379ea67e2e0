"""`encamp operator autopilot get-config|set-config|health`."""

from typing import Any

import click
from msgspec.structs import replace

from daemon.api.autopilot import AUTOPILOT_GET_CONFIG, AUTOPILOT_SET_CONFIG, SERVER_HEALTH
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.framework import (
    changes_to,
    check_settings_option,
    command,
    json_option,
    option,
    verbose_option,
)
from daemon.cli.terminal.text import pairs, section
from daemon.cli.views import servers as view
from daemon.model.errors import InvalidInput

UNHEALTHY = 2


@command("get-config", example="encamp operator autopilot get-config")
@json_option
@with_session
def get_config(session: Session, as_json: bool) -> None:
    """Show the settings of the autopilot, which manages the servers."""
    config = session.call(AUTOPILOT_GET_CONFIG).config
    session.show(config, view.autopilot, as_json=as_json)


@command("set-config", example="encamp operator autopilot set-config -min-quorum 5")
@option(
    "-cleanup-dead-servers",
    type=bool,
    metavar="true|false",
    help="Remove dead servers.",
)
@duration_option(
    "-last-contact-threshold",
    "A server is unhealthy after this time without contact with the leader.",
    to="last_contact_threshold_ns",
)
@option(
    "-max-trailing-logs",
    type=click.IntRange(1),
    help="A server is unhealthy if it is more than this many log entries behind.",
)
@duration_option(
    "-server-stabilization-time",
    "A new server becomes a voter after it has been healthy for this time.",
    to="server_stabilization_time_ns",
)
@duration_option(
    "-replaced-server-threshold",
    "A dead server that was replaced is removed after this time.",
    to="replaced_server_threshold_ns",
)
@duration_option(
    "-dead-server-last-contact-threshold",
    "A dead server that was not replaced is removed after this time.",
    to="dead_server_last_contact_threshold_ns",
)
@option(
    "-min-quorum",
    type=click.IntRange(0),
    help="Minimum number of voters to keep when removing servers; never fewer than 3.",
)
@check_settings_option
@json_option
@with_session
def set_config(session: Session, /, check: int | None, as_json: bool, **options: Any) -> None:
    """Change settings of the autopilot; all other settings stay as they are."""
    if all(value is None for value in options.values()):
        raise InvalidInput("specify at least one setting; `encamp operator autopilot get-config` shows them")
    config = session.call(AUTOPILOT_GET_CONFIG).config
    # always compare with the version that was read here, so that two operators do not overwrite each other's changes
    answer = session.call(
        AUTOPILOT_SET_CONFIG,
        config=replace(config, **changes_to(config, options)),
        cas=True,
        modify_index=config.modify_index if check is None else check,
    )
    session.show(answer.config, ["Configuration updated!", *view.autopilot(answer.config)], as_json=as_json)


@command("health", example="encamp operator autopilot health")
@verbose_option
@json_option
@with_session
def health(session: Session, verbose: bool, as_json: bool) -> int:
    """Show the health of the servers, and how many more may fail. Exits 2 when a server is unhealthy."""
    answer = session.call(SERVER_HEALTH)
    facts: dict[str, Any] = {"Healthy": answer.healthy, "FailureTolerance": answer.failure_tolerance}
    report = pairs((name, str(value).lower()) for name, value in facts.items())
    report += section("Servers", view.health(answer.servers, verbose=verbose))
    session.show(facts | {"Servers": answer.servers}, report, as_json=as_json)
    return 0 if answer.healthy else UNHEALTHY
