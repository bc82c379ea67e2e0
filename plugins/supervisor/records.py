"""Records: the data that must survive the supervisor's death: one directory with a JSON file per task.

    DIR/tasks/KEY/task.json     identity, specification, exit status
    in memory, for KEY          the task's environment, for commands that run beside the task
    DIR/tasks/KEY/stdout        FIFO for the task's output
    DIR/tasks/KEY/stderr        FIFO
    DIR/tasks/KEY/end.json      exit status of the main process, from the witness if the supervisor was dead

Theory: KEY is a hash of the task id, computed by the client, because ids contain slashes and may be long. A record is
replaced by a rename, so a reader sees either the old or the new one. It is written before the action that it describes.
An exit status is also fsynced. Other data need not be, because no process survives a power failure. Environment and
arguments may contain secrets, so neither is written to a disk.
"""

import json
import os
lazy from typing import Any

from plugins import memory_files

STREAMS = ("stdout", "stderr")
_ENVIRONMENT = "environment.json"
_encode = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode


def _replace(path: str, content: Any, durable: bool) -> None:
    """Replace a file; a reader sees either the old or the new content."""
    fd = os.open(path + ".new", os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    try:
        data = _encode(content).encode()
        while data:
            data = data[os.write(fd, data) :]
        if durable:
            os.fsync(fd)
    finally:
        os.close(fd)
    os.rename(path + ".new", path)


class Records:
    """The directory DIR/tasks. Owned by the supervisor; the client only creates and opens FIFOs in it."""

    def __init__(self, base: str) -> None:
        self.root = os.path.join(base, "tasks")
        os.makedirs(self.root, mode=0o700, exist_ok=True)

    def path(self, key: str) -> str:
        """Return the directory of a task."""
        return os.path.join(self.root, key)

    def make_fifos(self, key: str) -> None:
        """Create the task's directory and FIFOs, if they are missing."""
        path = self.path(key)
        os.makedirs(path, mode=0o700, exist_ok=True)
        for stream in STREAMS:
            try:
                os.mkfifo(os.path.join(path, stream), 0o600)
            except FileExistsError:
                pass

    def save(self, key: str, record: dict[str, Any], *, durable: bool = False) -> None:
        """Replace the record of a task, without its environment."""
        spec = {**record["spec"], "argv": [], "env": {}}
        _replace(os.path.join(self.path(key), "task.json"), {**record, "spec": spec}, durable)

    def save_environment(self, key: str, environment: dict[str, str]) -> None:
        """Keep a task's environment in memory. Raises: OSError."""
        _replace(memory_files.memory_path(self.path(key), _ENVIRONMENT), environment, durable=False)

    def _with_environment(self, record: dict[str, Any]) -> dict[str, Any]:
        """The record with the task's environment, which is kept in a file in memory.

        Older supervisors stored the environment in the record on disk. It is then moved to memory.
        """
        key, spec = record["key"], record["spec"]
        if spec.get("env"):
            try:
                self.save_environment(key, spec["env"])
                self.save(key, record)
            except OSError:
                pass  # it stays where it is: the task must go on
            return record
        try:
            with open(memory_files.memory_path(self.path(key), _ENVIRONMENT), encoding="utf-8") as file:
                environment = json.load(file)
        except OSError, ValueError:
            environment = {}
        return {**record, "spec": {**spec, "env": environment}}

    def save_end(self, key: str, pid: int, start: int, code: int, status: int) -> None:
        """Store how a main process ended. Raises: OSError."""
        _replace(os.path.join(self.path(key), "end.json"), [pid, start, code, status], durable=True)

    def end_of(self, key: str, pid: int, start: int) -> tuple[int, int] | None:
        """Return (code, status), as waitid gives them, if they were stored for this main process; otherwise None."""
        try:
            with open(os.path.join(self.path(key), "end.json"), encoding="utf-8") as file:
                found_pid, found_start, code, status = json.load(file)
        except OSError, ValueError, TypeError:
            return None
        return (code, status) if (found_pid, found_start) == (pid, start) else None

    def load_all(self) -> list[dict[str, Any]]:
        """Read all records, sorted by key.

        A directory without a complete record belongs to a start that was never carried out.
        """
        records = []
        for key in sorted(os.listdir(self.root)):
            try:
                with open(os.path.join(self.path(key), "task.json"), encoding="utf-8") as file:
                    record = json.load(file)
            except OSError, ValueError:
                continue
            if isinstance(record, dict) and record.get("key") == key:
                records.append(self._with_environment(record))
        return records

    def remove(self, key: str) -> None:
        """Remove a task's directory, including its FIFOs."""
        path = self.path(key)
        try:
            memory_files.remove(path, _ENVIRONMENT)
            for name in os.listdir(path):
                os.unlink(os.path.join(path, name))
            os.rmdir(path)
        except FileNotFoundError:
            pass
