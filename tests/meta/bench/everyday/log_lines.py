"""A container prints five lines a second, before and after 1 GB of other output."""

import statistics
import time
import uuid
from pathlib import Path

from tests.chaos.programs import expect, pause
from tests.meta.bench.everyday.products import fill_in
from tests.meta.bench.everyday.work import Row

_LINES, _PAUSE_S = 50, 0.2
#: (bytes of a line, megabytes). The short lines come last, because they cost most if they are read again.
_FLOOD = ((2000, 950), (100, 50))


class _Talker:
    def __init__(self, machine):
        self.machine = machine
        (pipe,) = machine.shell("find /var/lib/encamp -name say -type p").split()
        self._pipe = Path(f"/proc/{machine.processes()[0].pid}/root{pipe}")

    def say(self, text):
        with self._pipe.open("w") as pipe:
            pipe.write(text)

    def latest(self):
        """The end of the file from which `encamp logs` reads."""
        files = self._pipe.with_name("logs").glob("talker.stdout.[0-9]*")
        with max(files, key=lambda path: int(path.suffix[1:])).open("rb") as file:
            file.seek(max(0, file.seek(0, 2) - 4096))
            return file.read().decode()

    def catch_up(self):
        self.say(f"{(mark := uuid.uuid4())}\n")
        pause(1)
        expect("the last line", lambda: str(mark) in self.latest())


def _chat(talker, history):
    said_s, delays_s = {}, {}
    began_s, before_s = time.monotonic(), talker.machine.cpu_s()
    while len(delays_s) < _LINES:
        now_s = time.monotonic()
        assert now_s < began_s + 600, "lines are missing"
        if len(said_s) < min(_LINES, (now_s - began_s) / _PAUSE_S):
            talker.say(f"{(line := str(uuid.uuid4()))}\n")
            said_s[line] = now_s
        for line in said_s.keys() & talker.latest().split():
            delays_s.setdefault(line, now_s - said_s[line])
        pause(0.01)
    cpu_ms = 1000 * (talker.machine.cpu_s() - before_s) / _LINES
    delays_ms = [1000 * delay_s for delay_s in delays_s.values()]
    yield Row(f"a line {history}", "ms", "until it is in the task's log"), statistics.median(delays_ms)
    yield Row(f"the slowest line {history}", "ms", f"of {_LINES}"), max(delays_ms)
    yield Row(f"CPU time for a line {history}", "ms", "of the whole machine, with its idle work"), cpu_ms


def log_lines(product):
    fill_in("talker.nomad.hcl")
    product.command("job run talker.nomad.hcl")
    talker = _Talker(product.machines[0])
    talker.catch_up()
    yield from _chat(talker, "in an empty log")
    for line_bytes, megabytes in _FLOOD:
        for _ in range(megabytes):
            talker.say(("x" * (line_bytes - 1) + "\n") * (10**6 // line_bytes))
    talker.catch_up()
    yield from _chat(talker, "after 1 GB")
