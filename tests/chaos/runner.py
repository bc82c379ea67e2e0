"""Plays rounds one after the other, on as few clusters as possible, and prints their results."""

import os
import signal
import time
from collections.abc import Iterable
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from tests.chaos import network, report
from tests.chaos.cluster import Cluster
from tests.chaos.engine import DEFAULT_ENGINE, MachineEngine
from tests.chaos.installation import Installation
from tests.chaos.play import Result, play
from tests.chaos.programs import Failure
from tests.chaos.rounds import Round
from tests.chaos.sandbox import Cgroup
from tests.support.known_failures import KnownFailure, unexplained


@dataclass
class Run:
    installation: Installation
    known: list[KnownFailure]
    #: the known failures describe this checkout; another version need not have them.
    is_checkout: bool
    out: Path | None
    #: None: the backups go to the network share.
    s3_program: Path | None = None
    firewall: str = ""
    engine: MachineEngine = DEFAULT_ENGINE
    _results: list[Result] = field(default_factory=list)
    _cluster: Cluster | None = None

    def play_all(self, rounds: Iterable[Round], cgroup: Cgroup) -> int:
        """Returns the exit status."""
        signal.signal(signal.SIGTERM, self._interrupt)
        failed = 0
        try:
            network.create()
            with ExitStack() as cleanup:
                self._set_up(cgroup, cleanup)
                for round_ in rounds:
                    if self._results and not self._results[-1].is_clean:
                        cleanup.close()
                        self._set_up(cgroup, cleanup)
                    if not self._play(round_):
                        failed += 1
        except Failure as failure:
            print(f"cannot go on: {failure}\nOUT=DIR keeps the journals of the machines")
            return 2
        finally:
            self._print_table()
        print(f"{len(self._results) - failed} passed, {failed} failed")
        return 1 if failed else 0

    def _set_up(self, cgroup: Cgroup, cleanup: ExitStack) -> None:
        print(f"{_clock()} setting up a cluster with {self.installation.command}")
        self._cluster = Cluster(self.installation, cgroup, cleanup, self.firewall, self.engine)
        cleanup.callback(self._leave_cluster)
        self._cluster.use_networkd()
        if self.s3_program is not None:
            self._cluster.use_s3(self.s3_program)
        self._cluster.set_up()

    def _play(self, round_: Round) -> bool:
        """Whether the round has passed."""
        assert self._cluster is not None
        heading = f"{_clock()} round {round_}"
        print(heading)
        result = play(self._cluster, round_)
        self._results.append(result)

        fixed = report.fixed(result, self.known) if self.is_checkout else []
        findings = list(report.findings(result, self.known))
        for entry in fixed:
            findings.append(
                f"ERROR: not shown any more, so delete it from tests/known_failures.toml: {entry.fault}"
            )
        text = "\n".join(f"  {line}" for line in [*findings, *report.history(result.timeline)])
        self._save("timelines.txt", f"{heading}\n{text}\n")
        if findings:
            print(text)
        return not fixed and not unexplained(result.timeline.violations, self.known)

    def _interrupt(self, *_: object) -> None:
        """Does not wait for the round's threads: the end of the sandbox removes everything."""
        try:
            print("interrupted")
            if self._cluster is not None and hasattr(self._cluster, "clients"):
                print(*report.history(self._cluster.timeline), sep="\n")
            self._print_table()
            self._leave_cluster()
        finally:
            os._exit(130)

    def _leave_cluster(self) -> None:
        if self._cluster is not None and self.out:
            for machine in self._cluster.machines:
                self._save(f"{machine.name}.log", machine.journal())
            for name, journal in self._cluster.journals.items():
                self._save(f"{name}.log", journal)
        self._cluster = None

    def _save(self, name: str, text: str) -> None:
        if self.out:
            with (self.out / name).open("a") as file:
                file.write(text)

    def _print_table(self) -> None:
        if self._results:
            print("", *report.table(self._results, self.known), sep="\n")


def _clock() -> str:
    """In UTC, as in the journals."""
    return time.strftime("%H:%M:%S", time.gmtime())
