"""`encamp completion`: the script with which a shell completes encamp's commands, options and ids."""

import sys

import click
lazy from click.shell_completion import get_completion_class

from daemon.cli.framework import command

VARIABLE = "_ENCAMP_COMPLETE"


@command(
    "completion",
    example='eval "$(encamp completion bash)"\nencamp completion fish > ~/.config/fish/completions/encamp.fish',
)
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
@click.pass_context
def completion(ctx: click.Context, shell: str) -> None:
    """Print the completion script for a shell: commands, options, and the ids of jobs, allocations and nodes."""
    found = get_completion_class(shell)
    assert found is not None
    made = found(ctx.find_root().command, {}, "encamp", VARIABLE)
    sys.stdout.write((made.source_template % made.source_vars()).strip() + "\n")
