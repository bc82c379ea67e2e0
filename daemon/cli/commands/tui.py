"""`encamp tui`: the terminal UI."""

import gc
import os
import sys
import threading

import click

from daemon.cli.framework import command, current_settings, option
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import paint
from daemon.model.errors import InvalidInput

#: xterm's sequences: to the alternate screen, emptied, without a cursor; and back.
_OTHER_SCREEN, _FIRST_SCREEN = "\x1b[?1049h\x1b[?25l\x1b[2J\x1b[H", "\x1b[?25h\x1b[?1049l"


@command("tui", example="encamp tui\nencamp tui -read-only")
@option("-read-only", is_flag=True, help="Disable all actions that change the cluster.")
@click.pass_context
def tui(context: click.Context, read_only: bool) -> None:
    """Open the terminal UI to watch and manage the cluster. `?` lists the keys, `ctrl+c` quits."""
    # Textual draws on standard error
    if not (sys.stdin.isatty() and sys.stdout.isatty() and sys.stderr.isatty()):
        raise InvalidInput(
            "the terminal UI needs a terminal; `encamp job status` and the other commands do not"
        )
    settings = current_settings()
    # the toolkit takes longer to load than everything else: until then, the title stands where it will stay
    sys.stdout.write(f"{_OTHER_SCREEN} {paint('encamp', 'bold', Console(settings.color).color)}   starting")
    sys.stdout.flush()
    # imports create many objects and no garbage
    gc.disable()
    try:
        # the only command that loads it
        from tui.app import Tui
    except BaseException:
        sys.stdout.write(_FIRST_SCREEN)
        raise
    finally:
        gc.freeze()
        gc.enable()
    app = Tui(settings, read_only=read_only)
    app.run()
    # Textual prints the traceback of a crash and returns normally
    code = app.return_code or 0
    if any(thread.name == "closing" for thread in threading.enumerate()):
        # Python would wait for the calls to an agent that does not respond
        sys.stdout.flush()
        os._exit(code)
    context.exit(code)
