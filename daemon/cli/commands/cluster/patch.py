"""`encamp cluster patch`: does the steps that the servers name, and runs the user's command for each machine."""

import secrets
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Any

import click

from daemon.api import catalog as api
from daemon.api.operation import Operation
from daemon.api.patching import PatchAction, PatchPlan, PatchStep
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.framework import command, option
from daemon.cli.outage import insist
from daemon.cli.terminal.confirm import confirm_plan
from daemon.cli.terminal.text import clean, span
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, DeadlineExceeded, InvalidInput, NotFound
from daemon.model.node import PATCH_MARK

_POLL_S = 1.0
_SILENCE_NS = 3600 * NS_PER_S
_AGAIN = "Run the command again to go on, or `encamp cluster patch -cancel` to give up"


@command(
    "patch",
    example="encamp cluster patch -- ssh {} 'sudo apt-get -y upgrade && sudo reboot'",
    context_settings={"allow_interspersed_args": False},
)
@click.argument("words", nargs=-1, metavar="COMMAND...")
@option("-no-reboot", is_flag=True, help="COMMAND does not reboot the machine.")
@duration_option("-timeout", "How long each wait may last. Default: 30m.", default_s=1800.0)
@option("-yes", is_flag=True, help="Do not ask for confirmation.")
@option("-dry-run", is_flag=True, help="Show the plan, and change nothing.")
@option("-cancel", is_flag=True, help="Forget an interrupted run, and let its node take work again.")
@with_session
def patch(
    session: Session,
    words: tuple[str, ...],
    no_reboot: bool,
    timeout_s: float,
    yes: bool,
    dry_run: bool,
    cancel: bool,
) -> None:
    """Patch one machine at a time, the leader last: drain it, run COMMAND, and wait until the cluster is healthy.

    COMMAND runs on this computer, without a shell, and `{}` in it stands for the machine's name. It is expected to
    reboot the machine. The run stops at the first failure, and goes on from there when you repeat it.
    """
    if cancel and (words or dry_run):
        raise InvalidInput("-cancel takes neither a command nor -dry-run")
    if cancel:
        step = session.call(api.PATCH_CANCEL)
        Run(session, words, timeout_s).give_back(step)
        session.console.line("The run of `cluster patch` is cancelled, if there was one.")
        return
    if not any("{}" in word for word in words):
        raise InvalidInput("give a command with {} for the machine's name, as in `-- ssh {} 'sudo reboot'`")
    if "{}" not in words[0] and shutil.which(words[0]) is None:
        raise InvalidInput(
            f"there is no program {words[0]!r} on this computer; the command runs without a shell"
        )
    plan = insist(partial(session.call, api.PATCH_PLAN, reboots=not no_reboot), 15)
    if plan.obstacles:
        raise Conflict(
            "\n".join(map(clean, ["Nothing was patched:", *(f"  - {each}" for each in plan.obstacles)]))
        )
    what = "The rest of the run that has begun" if plan.is_begun else "Patching"
    if confirm_plan(session.console, what, _steps(plan, reboots=not no_reboot), yes=yes, dry_run=dry_run):
        Run(session, words, timeout_s).follow(reboots=not no_reboot)


def _steps(plan: PatchPlan, *, reboots: bool) -> Iterator[str]:
    for machine in plan.machines:
        notes = []
        if machine.outages:
            fate = "down while it reboots" if reboots else "not moved"
            notes.append(f"{fate}, because of data or constraints: {', '.join(machine.outages)}")
        if reboots and machine.is_ingress:
            notes.append("its address serves no routes meanwhile")
        if reboots and machine.ends_quorum:
            notes.append("the cluster accepts no changes meanwhile")
        yield "; ".join([f"drain and patch {machine.name}", *notes])
    if plan.skipped:
        yield f"leave out what is down: {', '.join(plan.skipped)}"


class Run:
    def __init__(self, session: Session, words: tuple[str, ...], limit_s: float) -> None:
        self._session = session
        self._words = words
        self._limit_s = limit_s

    def follow(self, *, reboots: bool) -> None:
        """Raises: Conflict, DeadlineExceeded."""
        driver, exit_code = secrets.token_hex(8), None
        self._call(api.PATCH_BEGIN, driver=driver, reboots=reboots)
        last: PatchStep | None = None
        since_s = 0.0
        while True:
            awaited = last.text if last is not None else ""
            step = self._call(api.PATCH_ADVANCE, driver=driver, exit_code=exit_code, awaited=awaited)
            if step.action is PatchAction.DONE:
                break
            if step.action is PatchAction.FAILED:
                raise Conflict(f"{clean(step.text)}. That machine stays drained.\n{_AGAIN}")
            # what is awaited may change to and fro, as with a task that keeps crashing
            if last is None or (last.action, last.name) != (step.action, step.name):
                since_s = time.monotonic()
            elif time.monotonic() > since_s + self._limit_s:
                late = (
                    f"{step.name}: still waiting for {step.text or step.action} after {span(self._limit_s)}"
                )
                raise DeadlineExceeded(f"{clean(late)}.\n{_AGAIN}")
            exit_code = self._do(step, is_new=step != last)
            last = step
        self._session.console.line(
            "All machines are patched. To spread the instances: encamp operator rebalance -even"
        )

    def give_back(self, step: PatchStep) -> None:
        if step.took_work:
            self._call(api.NODE_DRAIN, node_id=step.node_id, mark_eligible=True)
        if step.name:
            self._silence(step, 0)

    def _do(self, step: PatchStep, *, is_new: bool) -> int | None:
        """Returns the exit code, if the step is the user's command."""
        match step.action:
            case PatchAction.RUN:
                return self._run_command(step)
            case PatchAction.MACHINE_DONE:
                self._silence(step, 0)
                self._say(step, "done")
                return None
            case PatchAction.DRAIN:
                self._drain(step)
            case PatchAction.HAND_OVER:
                self._say(step, "making another server the leader")
                self._session.call(api.RAFT_TRANSFER, id="", timeout_s=60)
            case PatchAction.RELEASE:
                self._call(api.NODE_DRAIN, node_id=step.node_id, mark_eligible=True)
            case PatchAction.WAIT if is_new:
                self._say(step, f"waiting for {step.text}")
        time.sleep(_POLL_S)
        return None

    def _drain(self, step: PatchStep) -> None:
        if not step.node_id:
            return
        if problems := self._call(api.DRAIN_PREFLIGHT, id=step.node_id, timeout_s=30).problems:
            raise Conflict(f"{step.name} was not drained: {clean(problems[0])}.\n{_AGAIN}")
        self._say(step, "draining")
        meta = {PATCH_MARK: str(step.took_work).lower(), "message": "the machine is being patched"}
        self._call(api.NODE_DRAIN, node_id=step.node_id, drain_spec=api.DrainSpec(deadline_ns=0), meta=meta)

    def _run_command(self, step: PatchStep) -> int:
        words = [word.replace("{}", step.name) for word in self._words]
        self._silence(step, _SILENCE_NS)
        self._say(step, shlex.join(words))
        sys.stdout.flush()
        try:
            return subprocess.run(words, check=False).returncode
        except OSError as error:
            raise InvalidInput(f"{words[0]!r} cannot be run: {error.strerror}.\n{_AGAIN}") from None

    def _silence(self, step: PatchStep, duration_ns: int) -> None:
        with suppress(NotFound):
            self._call(
                api.ALERT_SILENCE,
                pattern="*",
                node=step.name,
                duration_ns=duration_ns,
                comment="cluster patch",
            )

    def _say(self, step: PatchStep, text: str) -> None:
        self._session.console.progress([clean(f"==> {step.name}: {text}")])

    def _call[A](self, operation: Operation[Any, A], **fields: Any) -> A:
        """The machine that reboots may be the one that the command is connected to, or the only server."""

        def report(error: Exception) -> None:
            self._session.console.progress(["==> Waiting for the servers"])

        return insist(partial(self._session.call, operation, **fields), self._limit_s, on_outage=report)
