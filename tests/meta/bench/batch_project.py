"""The folder that `batch` runs: a script, its inputs, and a dependency from a local index."""

import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from typing import NamedTuple

from tests.support.small_wheels import wheel

#: what `python` is in a task, so the other programs run it too.
PYTHON = "/usr/bin/python3"
LIMIT_S = 3600.0

# The CPU clock of a process also counts what ran before `exec`, such as runc, so the script reads it at its start.
_SCRIPT = """\
import os, sys, time

began_s = time.time()
until_s = time.process_time() + float(sys.argv[1])
while time.process_time() < until_s:
    sum(range(5000))
with open(sys.argv[2]) as source, open("results/" + os.path.basename(sys.argv[2]), "w") as result:
    result.write(f"{source.read()} {began_s}")
"""


class Timing(NamedTuple):
    """Both from the start of the command."""

    total_s: float
    until_first_s: float


class Project:
    """Each input computes for `work_s` of CPU time, and then writes its content and the time of its start."""

    def __init__(self, folder: Path, count: int, work_s: float) -> None:
        self.folder = folder
        self.count = count
        #: those of Python, before the input.
        self.arguments = f"main.py {work_s}"
        self.inputs = [f"inputs/{number:05d}" for number in range(count)]
        (folder / "inputs").mkdir(parents=True)
        (folder / "main.py").write_text(_SCRIPT)
        for path in self.inputs:
            (folder / path).write_text(path)

    def depend_on(self, index_url: str) -> None:
        (self.folder / "requirements.txt").write_text(f"--no-index\n--find-links {index_url}\nballast\n")
        (self.folder / "main.py").write_text(f"import ballast\n{_SCRIPT}")

    def timed(self, command: Callable[[], subprocess.CompletedProcess[str]]) -> Timing:
        """Run a command that must leave exactly one result for each input."""
        output = self.folder / "results"
        shutil.rmtree(output, ignore_errors=True)
        output.mkdir()
        began_s = time.time()
        done = command()
        total_s = time.time() - began_s
        assert done.returncode == 0, done.stdout + done.stderr
        results = [path.read_text().split() for path in sorted(output.iterdir())]
        assert [content for content, _ in results] == self.inputs, f"{len(results)} results of {self.count}"
        first_s = min(float(start_s) for _, start_s in results)
        return Timing(total_s, first_s - began_s)


class _QuietHandler(SimpleHTTPRequestHandler):
    def log_message(self, *arguments: object) -> None:
        pass


@contextmanager
def package_index(folder: Path) -> Iterator[str]:
    """Serves the dependency on the loopback interface. Gives its URL."""
    folder.mkdir()
    wheel(folder, "ballast", "1", {"ballast.py": ""})
    with HTTPServer(("127.0.0.1", 0), partial(_QuietHandler, directory=str(folder))) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/"
        finally:
            server.shutdown()
