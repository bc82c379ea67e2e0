"""Entry point of the `encamp` command: parses the arguments, runs the command, and reports errors with an exit code.

Theory: the exit code is 0 after success, 1 after a failure, 130 after Ctrl-C, and 141 when the reader of stdout has
closed the pipe; the last prints no message. `job plan` and `job run` have additional codes (docs/manual/cli.md).
"""

import codecs
import gc
import io
import os
import sys
from collections.abc import Sequence
from importlib import import_module

lazy import click

lazy from daemon.cli.framework import LazyGroup
lazy from daemon.cli.terminal.complain import usage
lazy from daemon.cli.terminal.console import Console, PipeClosed
lazy from daemon.rpc.address import candidates

INTERRUPTED = 130
PIPE_CLOSED = 141
_BACKPORT = "typing_extensions"


def main(args: Sequence[str] | None = None) -> int:
    """Run one command, and return its exit code.

    Without `args`, it reads the arguments of the process and may change process-wide settings, as in the console
    script. The process then ends with the returned code.
    """
    if args is not None:
        return _guarded(args)
    # a command creates little garbage: collections during imports and at the end would take a fifth of the time of a
    # short command
    gc.set_threshold(50_000, 10, 10)
    try:
        _load_libraries()
        return _guarded(sys.argv[1:])
    except KeyboardInterrupt:
        return _interrupted()
    finally:
        gc.freeze()


def _load_libraries() -> None:
    """Import what all commands need, and put off what those libraries import: a command uses little of that."""
    mode = sys.get_lazy_imports()
    sys.set_lazy_imports("all")
    # msgspec uses this slow backport only if it is installed
    sys.modules.setdefault(_BACKPORT, None)  # type: ignore[arg-type]
    try:
        for name in ("click.core", "click.decorators", "msgspec"):
            import_module(name)
    finally:
        sys.set_lazy_imports(mode)
        if sys.modules[_BACKPORT] is None:
            del sys.modules[_BACKPORT]


def _guarded(args: Sequence[str]) -> int:
    _open_closed()
    _leave_ascii()
    try:
        return _flush(_run(args))
    except BrokenPipeError, PipeClosed:
        _drop_stdout()
        return PIPE_CLOSED
    except KeyboardInterrupt:
        return _interrupted()


def _open_closed() -> None:
    """Open /dev/null for each standard stream that the caller has closed, before a socket or file gets its number."""
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        if getattr(sys, name) is None:
            opened = os.open(os.devnull, os.O_RDWR)
            if opened != number:
                os.dup2(opened, number)
                os.close(opened)
            setattr(sys, name, open(number, "w" if number else "r", encoding="utf-8", closefd=False))  # noqa: SIM115


def _leave_ascii() -> None:
    """Write UTF-8 where the locale says ASCII: that means that none was chosen, and names may have any letters."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper) and codecs.lookup(stream.encoding).name == "ascii":
            stream.reconfigure(encoding="utf-8", errors=stream.errors)


def _flush(code: int) -> int:
    """Write what is still in the buffer of stdout; otherwise part of the result could be lost without an error."""
    try:
        sys.stdout.flush()
    except BrokenPipeError:
        raise
    except OSError as error:
        sys.stderr.write(f"Error: cannot write the output: {os.strerror(error.errno or 0)}\n")
        _drop_stdout()
        return code or 1
    return code


def _run(args: Sequence[str]) -> int:
    top = LazyGroup("", help="encamp runs jobs on your machines, and says why when it does not.")
    try:
        result = top.main(list(args), prog_name="encamp", standalone_mode=False)
    except click.exceptions.NoArgsIsHelpError as error:
        if sys.stdout.isatty() and _has_agent():
            sys.stdout.write("An agent is running on this machine: `encamp tui` shows its cluster.\n\n")
        sys.stdout.write(f"{error.message}\n")
        return 0
    except click.UsageError as error:
        return usage(error, Console())
    except click.Abort:
        return _interrupted()
    except click.ClickException as error:
        Console().error(error.format_message())
        return 1
    return result if isinstance(result, int) and not isinstance(result, bool) else 0


def _has_agent() -> bool:
    """Whether a command without an address would find an agent on this machine."""
    return next(candidates(None, os.environ)).transport == "ipc"


def _interrupted() -> int:
    sys.stderr.write("\n")
    return INTERRUPTED


def _drop_stdout() -> None:
    """Prevent the interpreter's error message about the closed pipe at exit."""
    try:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    except OSError, ValueError:
        return


if __name__ == "__main__":
    sys.exit(main())
