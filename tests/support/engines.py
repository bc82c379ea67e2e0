"""The container engines that tests run on: which there are, how to install one, and what it needs to run.

`python -m tests.support.engines CACHE NAME PYTEST...` installs one into the folder CACHE, and runs its driver's tests.
Theory: the default is the machine's own. Each other one lives in a folder below the cache, and comes first in PATH.
Its programs refer to that folder by its absolute path, so a test machine must see it at the same place.
Not here: starting an engine (engine.py, podman.py, tests/chaos).
"""

import fcntl
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.own_network import own_network

INSTALL_TIMEOUT_S = 1200
DEBIAN_KEYS = "/usr/share/keyrings/debian-archive-keyring.gpg"
#: where Debian's packages put programs, and plugins of the command `docker`.
PROGRAM_FOLDERS = ("usr/bin", "usr/sbin", "usr/libexec/docker")
CLI_PLUGIN_FOLDER = "usr/libexec/docker/cli-plugins"


class InstallError(Exception):
    """An engine could not be installed; the text says why."""


@dataclass(frozen=True)
class Engine:
    """One version of a container engine."""

    name: str
    #: the task driver that uses it.
    driver: str
    #: packages of Debian unstable, which are unpacked without their dependencies.
    debian: tuple[str, ...] = ()
    conda: tuple[str, ...] = ()
    #: what dockerd needs in its daemon.json.
    daemon_config: Mapping[str, object] = field(default_factory=dict)

    @property
    def is_the_machines(self) -> bool:
        """Whether it comes from the machine's own packages, so that there is nothing to install."""
        return not self.debian and not self.conda

    def folder(self, cache: Path) -> Path:
        """Holds all of the installed engine."""
        return cache.resolve() / "engines" / self.name

    def programs(self, cache: Path) -> Path:
        """The folder to put first in PATH. It has the engine's programs and no others."""
        return self.folder(cache) / "bin"

    def cli_plugins(self, cache: Path) -> Path:
        """The folder with buildx, for `cliPluginsExtraDirs` in the config.json of the command `docker`."""
        return self.folder(cache) / "debian" / CLI_PLUGIN_FOLDER

    def podman_helpers(self, cache: Path) -> list[Path]:
        """The folders with netavark and its like, for `helper_binaries_dir` in containers.conf."""
        prefix = self.folder(cache) / "conda"
        return [prefix / "lib" / "podman", prefix / "libexec" / "podman"]


DEFAULT = Engine("docker20", driver="docker")
ENGINES = {
    engine.name: engine
    for engine in (
        DEFAULT,
        Engine(
            "docker28",
            driver="docker",
            debian=("docker.io", "docker-cli", "docker-buildx", "containerd", "tini-static"),
            # Debian's needs a newer libseccomp
            conda=("runc",),
            daemon_config={"features": {"containerd-snapshotter": True}},
        ),
        Engine("podman5", driver="podman", conda=("podman=5",)),
    )
}
#: what is taken from conda-forge's folder of programs; the rest would hide the machine's tools.
CONDA_PROGRAMS = ("runc", "podman", "conmon")


def named(name: str) -> Engine:
    """The engine of a name; the default for an empty one."""
    if name and name not in ENGINES:
        raise InstallError(f'there is no engine "{name}": choose one of {", ".join(ENGINES)}')
    return ENGINES.get(name, DEFAULT)


def install(engine: Engine, cache: Path) -> None:
    """Put the engine into its folder, unless it is there. Needs no root, and changes nothing outside the cache."""
    if engine.is_the_machines:
        return
    folder = engine.folder(cache)
    folder.parent.mkdir(parents=True, exist_ok=True)
    stamp = folder / "packages"
    packages = " ".join(engine.debian + engine.conda)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if stamp.exists() and stamp.read_text() == packages:
            return
        print(f"installing {packages} into {folder} ...", file=sys.stderr)
        shutil.rmtree(folder, ignore_errors=True)
        engine.programs(cache).mkdir(parents=True)
        programs = _unpack_debian(engine.debian, folder / "debian")
        programs += _install_conda(engine.conda, folder / "conda")
        for program in programs:
            (engine.programs(cache) / program.name).symlink_to(program)
        stamp.write_text(packages)


def _unpack_debian(packages: tuple[str, ...], target: Path) -> list[Path]:
    """Unpack packages of Debian unstable, and return their programs."""
    if not packages:
        return []
    with tempfile.TemporaryDirectory(dir=target.parent) as temporary:
        state = Path(temporary)
        environment = _private_apt(state, _debian_mirror())
        _run("apt-get", "update", "--error-on=any", env=environment)
        _run("apt-get", "download", *packages, env=environment, cwd=state)
        for archive in state.glob("*.deb"):
            _run("dpkg-deb", "--extract", str(archive), str(target))
    return [file for name in PROGRAM_FOLDERS for file in (target / name).glob("*") if file.is_file()]


def _debian_mirror() -> str:
    """The mirror from which this machine gets Debian."""
    mirrors = _run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
    if not mirrors:
        raise InstallError("apt knows no mirror of Debian: on Debian, run `apt-get update` and try again")
    return mirrors[0]


def _private_apt(state: Path, mirror: str) -> dict[str, str]:
    """The environment of an apt that has the machine's settings, such as a proxy, but sources and lists of its own."""
    for name in ("lists/partial", "cache", "empty"):
        (state / name).mkdir(parents=True)
    (state / "status").touch()
    (state / "sources.list").write_text(f"deb [signed-by={DEBIAN_KEYS}] {mirror} unstable main\n")
    # apt reads the main file after the machine's apt.conf.d, so this one has the last word
    (state / "apt.conf").write_text(
        f"""
        Dir::Etc::sourcelist "{state}/sources.list";
        Dir::Etc::sourceparts "{state}/empty";
        Dir::Etc::preferences "{state}/status";
        Dir::Etc::preferencesparts "{state}/empty";
        Dir::State::lists "{state}/lists";
        Dir::State::status "{state}/status";
        Dir::Cache "{state}/cache";
        Acquire::Languages "none";
        #clear APT::Default-Release;
        #clear APT::Update;
        """
    )
    (state / "start.conf").write_text(f'Dir::Etc::main "{state}/apt.conf";\n')
    return {**os.environ, "APT_CONFIG": str(state / "start.conf")}


def _install_conda(packages: tuple[str, ...], prefix: Path) -> list[Path]:
    """Install packages of conda-forge, and return the engine's programs among them."""
    channel = ("--override-channels", "--channel", "conda-forge")
    _run("micromamba", "create", "--yes", "--prefix", str(prefix), *channel, *packages)
    programs = [prefix / "bin" / name for name in CONDA_PROGRAMS]
    return [program for program in programs if program.exists()]


def _run(*command: str, env: Mapping[str, str] | None = None, cwd: Path | None = None) -> str:
    if shutil.which(command[0]) is None:
        raise InstallError(f"{command[0]} is missing; install it and try again")
    done = subprocess.run(
        command, env=env, cwd=cwd, capture_output=True, text=True, timeout=INSTALL_TIMEOUT_S, check=False
    )
    if done.returncode != 0:
        raise InstallError(f"`{' '.join(command)}` failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def chosen() -> Engine | None:
    """The engine that this run of the tests is for; None: whichever the machine has."""
    name = os.environ.get("ENCAMP_TEST_ENGINE")
    return named(name) if name else None


def _environment(engine: Engine, cache: Path, docker_config: Path) -> dict[str, str]:
    """Makes the tests, and the commands that they run, use the engine."""
    plugins = {"cliPluginsExtraDirs": [str(engine.cli_plugins(cache))]}
    (docker_config / "config.json").write_text(json.dumps(plugins))
    return {
        **os.environ,
        "PATH": f"{engine.programs(cache)}{os.pathsep}{os.environ['PATH']}",
        "DOCKER_CONFIG": str(docker_config),
        "ENCAMP_TEST_CACHE": str(cache.resolve()),
        "ENCAMP_TEST_ENGINE": engine.name,
    }


def main(cache: str, name: str, *pytest_command: str) -> int:
    """Install an engine, and run those tests of a command that use its driver."""
    try:
        engine = named(name)
        install(engine, Path(cache))
    except InstallError as error:
        sys.exit(str(error))
    if os.geteuid() != 0:
        sys.exit("only root can start an engine for the tests")
    # an engine of the machine would fight with this one for the bridge and the firewall rules
    with own_network(), tempfile.TemporaryDirectory() as docker_config:
        environment = _environment(engine, Path(cache), Path(docker_config))
        return subprocess.run([*pytest_command, "-m", engine.driver], env=environment, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
