"""What the container's image and command say about its PostgreSQL."""

import getopt
import os
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from daemon.model.errors import InvalidInput

_OLDEST_MAJOR = 15
_PROGRAMS = ("pg_ctl", "pg_isready", "pg_controldata", "pg_basebackup", "pg_waldump")
#: the server's short options that are settings.
_WITH_VALUE = {
    "-B": "shared_buffers",
    "-D": "data_directory",
    "-h": "listen_addresses",
    "-k": "unix_socket_directories",
    "-N": "max_connections",
    "-p": "port",
    "-S": "work_mem",
}
_SWITCHES = {"-F": "fsync=off", "-i": "listen_addresses=*", "-l": "ssl=on", "-E": "log_statement=all"}


@dataclass(frozen=True)
class Image:
    #: the entrypoint with its arguments.
    command: Sequence[str]
    #: the settings among those.
    options: Mapping[str, str]
    programs: Path
    major: str
    data: Path

    def server(self, *first: str) -> list[str]:
        """The command line of the server as the user has configured it."""
        return [str(self.programs / "postgres"), *first, "-D", str(self.data), *as_arguments(self.options)]

    def system_id(self) -> str:
        """PostgreSQL's identifier of the data."""
        report = output_of([str(self.programs / "pg_controldata"), str(self.data)], LC_ALL="C")
        return str(re.findall(r"Database system identifier: *(\d+)", report)[0])


def inspect_image(command: Sequence[str]) -> Image:
    """Raises: InvalidInput."""
    server = shutil.which("postgres")
    if server is None or not os.environ.get("PGDATA"):
        raise InvalidInput(
            "this image is not PostgreSQL: it lacks the program `postgres` or the variable PGDATA; "
            "use the official image `postgres`, or one that is derived from it"
        )
    programs = Path(server).resolve().parent
    if missing := [name for name in _PROGRAMS if not (programs / name).exists()]:
        raise InvalidInput(
            f"this image lacks {', '.join(missing)} in {programs}; use one with all of PostgreSQL"
        )
    major = re.findall(r"\d+", output_of([server, "--version"]))[0]
    if int(major) < _OLDEST_MAJOR:
        raise InvalidInput(
            f"this image has PostgreSQL {major}; upgrade the database to {_OLDEST_MAJOR} or newer"
        )
    return Image(command, options_in(command), programs, major, Path(os.environ["PGDATA"]).resolve())


def options_in(command: Sequence[str]) -> dict[str, str]:
    """The settings that the command gives to the server. Raises: InvalidInput."""
    words = [f"-c{word[2:]}" if word.startswith("--") else word for word in _server_arguments(command)]
    letters = "".join([*(f"{name[1]}:" for name in _WITH_VALUE), *(name[1] for name in _SWITCHES), "c:"])
    try:
        pairs, others = getopt.getopt(words, letters)
    except getopt.GetoptError as error:
        raise InvalidInput(f"the server's {error}; write it as `-c name=value`") from None
    if others:
        raise InvalidInput(f"the server's argument `{others[0]}` is no option; write it as `-c name=value`")
    options = {}
    for option, value in pairs:
        setting = f"{_WITH_VALUE[option]}={value}" if option in _WITH_VALUE else _SWITCHES.get(option, value)
        name, _, value = setting.partition("=")
        options[name.strip().lower().replace("-", "_")] = value
    return options


def _server_arguments(command: Sequence[str]) -> Sequence[str]:
    for position, (word, following) in enumerate(pairwise([*command, ""])):
        name = Path(word).name
        # the official entrypoint takes options for those of the server
        if name == "postgres" or ("entrypoint" in name and following.startswith("-")):
            return command[position + 1 :]
    raise InvalidInput(
        "the container's command does not start `postgres` directly; "
        "remove it, or write it as `postgres -c name=value`, without a shell"
    )


def as_arguments(options: Mapping[str, str]) -> list[str]:
    return [f"--{name}={value}" for name, value in options.items()]


def output_of(command: Sequence[str], **variables: str) -> str:
    """What one of the image's programs prints. Raises: InvalidInput, with its complaint."""
    environment = os.environ | variables
    done = subprocess.run(
        command, env=environment, capture_output=True, text=True, errors="replace", timeout=60
    )
    if done.returncode:
        raise InvalidInput(f"{Path(command[0]).name} failed: {' '.join(done.stderr.split())}")
    return done.stdout.removesuffix("\n")
