"""The round `batch`: one command on the laptop runs a project over 200 inputs, while a node and the laptop fail."""

import re
import secrets
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

import psutil

from tests.chaos import batch_checks, faults, network
from tests.chaos.batch_checks import Loss, Sighting
from tests.chaos.batch_witness import Witness
from tests.chaos.clients import Repeated
from tests.chaos.cluster import Cluster
from tests.chaos.laptop import USER, Laptop, invite
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure, pause, wait_until
from tests.support.webkit import serving

JOB = "survey"
#: with this memory, two machines have no room for eight inputs, however many cores this computer has.
RUN = f"batch run -name {JOB} -each 'inputs/*' -max-running 8 -memory 2000 -output results -- python main.py {{}}"
#: one runs first, one in the middle, and one last.
FAILURES = {
    "inputs/000 it's first": "exception",
    "inputs/100 two\nlines": "exit",
    'inputs/zz "last"': "message",
}
_ODD_NAMES = (
    "inputs/010  two spaces ",
    "inputs/020 'single' \"double\"",
    "inputs/030\n${HOME} $(id) {} \\ é",
)
_INPUTS = 200
#: an input takes so long that the job outlasts the faults. After them, it is quick.
_SLOW_S = 5
_QUICK_S = 0.2
#: longer than the command waits for a response.
_OFFLINE_S = 20
#: so many inputs start while no command runs.
_UNWATCHED = 20
_WAIT_S = 90
_EXIT = re.compile(r"exit status (\d+)\n\Z")


def batch(cluster: Cluster) -> None:
    machines = {machine.public_address: machine.name for machine in cluster.machines}
    witness = Witness(network.OUTSIDE, machines, cluster.timeline.now_s)
    with serving(witness), Laptop.of(cluster) as laptop:
        survey = _Survey(cluster, laptop, witness)
        try:
            with Repeated(survey.watch_results, 0.5):
                survey.play()
        finally:
            survey.remark_output()
            _clean_up(cluster)


def input_files() -> dict[str, bytes]:
    names = [*FAILURES, *_ODD_NAMES]
    names += [f"inputs/{number:03}.dat" for number in range(_INPUTS - len(names))]
    return {name: secrets.token_bytes(1000) for name in names}


class _Survey:
    def __init__(self, cluster: Cluster, laptop: Laptop, witness: Witness) -> None:
        self._cluster = cluster
        self._timeline = cluster.timeline
        self._laptop = laptop
        self._witness = witness
        self._inputs = input_files()
        self._folder = laptop.home / JOB
        self._log = laptop.home / f"{JOB}.log"
        self._sightings: dict[tuple[str, bytes], Sighting] = {}

    def play(self) -> None:
        with self._cluster.operation("batch"):
            self._begin()
        loss = self._lose_a_node_and_the_network()
        with self._cluster.operation("batch-results"):
            self._kill_the_command()
            self._await_work_on(loss.machine)
            self._resume()
        with self._cluster.operation("batch-retry"):
            retry_s = self._retry()
        self._judge(loss, retry_s)

    # ---- the steps ----

    def _begin(self) -> None:
        self._laptop.shell(invite(self._cluster, "-management"))
        for name, content in (self._witness.project() | self._inputs).items():
            self._laptop.write(f"{JOB}/{name}", content)
        self._witness.work_s = _SLOW_S
        self._witness.failures = FAILURES
        self._start(RUN)
        for machine in self._cluster.machines:
            self._await(f"a result from {machine.name}", lambda name=machine.name: self._has_result(0, name))

    def _lose_a_node_and_the_network(self) -> Loss:
        victim = self._cluster.victim()
        with faults.losing(self._cluster, "power-loss", victim):
            self._await(f"an input in the middle of its run on {victim.name}", lambda: self._is_busy(victim))
            try:
                loss = self._cut_power(victim)
                self._await("a result after the power loss", lambda: self._has_result(loss.time_s))
                self._change_network()
                self._await("the inputs that were cut off to run again", lambda: self._is_made_up(loss))
            finally:
                victim.boot()
        return loss

    def _cut_power(self, victim: Machine) -> Loss:
        began_s = self._timeline.now_s()
        victim.lose_power()
        # that takes a moment, in which another input may start
        starts_s = [attempt.start_s for attempt in self._witness.attempts if attempt.machine == victim.name]
        return Loss(victim.name, max(began_s, *starts_s))

    def _change_network(self) -> None:
        self._timeline.remark("the laptop has no network")
        with self._laptop.travelling():
            pause(_OFFLINE_S)
        self._timeline.remark("the laptop is in another network")
        online_s = self._timeline.now_s()
        self._await("a result in the laptop's new network", lambda: self._has_result(online_s))

    def _kill_the_command(self) -> None:
        processes = self._laptop.processes("batch run")
        if not processes:
            raise Failure("the command has ended before it could be killed")
        self._timeline.remark("the command is killed")
        for process in processes:
            with suppress(psutil.NoSuchProcess):
                process.kill()

    def _await_work_on(self, machine: str) -> None:
        """The job continues without the laptop, also on the node that has returned."""
        attempts = self._witness.attempts
        before = len(attempts)
        self._await("the job to continue without the command", lambda: len(attempts) >= before + _UNWATCHED)
        self._await(
            f"an input to start on {machine} after its boot",
            lambda: any(attempt.machine == machine for attempt in attempts[before:]),
        )

    def _resume(self) -> None:
        self._witness.work_s = _QUICK_S
        output = self._run(f"batch results {JOB}", exit_status=2)
        self._report(2, "unlisted-failure", batch_checks.wrong_listing(output, self._witness.attempts))
        self._judge_folder(self._inputs.keys() - FAILURES.keys())

    def _retry(self) -> float:
        """Returns when it began."""
        self._witness.failures = {}
        retry_s = self._timeline.now_s()
        self._run(f"batch retry {JOB}", exit_status=0)
        self._judge_folder(self._inputs)
        return retry_s

    # ---- the command ----

    def _start(self, arguments: str) -> None:
        self.remark_output()
        self._timeline.remark(f"laptop: encamp {arguments}")
        self._laptop.write("command.sh", f'cd {JOB}\nencamp {arguments}\necho "exit status $?"\n')
        self._laptop.shell(f"setsid -f sh command.sh >{self._log.name} 2>&1 </dev/null")

    def _run(self, arguments: str, *, exit_status: int) -> str:
        """Returns all that it has printed. Raises: Failure."""
        self._start(arguments)
        if not wait_until(lambda: _EXIT.search(self._output()), 2 * _WAIT_S):
            raise Failure(f"`encamp {arguments}` did not end within {2 * _WAIT_S} s")
        output = self._output()
        if not output.endswith(f"exit status {exit_status}\n"):
            raise Failure(f"`encamp {arguments}` did not exit with {exit_status}: {output[-800:]}")
        return output

    def _output(self) -> str:
        return self._log.read_text(errors="replace") if self._log.exists() else ""

    def remark_output(self) -> None:
        for line in self._output().splitlines():
            self._timeline.remark(f"| {line}")

    def _await(self, what: str, condition: Callable[[], object]) -> None:
        if not wait_until(condition, _WAIT_S):
            raise Failure(f"waited {_WAIT_S} s for {what}; the command has printed: {self._output()[-800:]}")
        self._timeline.remark(f"saw {what}; {len(self._witness.attempts)} runs have started")

    # ---- what is true ----

    def _files(self) -> dict[str, bytes]:
        return _files_below(self._folder / "results")

    def watch_results(self) -> None:
        for name, content in self._files().items():
            # the command writes a hidden file, and then renames it
            if not name.startswith("."):
                self._sightings.setdefault((name, content), Sighting(name, content, self._timeline.now_s()))

    def _has_result(self, after_s: float, machine: str = "") -> bool:
        """Whether the laptop has the result of a run that began after this time, on this machine or on any."""
        contents = b"".join(self._files().values())
        later = (attempt for attempt in self._witness.attempts if attempt.start_s > after_s)
        return any(
            attempt.token.encode() in contents and machine in ("", attempt.machine) for attempt in later
        )

    def _is_busy(self, machine: Machine) -> bool:
        recent_s = self._timeline.now_s() - _SLOW_S / 2
        attempts = self._witness.attempts
        return any(attempt.machine == machine.name and attempt.start_s > recent_s for attempt in attempts)

    def _is_made_up(self, loss: Loss) -> bool:
        last_attempts = {attempt.input: attempt for attempt in self._witness.attempts}
        return not any(attempt.is_cut_off_by(loss) for attempt in last_attempts.values())

    # ---- the verdict ----

    def _report(self, guarantee: int, check: str, messages: Iterable[str]) -> None:
        for message in messages:
            self._timeline.report(guarantee, check, JOB, message)

    def _judge_folder(self, succeeded: Iterable[str]) -> None:
        seals = {name: self._witness.seal_of(self._inputs[name]) for name in succeeded}
        self._report(
            5, "wrong-result", batch_checks.wrong_results(self._files(), seals, self._witness.attempts)
        )

    def _judge(self, loss: Loss, retry_s: float) -> None:
        self.watch_results()
        attempts = self._witness.attempts
        sightings = list(self._sightings.values())
        machines = [machine.name for machine in self._cluster.machines]
        self._report(3, "repeated-input", batch_checks.repeated_inputs(attempts, loss, retry_s))
        self._report(3, "repeated-input", batch_checks.repeated_after_arrival(attempts, sightings))
        self._report(3, "repeated-input", batch_checks.wrong_retry(attempts, list(FAILURES), retry_s))
        self._report(3, "repeated-build", batch_checks.wrong_builds(self._witness.downloads, machines))
        self._report(5, "wrong-result", batch_checks.replaced_results(sightings))
        cut_off = sum(attempt.is_cut_off_by(loss) for attempt in attempts)
        if not cut_off:
            raise Failure(f"the power loss of {loss.machine} has cut off no input")
        runs = Counter(attempt.machine for attempt in attempts)
        shares = ", ".join(f"{runs[name]} on {name}" for name in machines)
        print(
            f"  {len(sightings)} results of {len(attempts)} runs: {shares}; {loss.machine} has lost {cut_off}"
        )


def _files_below(folder: Path) -> dict[str, bytes]:
    files = {}
    for path in folder.rglob("*"):
        with suppress(FileNotFoundError, IsADirectoryError):
            files[str(path.relative_to(folder))] = path.read_bytes()
    return files


def _clean_up(cluster: Cluster) -> None:
    if any(job["ID"] == JOB for job in cluster.read("job status")):
        cluster.insist(f"job stop -yes -purge {JOB}")
    for token in cluster.read("acl token list"):
        if token["Name"] == USER:
            cluster.insist(f"acl token delete {token['AccessorID']}")
    cluster.insist("ingress ui -disable")
