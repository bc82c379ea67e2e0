"""`encamp operator metrics`."""

import click

from daemon.agent.metrics.names import METRICS
from daemon.api.agent import AGENT_METRICS
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, option
lazy from daemon.agent.metrics.exporter import text_of


@command("metrics", example="encamp operator metrics\nencamp operator metrics -format prometheus")
@option(
    "-format", "format_", type=click.Choice(["json", "prometheus"]), default="json", help="Default: json."
)
@with_session
def metrics(session: Session, format_: str) -> None:
    """Print the current metrics of the agent that this command connects to.

    `encamp help metrics` explains them, and how to collect them with Prometheus.
    """
    answer = session.call(AGENT_METRICS)
    if format_ == "prometheus":
        session.console.lines(text_of(answer.figures).splitlines())
        return
    found = {
        f"{kind.capitalize()}s": [
            {"Name": each.name, "Labels": each.labels, "Value": each.value}
            for each in answer.figures
            if each.name in METRICS and METRICS[each.name].kind == kind
        ]
        for kind in ("gauge", "counter")
    }
    session.console.json({"Timestamp": answer.timestamp_ns, **found})
