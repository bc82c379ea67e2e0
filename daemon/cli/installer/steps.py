"""The steps of an installation or upgrade, in their order."""

import errno
import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from click import echo

from daemon.cli.installer import packages
from daemon.cli.installer.rules import Outcome, Release, downgrade_risk, is_too_old, rollback_risk
from daemon.cli.installer.service import Service
from daemon.cli.installer.versions import Installed, Versions, link, run
from daemon.model.errors import Conflict, DeadlineExceeded, Unavailable
from daemon.model.levels import OLDEST_VERSION, TOO_OLD_ADVICE

_CONFIGURATION = "/etc/encamp"


@dataclass
class Installer:
    """One run of the command."""

    versions: Versions
    service: Service
    #: where the command is linked into the PATH.
    links: Sequence[Path]
    force: bool
    wait_s: float

    def install(self, unpacked: Path, release: Release) -> None:
        """Raises: EncampError, OSError."""
        versions = self.versions
        old = versions.current()
        if old and not self.force and (risk := downgrade_risk(old.release, release)):
            raise Conflict(
                f"encamp {release.version} may be unable to read the data of the installed {old.release.version}: "
                f"{risk}. Nothing was changed. Read `encamp help upgrade` before you add -force"
            )
        needs_full_stop = old is not None and is_too_old(old.release)
        if old and needs_full_stop and self._owns_service() and not self.service.unit().is_stopped:
            raise Conflict(
                f"the agent runs encamp {old.release.version}, which cannot work together with {release.version}: "
                f"{TOO_OLD_ADVICE}. Nothing was changed. `systemctl stop encamp` stops an agent, but not its tasks; "
                "see `encamp help upgrade`"
            )
        new = versions.add(unpacked, release)
        for message in packages.repair(unpacked, new.home):
            echo(message)
        if old and old.home == new.home:
            echo(f"encamp {release.version} is already installed in {new.home}")
        else:
            if old:
                self._prepare(old, new)
            versions.select(new, old)
            echo(f"Installed encamp {release.version} in {new.home}")
        self._link_command()
        if self._owns_service():
            self.service.update_units(versions.command)
        if needs_full_stop:
            echo(
                f"This version cannot work together with agents older than {OLDEST_VERSION}. Stop and upgrade all "
                "other agents of the cluster too. Then start the servers, and last the nodes: `systemctl start encamp`"
            )
        else:
            self._upgrade_agent(new)
        versions.confirm()
        for name in versions.prune(self.service.unit().program):
            echo(f"Removed the unused version {name}")

    def _prepare(self, old: Installed, new: Installed) -> None:
        """Carry packages over, and find the failures that can be known while the old agent still runs."""
        bundled = old.release.bundled + new.release.bundled
        for message in packages.carry_over(old.home, new.home, bundled):
            echo(message)
        if self.force:
            return
        unchanged = f"encamp {old.release.version} stays in use"
        broken = dict.fromkeys(_lost_plugins(old, new), "it does not load")
        broken |= packages.incomplete_plugins(old.home, new.home, bundled)
        if broken:
            reasons = "".join(f"  {name}: {reason}\n" for name, reason in sorted(broken.items()))
            raise Conflict(
                f"these plugins would not work in the new version, so {unchanged}:\n{reasons}"
                "Install each again from its folder, wheel or package index, and then repeat this command:\n"
                f"  {new.command} plugin install PACKAGE\n"
                "-force upgrades even if they do not work"
            )
        # also if the old version rejects it: its agent may have started before the mistake was made
        if self._owns_service() and (errors := _configuration_errors(new)):
            raise Conflict(
                f"the new version rejects {_CONFIGURATION}; {unchanged}. Correct this, and run the command again; "
                f"if the unit's options complete the configuration, add -force:\n{errors}"
            )

    def _owns_service(self) -> bool:
        program = self.service.unit().program
        return bool(program) and Path(program).resolve().is_relative_to(self.versions.prefix.resolve())

    def _link_command(self) -> None:
        command = self.versions.command
        if not self.links:
            echo(f"The command is {command}; link it into a directory of your PATH")
        for path in self.links:
            if path.exists() and not path.resolve().is_relative_to(self.versions.prefix.resolve()):
                echo(
                    f"Warning: {path} is another installation. To replace it: ln -sf {command} {path}",
                    err=True,
                )
                continue
            try:
                path.parent.mkdir(parents=True, exist_ok=True)
                link(path, command)
            except OSError as error:
                if error.errno != errno.EROFS:
                    raise
                echo(f"Warning: {path.parent} is read-only. If encamp is not found, run {command}", err=True)

    def _upgrade_agent(self, new: Installed) -> None:
        unit = self.service.unit()
        if not unit.program:
            echo("Next: `encamp cluster init`, `encamp cluster join`, or `encamp help getting-started`")
        elif Path(unit.program).resolve() != new.command.resolve():
            echo(
                f"Warning: encamp.service runs {unit.program}, and was not upgraded. To upgrade it, let its units "
                f"run {self.versions.command}, and restart it",
                err=True,
            )
        elif unit.state == "inactive":
            echo("The agent is stopped; `systemctl start encamp` starts it")
        else:
            self._start(new)

    def _start(self, new: Installed) -> None:
        version = new.name
        echo(f"Waiting for the agent to run {version}; its tasks keep running")
        match self.service.start(new.home, self.wait_s):
            case Outcome.UP:
                echo(f"The agent runs {version}")
            case Outcome.STOPPED:
                raise Unavailable(
                    f"the agent was stopped meanwhile; `systemctl start encamp` starts {version}"
                )
            case Outcome.FAILED:
                echo(self.service.journal(), err=True)
                raise Unavailable(
                    f"the agent of {version} does not come up; `journalctl -u encamp` says why. {self._roll_back(new)}"
                )
            case None:
                raise DeadlineExceeded(
                    f"the agent of {version} is still starting after {self.wait_s:g} s, and is left running. Follow "
                    "it with `journalctl -fu encamp`, or run this command again to keep waiting"
                )

    def _roll_back(self, new: Installed) -> str:
        """Go back if that is safe, and describe the result."""
        old = self.versions.fallback()
        if old is None or old.home == new.home:
            return "There is no upgrade to roll back"
        version = old.name
        if risk := rollback_risk(old.release, new.release):
            return f"It was not rolled back to {version}, because {risk}; see `encamp help upgrade`"
        self.versions.roll_back(old)
        self.service.restore_units()
        is_up = self.service.start(old.home, self.wait_s) is Outcome.UP
        return f"Rolled back to {version}, which {'runs again' if is_up else 'has not come up either'}"


def _lost_plugins(old: Installed, new: Installed) -> set[str]:
    """The plugins that provide nothing in the new version, unless the old version reports the same."""
    wanted = packages.plugins(old.home)
    after = _usability(new) if wanted else {}
    unusable = {name for name in wanted if not after.get(name)}
    try:
        before = _usability(old) if unusable else {}
    except (Unavailable, ValueError) as error:
        echo(f"Warning: encamp {old.release.version} cannot list its plugins: {error}", err=True)
        return unusable
    empty = {name for name in unusable if before.get(name) is False}
    for name in sorted(empty):
        echo(
            f"Warning: plugin {name} provides nothing in either version; see `encamp plugin doctor {name}`",
            err=True,
        )
    return unusable - empty


def _usability(version: Installed) -> dict[str, bool]:
    """Whether each plugin provides something."""
    listed = json.loads(run(version.command, "plugin", "list", "-json").stdout)
    return {each["Name"]: any(map(each.get, ("Drivers", "Fingerprinters", "Devices"))) for each in listed}


def _configuration_errors(version: Installed) -> str:
    done = run(version.command, "config", "validate", _CONFIGURATION, check=False)
    return (done.stdout + done.stderr).strip() if done.returncode else ""
