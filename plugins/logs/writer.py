"""A writer for the logs of tasks that are no processes."""

from plugins.common import LogConfig
from plugins.logs.rotate import RotatingFile


class LogWriter:
    """Writes a task's output to its logs, which `encamp alloc logs` shows: old files are removed, and none grows
    larger than the job allows. Use it as `with LogWriter(task.logs, task.task) as logs`, or call `close`."""

    def __init__(self, logs: LogConfig, task: str) -> None:
        """Raises: OSError when the allocation's log directory is missing."""
        self._files: dict[str, RotatingFile] = {}
        if logs.disabled:
            return
        for stream in ("stdout", "stderr"):
            self._files[stream] = RotatingFile(
                logs.dir,
                f"{task}.{stream}",
                files_max=logs.max_files,
                file_max_bytes=logs.max_file_size_mb * 1024 * 1024,
            )

    def write(self, text: str | bytes, stream: str = "stdout") -> None:
        """Add to a stream, `stdout` or `stderr`. It blocks on the disk, like any write to a file."""
        if self._files:
            self._files[stream].write(text.encode() if isinstance(text, str) else text)

    def close(self) -> None:
        """Close the files. Idempotent."""
        while self._files:
            self._files.popitem()[1].close()

    def __enter__(self) -> LogWriter:
        return self

    def __exit__(self, *_: object) -> None:
        """Close the files."""
        self.close()
