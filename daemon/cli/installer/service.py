"""The agent's systemd service. systemd knows when the agent is ready, so no token is needed."""

import os
import time
from pathlib import Path

from daemon.cli.commands.operator.install_service import updated_units
from daemon.cli.installer.rules import Outcome, Start, Unit
from daemon.cli.installer.versions import run

#: well below the unit's RestartSec, so that every start is seen.
_POLL_S = 0.5


class Service:
    """encamp.service of this machine, which need not exist."""

    def __init__(self) -> None:
        self._replaced: dict[Path, str] = {}

    def unit(self) -> Unit:
        if os.geteuid() != 0 or not Path("/run/systemd/system").exists():
            return Unit()
        properties = "--property=ActiveState,InvocationID,Job,MainPID,ExecStart"
        return Unit.parse(run("systemctl", "show", properties, "encamp.service").stdout)

    def update_units(self, program: Path) -> None:
        """Replace the units that encamp has written by those of this version."""
        units = updated_units(str(program))
        self._replaced = {path: path.read_text() for path in units if path.exists()}
        _write(units)

    def restore_units(self) -> None:
        """Undo `update_units`."""
        _write(self._replaced)

    def start(self, home: Path, wait_s: float) -> Outcome | None:
        """Restart the agent unless it already runs from `home`, and wait. None: it is still starting."""
        unit = self.unit()
        is_new = Path(os.path.realpath(f"/proc/{unit.pid}/exe")).is_relative_to(home.resolve())
        if not is_new:
            # an operator's drop-in may limit the rate of starts, which a failing version has used up
            run("systemctl", "reset-failed", "encamp.service")
            run("systemctl", "restart", "--no-block", "encamp.service")
        start, deadline_s = Start("" if is_new else unit.invocation), time.monotonic() + wait_s
        while time.monotonic() < deadline_s:
            if outcome := start.observe(self.unit(), time.monotonic()):
                return outcome
            time.sleep(_POLL_S)
        return None

    def journal(self) -> str:
        """The agent's last messages."""
        return run("journalctl", "--identifier=encamp", "--lines=20", "--output=cat", check=False).stdout


def _write(units: dict[Path, str]) -> None:
    for path, text in units.items():
        if not path.exists() or path.read_text() != text:
            partial = path.with_name(f".{path.name}.new")
            with partial.open("w") as file:
                print(text, end="", file=file, flush=True)
                os.fsync(file)
            partial.replace(path)
    run("systemctl", "daemon-reload")
