"""A real terminal for tests."""

import subprocess
from pathlib import Path

from tests.support.harness import wait_for


class Terminal:
    """tmux, with one program in it."""

    def __init__(self, directory: Path, command: list[str], environment: dict[str, str]) -> None:
        self._tmux = ["tmux", "-u", "-S", str(directory / "tmux.sock"), "-f", "/dev/null"]
        exports = [word for name, value in environment.items() for word in ("-e", f"{name}={value}")]
        self._run("new-session", "-d", "-x", "100", "-y", "30", *exports, " ".join(command))

    def _run(self, *words: str) -> str:
        return subprocess.run([*self._tmux, *words], capture_output=True, text=True, check=True).stdout

    def press(self, *keys: str) -> None:
        self._run("send-keys", *keys)

    def paste(self, text: str) -> None:
        self._run("set-buffer", text)
        self._run("paste-buffer", "-p")

    @property
    def screen(self) -> str:
        try:
            return self._run("capture-pane", "-p")
        except subprocess.CalledProcessError:
            return ""

    def shows(self, *words: str, limit_s: float = 40) -> str:
        """The screen, once it has all these words."""
        return str(
            wait_for(
                f"the screen to show {words}",
                lambda: (seen := self.screen) and all(word in seen for word in words) and seen,
                limit_s,
                lambda: self.screen,
            )
        )

    def end(self) -> None:
        subprocess.run([*self._tmux, "kill-server"], capture_output=True, check=False)
