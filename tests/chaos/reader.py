"""Somebody who follows a page of the manual: types its commands, and expects the output that it shows."""

import re
import shlex
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from textwrap import dedent

from tests import ROOT
from tests.chaos.cluster import Cluster
from tests.chaos.laptop import USER, Laptop
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure, at_once, retry

#: the commands that the pages say to repeat.
_REPEATED = (
    "encamp cluster status",
    "encamp node status",
    "encamp job status",
    "encamp route status",
    "encamp exec",
    "encamp operator rebalance",
)
_NOT_YET = "too few healthy instances"
#: the prefixes of what one command prints, and the reader pastes into another, where the page has `PREFIX...`.
_PASTED = ("encamp-token-", "encamp-invite-")
_ID_OR_TIME = re.compile(r"\b[0-9a-f]{8}(-[0-9a-f-]{27})?\b|\d{4}-\d\d-\d\dT\S+")
_BLOCK = re.compile(r"(?ms)(.*?)^ *```(\w+)\n(.*?)^ *```$")
_FILE_NAME = re.compile(r"`([\w./-]+\.(?:hcl|yaml|env)|\.env)`")
_PROMPT = re.compile(rf"(?:(m\d)#|{USER}\$) (.*)")
#: where the commands without a prompt are typed.
_SERVER = "m1"


@dataclass
class Command:
    machine: str
    line: str
    output: list[str] = field(default_factory=list)
    #: by name: what the page says to write before it.
    files: dict[str, str] = field(default_factory=dict)


def read_page(name: str, differences: Mapping[str, str]) -> str:
    """`differences`: what the page says -> what these machines need instead."""
    text = (ROOT / "docs/manual" / name).read_text()
    for written, actual in differences.items():
        text = text.replace(written, actual)
    return text


def section(text: str, heading: str) -> str:
    """The text between a heading and the next one."""
    [part] = (part for part in re.split(r"(?m)^#+ ", text) if part.startswith(f"{heading}\n"))
    return part


def blocks_in(text: str) -> list[list[Command]]:
    """The commands of each `console` or `shell` block.

    A `text` block is the output of the command before it. Any other is a file, if the text before it names one.
    """
    blocks: list[list[Command]] = []
    files = {}
    for before, language, indented in _BLOCK.findall(text):
        block = dedent(indented)
        if language == "text":
            blocks[-1][-1].output += block.splitlines()
        elif language in ("console", "shell"):
            is_bare = language == "shell"
            blocks.append(
                [Command(_SERVER, line) for line in block.splitlines()] if is_bare else _commands(block)
            )
            blocks[-1][0].files = files
            files = {}
        elif names := _FILE_NAME.findall(before):
            files[names[-1]] = block
    return blocks


def _commands(block: str) -> list[Command]:
    commands = []
    for line in block.splitlines():
        if prompt := _PROMPT.fullmatch(line):
            commands.append(Command(prompt[1] or "laptop", prompt[2]))
        else:
            commands[-1].output.append(line.removeprefix("...").removesuffix("..."))
    return commands


def _comparable(text: str) -> str:
    return " ".join(_ID_OR_TIME.sub("*", text).split())


class Reader:
    """`others`: a spare machine or the laptop."""

    def __init__(self, cluster: Cluster, *others: Machine) -> None:
        self._cluster = cluster
        self._machines = {machine.name: machine for machine in (*cluster.machines, *others)}
        #: by its prefix: the latest join token or invitation that a command has printed.
        self.copied: dict[str, str] = {}
        self._variables: dict[str, str] = {}
        #: by machine: where `cd` has led.
        self._folders: dict[str, str] = {}

    def follow(self, *blocks: list[Command]) -> None:
        """Raises: Failure."""
        switched_off = []
        for command in (command for block in blocks for command in block):
            machine = self._machines[command.machine]
            self._cluster.timeline.remark(f"{machine.name}: {command.line}")
            for name, text in command.files.items():
                machine.write(f"{self._folders.get(machine.name, '.')}/{name}", text)
            if command.line.startswith("cd "):
                self._folders[machine.name] = command.line.removeprefix("cd ")
            elif command.line == "poweroff":
                switched_off.append(machine)
            elif command.line == "reboot":
                machine.shut_down()
                machine.boot()
            elif command.line.startswith(_REPEATED):
                retry(partial(self._type, machine, command), 240)
            else:
                self._type(machine, command)
        at_once(Machine.shut_down, switched_off)

    def _type(self, machine: Machine, command: Command) -> None:
        line, _, exit_code = command.line.partition("# exits with ")
        for prefix, word in self.copied.items():
            line = line.replace(f"{prefix}...", word)
        if assignment := re.match(r"(\w+)=\$\(", line):
            value = self._shell(
                machine, f'{line} && test -n "${assignment[1]}" && printf %s "${assignment[1]}"'
            )
            self._variables[assignment[1]] = value
            return
        if exit_code:
            line += f"\ntest $? = {exit_code}"
        output = self._shell(machine, f"exec 2>&1\n{line}")
        if _NOT_YET in output:
            raise Failure(f"`{command.line}` has left allocations out:\n{output}")
        for expected in command.output:
            if _comparable(expected) not in _comparable(output):
                raise Failure(f"`{command.line}` did not print {expected!r}, but:\n{output}")
        for prefix in _PASTED:
            if printed := re.search(rf"{prefix}\S+", output):
                self.copied[prefix] = printed[0]

    def _shell(self, machine: Machine, line: str) -> str:
        script = [f"{name}={shlex.quote(value)}" for name, value in self._variables.items() if name in line]
        if not isinstance(machine, Laptop):
            script.append(f'encamp() {{ {shlex.quote(str(self._cluster.command))} "$@"; }}')
        if machine.name in self._folders:
            script.append(f"cd {self._folders[machine.name]}")
        return machine.shell("\n".join([*script, line]))
