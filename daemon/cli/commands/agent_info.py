"""`encamp agent-info`: the figures of one agent."""

from daemon.api.agent import AGENT_SELF
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option
from daemon.cli.terminal.text import pairs


@command("agent-info", example="encamp agent-info")
@json_option
@with_session
def agent_info(session: Session, as_json: bool) -> None:
    """Show the version, the roles and the current statistics of the agent that this command connects to."""
    answer, console = session.call(AGENT_SELF), session.console
    if as_json:
        console.json(answer)
        return
    roles = ", ".join(name for name, has in (("server", answer.server), ("node", answer.client)) if has)
    console.lines(pairs([("Name", answer.name), ("Version", answer.version), ("Roles", roles)]))
    for section, figures in sorted(answer.stats.items()):
        console.section(section, pairs((name, str(value)) for name, value in sorted(figures.items())))
