"""`encamp once`: runs a command in a new instance of a job's group."""

import os
import shlex
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import click

from daemon.api.allocs import ALLOC_GET, ALLOC_LIST, EVAL_GET
from daemon.api.runs import ALLOC_ATTACH, RUN_ONCE, RUN_WITHDRAW, RunOnceResponse
from daemon.cli import signals
from daemon.cli.connection.session import Session, StreamPort
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.framework import command, option
from daemon.cli.lookup import complete, targets
from daemon.cli.relay import (
    Relay,
    escape_character,
    interactive_option,
    it_option,
    tty_option,
    wants_terminal,
)
from daemon.cli.terminal.text import clean, render
from daemon.cli.variables import as_text, env_option, variables_of
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import EvalStatus
from daemon.model.errors import EncampError, InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.model.runs.one_off import CLIENT_GRACE_NS
from daemon.model.storage.volume import VolumeKind
lazy from daemon.cli.views.metrics import failures

_NO_ROOM = 2
#: how long one query waits for a change, and how often a slow start is explained.
_WAIT_S = 3.0
_GRACE_S = CLIENT_GRACE_NS / NS_PER_S


@command(
    "once",
    example="encamp once shop/web ./manage.py shell\nencamp once -e DRY_RUN=1 shop/web ./cleanup\n"
    "encamp once -detach -timeout 6h shop/web ./backfill",
    context_settings={"allow_interspersed_args": False},
)
@click.argument("target", metavar="JOB[/GROUP]", shell_complete=complete.jobs)
@click.argument("words", nargs=-1, metavar="[COMMAND [ARGS]...]")
@option("-detach", is_flag=True, help="Do not wait for the command. Its output goes to the logs.")
@duration_option("-timeout", "End the run after this time. Default: 24h.")
@option(
    "-memory",
    "memory_mb",
    type=click.IntRange(10, 2**31 - 1),
    default=None,
    metavar="MB",
    help="Memory to reserve, and its limit. Default: as the task has.",
)
@env_option
@option("-volumes", "all_volumes", is_flag=True, help="Also mount the data that exactly one instance writes.")
@it_option
@option("-task", default="", help="Task to use, if the group has several.")
@interactive_option
@tty_option
@option(
    "-escape",
    default="~",
    metavar="CHAR",
    help="Escape character, or `none`. Default: ~. Typing `~.` ends the run.",
)
@with_session
def once(
    session: Session,
    /,
    target: str,
    words: tuple[str, ...],
    timeout_s: float | None,
    memory_mb: int | None,
    env: tuple[str, ...],
    interactive: bool,
    tty: bool | None,
    escape: str,
    **wishes: Any,
) -> int:
    """Run a command in a new instance with the image, environment, secrets, network and volumes of a group.

    Exits with the command's own exit code, or with 2 if no node has room for it. Without COMMAND, the task's own runs.
    Put options before JOB; everything after it belongs to the command.
    """
    words = words[1:] if words[:1] == ("--",) else words
    if words and words[0].startswith("-") and words[0].lstrip("-").partition("=")[0] in _option_names():
        raise InvalidInput(f"put {words[0]} before the job; everything after that belongs to the command")
    if timeout_s is not None and timeout_s < 1:
        raise InvalidInput("-timeout must be at least 1s")
    char = escape_character(escape)
    if tty and wishes["detach"]:
        raise InvalidInput("a detached run cannot have a terminal; leave out -t or -detach")
    has_terminal = wants_terminal(session, tty, interactive=interactive) and not wishes["detach"]
    chosen = targets.find(session, target)
    namespace = chosen.job.namespace
    run = session.call(
        RUN_ONCE,
        job_id=chosen.job.id,
        namespace=namespace,
        group=chosen.one_group().name,
        command=as_text(words),
        env=variables_of(env),
        memory_mb=memory_mb or 0,
        timeout_ns=int(min(timeout_s or 0, 2**32) * NS_PER_S),
        tty=has_terminal,
        **wishes,
    )
    with _withdrawn_if_interrupted(session, run, namespace):
        alloc = _placement(session, run, namespace)
        if alloc is None:
            _withdraw(session, run, namespace)
            return _NO_ROOM
        if wishes["detach"]:
            _show_detached(session, run, namespace)
            return 0
        code = _attach(session, run, alloc, has_terminal=has_terminal, interactive=interactive, escape=char)
    if code and run.exclusive_data and not wishes["all_volumes"]:
        session.console.note(_read_only_note(run.exclusive_data))
    return code


def _read_only_note(names: tuple[str, ...]) -> str:
    what = ", ".join(
        "its anonymous volumes" if VolumeKind.of_name(name) is VolumeKind.ANONYMOUS else f'"{name}"'
        for name in names
    )
    return clean(
        f"The run could only read {what}, where exactly one instance writes. -volumes lets it write too; "
        "a second database there would destroy the data."
    )


def _option_names() -> set[str]:
    return {name.lstrip("-") for param in click.get_current_context().command.params for name in param.opts}


@contextmanager
def _withdrawn_if_interrupted(session: Session, run: RunOnceResponse, namespace: str) -> Iterator[None]:
    """A user who ends this command, or stops reading its output, wants the run to end too."""
    with signals.handling(signals.ENDING, signals.leave):
        try:
            yield
        except KeyboardInterrupt, SystemExit, OSError:
            # a closed terminal causes an error and a signal, in any order
            for number in signals.ENDING:
                signal.signal(number, signal.SIG_IGN)
            _withdraw(session, run, namespace)
            raise


def _withdraw(session: Session, run: RunOnceResponse, namespace: str) -> None:
    try:
        with suppress(NotFound):
            session.call(RUN_WITHDRAW, job_id=run.job_id, namespace=namespace)
    except EncampError as error:
        session.console.warn(f"the run {run.job_id} was not withdrawn: {error}")


def _placement(session: Session, run: RunOnceResponse, namespace: str) -> Allocation | None:
    """The run's allocation. None: there is no room, which has been explained. Raises: Unavailable."""
    until_s = time.monotonic() + _GRACE_S / 2
    eval_id, index = run.eval_id, 0
    while time.monotonic() < until_s:
        answer = session.call(
            EVAL_GET,
            id=eval_id,
            namespace=namespace,
            min_query_index=index,
            max_query_time_ns=int(_WAIT_S * NS_PER_S),
        )
        evaluation, index = answer.evaluation, answer.index
        if evaluation.status is EvalStatus.PENDING:
            continue
        if allocs := session.call(ALLOC_LIST, job=run.job_id, namespace=namespace).allocations:
            return allocs[0]
        if evaluation.next_eval and not evaluation.failed_tg_allocs:
            eval_id, index = evaluation.next_eval, 0
            continue
        session.console.error("nothing was run, because no node can take the run now")
        reasons = render(failures(evaluation.failed_tg_allocs, answer.explanations))
        for line in reasons or [f"its evaluation is {evaluation.status}: {evaluation.status_description}"]:
            session.console.note(line)
        return None
    _withdraw(session, run, namespace)
    raise Unavailable(
        f"nothing was run, because the scheduler has not placed the run within {_GRACE_S / 2:g} s"
    )


def _show_detached(session: Session, run: RunOnceResponse, namespace: str) -> None:
    """Standard output has only the id, for scripts."""
    where = "" if namespace == "default" else f"-namespace {shlex.quote(namespace)} "
    job = where + shlex.quote(run.job_id)
    session.console.line(run.job_id)
    session.console.note(f"`encamp job status {job}` shows its result.")
    session.console.note(f"`encamp job logs -f {job}` shows its output.")


def _attach(
    session: Session,
    run: RunOnceResponse,
    alloc: Allocation,
    *,
    has_terminal: bool,
    interactive: bool,
    escape: bytes,
) -> int:
    columns, rows = os.get_terminal_size(sys.stdout.fileno()) if has_terminal else (0, 0)
    request = {
        "id": alloc.id,
        "namespace": alloc.namespace,
        "task": run.task,
        "rows": rows,
        "columns": columns,
    }
    try:
        with session.stream(ALLOC_ATTACH, **request) as stream:
            _await_start(session, stream, alloc, run.task)
            relay = Relay(session, stream, has_terminal, interactive, escape)
            exit_code = relay.run()
    except PermissionDenied:
        raise
    except EncampError as error:
        raise Unavailable(
            f"the result is unknown, because the connection to the run on node {alloc.node_name} is lost: {error}. "
            f"If the command is still running, it is ended in {_GRACE_S:g} s"
        ) from None
    if relay.was_escaped:
        _withdraw(session, run, alloc.namespace)
    return exit_code


def _await_start(session: Session, stream: StreamPort, alloc: Allocation, task: str) -> None:
    """Say what a slow start waits for. The terminal is not raw yet, so Ctrl-C still ends this command."""
    said = ""
    while not session.was_closed() and not stream.poll([], _WAIT_S)[0]:
        # this is only information
        with suppress(EncampError):
            states = session.call(ALLOC_GET, id=alloc.id, namespace=alloc.namespace).allocation.task_states
            events = states[task].events if task in states else ()
            if events and events[-1].lines[0] != said:
                said = events[-1].lines[0]
                session.console.note(clean(f"Starting on node {alloc.node_name}: {said}"))
