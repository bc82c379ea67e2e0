"""Something done again and again while a test does something else."""

import threading
from typing import Self


class Meanwhile:
    """Calls `step` in a thread of its own from `with` to the end of its block, where a failure is raised."""

    #: between two steps.
    pause_s = 0.0

    def __init__(self) -> None:
        self._is_over = threading.Event()
        self._failure: Exception | None = None
        self._thread = threading.Thread(target=self._work, name=type(self).__name__)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *about: object) -> None:
        self._is_over.set()
        self._thread.join()
        if self._failure is not None:
            raise self._failure

    def _work(self) -> None:
        try:
            while not self._is_over.wait(self.pause_s):
                self.step()
        except Exception as error:
            self._failure = error

    def step(self) -> None:
        """Once."""
        raise NotImplementedError
