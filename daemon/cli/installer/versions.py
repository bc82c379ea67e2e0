"""The directories of the installed versions, and the links that select one."""

import os
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import msgspec
import psutil

from daemon.cli.installer import packages
from daemon.cli.installer.rules import Release, directory_name
from daemon.cli.process_paths import paths_of
from daemon.model.errors import Conflict, Unavailable
from plugins import syscalls
from plugins.ca_bundle import ca_bundle

_RELEASE = "release.json"
_INCOMPLETE = ".incomplete"
#: with -I, neither PYTHONPATH nor a user's own packages replace the bundled ones.
_COMMAND = "#!{home}/bin/python -I\nfrom daemon.cli.main import main\n\nraise SystemExit(main())\n"


class Installed(NamedTuple):
    """A version's directory, or a virtual environment."""

    home: Path
    release: Release

    @property
    def name(self) -> str:
        """The version, with the suffix that tells its builds apart."""
        return self.home.name if self.release.build else self.release.version

    @property
    def command(self) -> Path:
        return self.home / "bin/encamp"


def run(*words: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
    """Run a program and capture its output. Raises: Unavailable."""
    line = " ".join(map(str, words))
    try:
        done = subprocess.run(
            words, capture_output=True, text=True, errors="replace", timeout=600, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Unavailable(f"`{line}` cannot be run: {error}") from None
    if check and done.returncode:
        raise Unavailable(f"`{line}` failed: {(done.stderr or done.stdout).strip()}")
    return done


def link(path: Path, target: Path) -> None:
    """Create or replace a symbolic link atomically."""
    temporary = path.with_name(f".{path.name}.new")
    temporary.unlink(missing_ok=True)
    temporary.symlink_to(target)
    temporary.replace(path)


class Versions:
    """All that is below one prefix, such as /opt/encamp."""

    def __init__(self, prefix: Path) -> None:
        self.prefix = prefix
        #: the path for units and people.
        self.command = prefix / "current/bin/encamp"
        self._folder = prefix / "versions"
        #: exists from a switch until the agent has come up.
        self._unconfirmed = self._folder / ".unconfirmed"
        #: for as long: the link `previous` as it was before the switch.
        self._earlier = self._folder / ".earlier"

    def current(self) -> Installed | None:
        """The selected version, or else the virtual environment in the prefix."""
        return self._linked("current") or self._at(self.prefix)

    def fallback(self) -> Installed | None:
        """The version that an unfinished upgrade has started from."""
        return self._linked("previous") if self._unconfirmed.exists() else None

    def _linked(self, name: str) -> Installed | None:
        path = self.prefix / name
        return self._at(self.prefix / path.readlink()) if path.is_symlink() else None

    def _at(self, home: Path) -> Installed | None:
        if (home / "pyvenv.cfg").exists() and (own := packages.installed(home).get("encamp")):
            return Installed(home, Release(own.version))
        release = _release(home)
        return Installed(home, release) if release else None

    def _existing(self) -> dict[str, Release | None]:
        return {path.name: _release(path) for path in sorted(self._folder.glob("[!.]*"))}

    def add(self, unpacked: Path, release: Release) -> Installed:
        """Turn the unpacked archive into a version's directory, unless this build has one."""
        for marker in list(self._folder.glob(f"[!.]*/{_INCOMPLETE}")):
            self._remove(marker.parent)
        new = Installed(self._folder / directory_name(release, self._existing()), release)
        if new.home.exists():
            if _release(new.home) is None:
                raise Conflict(
                    f"{new.home} has no valid {_RELEASE}: move it away, and run this command again"
                )
            if not os.path.exists(python := new.command.read_text().split()[0].removeprefix("#!")):
                raise Conflict(
                    f"{new.home} was moved, and needs {python}: move it back, or delete it and install again"
                )
            return new
        (unpacked / _INCOMPLETE).touch()
        (unpacked / _RELEASE).write_bytes(msgspec.json.encode(release))
        unpacked.rename(new.home)
        try:
            # this process still imports modules by the old path
            unpacked.symlink_to(new.home)
            _relocate(new)
            self._sync()
        except BaseException:
            unpacked.unlink(missing_ok=True)
            new.home.rename(unpacked)
            raise
        (new.home / _INCOMPLETE).unlink()
        return new

    def select(self, new: Installed, old: Installed | None) -> None:
        """Make `new` the current version. With `old`, the switch is unfinished until `confirm`."""
        if old is not None:
            if (self.prefix / "previous").is_symlink():
                link(self._earlier, (self.prefix / "previous").readlink())
            link(self.prefix / "previous", old.home.relative_to(self.prefix))
            self._unconfirmed.touch()
        # after a power failure, the link must neither lead to empty files, nor to a version older than the data
        self._sync()
        link(self.prefix / "current", new.home.relative_to(self.prefix))
        self._sync()

    def roll_back(self, old: Installed) -> None:
        """Make both links what they were before the switch from `old`."""
        self.select(old, None)
        if self._earlier.is_symlink():
            link(self.prefix / "previous", self._earlier.readlink())
        self.confirm()

    def confirm(self) -> None:
        """No later run may roll back from the current version."""
        self._unconfirmed.unlink(missing_ok=True)
        self._earlier.unlink(missing_ok=True)
        if self._linked("previous") == self._linked("current"):
            (self.prefix / "previous").unlink(missing_ok=True)

    def prune(self, unit_program: str) -> list[str]:
        """Remove the versions that no link, process or unit uses, and return their names."""
        paths = {unit_program, str(self.prefix / "current"), str(self.prefix / "previous")}
        for process in psutil.process_iter():
            paths.update(path for path in paths_of(process) if "/versions/" in path)
        used = {f"{os.path.realpath(each)}/" for each in paths if each}
        unused = [
            name
            for name, release in self._existing().items()
            if release and not any(each.startswith(f"{(self._folder / name).resolve()}/") for each in used)
        ]
        for name in unused:
            self._remove(self._folder / name)
        return unused

    def _remove(self, home: Path) -> None:
        # renamed first, so that a partly deleted directory is never taken for a version
        removing = self._folder / ".removing"
        with suppress(FileNotFoundError):
            shutil.rmtree(removing)
        shutil.rmtree(home.rename(removing))

    def _sync(self) -> None:
        fd = os.open(self._folder, os.O_RDONLY)
        try:
            syscalls.syncfs(fd)
        finally:
            os.close(fd)


def _release(home: Path) -> Release | None:
    try:
        return msgspec.json.decode((home / _RELEASE).read_bytes(), type=Release)
    except FileNotFoundError, NotADirectoryError, msgspec.DecodeError:
        return None


def _relocate(new: Installed) -> None:
    """Adapt the files to their final path and to this machine."""
    home = new.home
    run(home / "bin/python", "-EsB", home / "bin/conda-unpack")
    new.command.write_text(_COMMAND.format(home=home))
    new.command.chmod(0o755)
    # the bundled OpenSSL looks only below its own prefix, and would miss the CAs that an operator adds or removes
    link(home / "ssl/certs", Path("/etc/ssl/certs"))
    if bundle := ca_bundle():
        link(home / "ssl/cert.pem", Path(bundle))
    run(new.command, "version")
