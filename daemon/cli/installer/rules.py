"""The installer's decisions. Pure."""

import re
from collections.abc import Iterable, Mapping
from enum import Enum, auto

import msgspec

from daemon.model.levels import OLDEST_VERSION

#: an agent that crashes just after it has reported readiness has not come up.
STEADY_S = 10.0
#: one failed start may have a passing cause, such as a port that is still in use.
FAILED_STARTS = 2


class Release(msgspec.Struct, frozen=True):
    """What a version's directory holds. Installers of all versions read it."""

    version: str
    #: checksum of the file's archive.
    build: str = ""
    #: the feature level and the versions of the data formats; None: unknown, as for a virtual environment.
    formats: dict[str, int] | None = None
    #: the Python packages that came with it.
    bundled: tuple[str, ...] = ("pip", "setuptools", "wheel")


def directory_name(new: Release, existing: Mapping[str, Release | None]) -> str:
    """Where a release belongs. Another build of its version may be running, and is never overwritten."""
    for name, release in existing.items():
        if release is not None and release.build == new.build:
            return name
    return f"{new.version}+{new.build[:8]}" if new.version in existing else new.version


def downgrade_risk(old: Release, new: Release) -> str:
    """Why `new` may be unable to read the data of `old`; "" if it can."""
    if old.formats is None or new.formats is None:
        return "it is an older version" if _numbers(new.version) < _numbers(old.version) else ""
    return ", ".join(
        f"its {name} is {new.formats.get(name, 0)} instead of {number}"
        for name, number in old.formats.items()
        if new.formats.get(name, 0) < number
    )


def is_too_old(release: Release) -> bool:
    """Whether its agents cannot work together with those of this version."""
    return _numbers(release.version) < _numbers(OLDEST_VERSION)


def _numbers(version: str) -> list[int]:
    return [int(each) for each in re.findall(r"\d+", version)[:3]]


def rollback_risk(old: Release, new: Release) -> str:
    """Why `old` must not be started automatically once `new` has run; "" if it may."""
    return "its data formats are unknown" if old.formats is None else downgrade_risk(new, old)


def foreign_module(files: Iterable[str], cache_tag: str) -> str | None:
    """The first of a package's files that is compiled for another Python than that of `cache_tag`."""
    matches = (re.fullmatch(r".*\.(cpython-\w+)-[\w-]+\.so", name) for name in files)
    return next((match[0] for match in matches if match and match[1] != cache_tag), None)


class Unit(msgspec.Struct, frozen=True):
    """What systemd reports about the agent's unit."""

    state: str = "inactive"
    #: differs for each start.
    invocation: str = ""
    #: a start or a stop is queued or running.
    has_job: bool = False
    pid: int = 0
    program: str = ""

    @property
    def is_stopped(self) -> bool:
        """A stop that has timed out leaves the unit failed."""
        return self.state in ("failed", "inactive") and not self.has_job

    @classmethod
    def parse(cls, shown: str) -> Unit:
        """Read the output of `systemctl show`."""
        values = dict(re.findall(r"^(\w+)=(.*)$", shown, re.MULTILINE))
        program = re.search(r"path=(\S+)", values.get("ExecStart", ""))
        return cls(
            state=values["ActiveState"],
            invocation=values.get("InvocationID", ""),
            has_job=values.get("Job", "") not in ("", "0"),
            pid=int(values.get("MainPID", 0)),
            program=program[1] if program else "",
        )


class Outcome(Enum):
    """How a start has ended."""

    UP = auto()
    FAILED = auto()
    #: by an operator, which says nothing about the version.
    STOPPED = auto()


class Start:
    """Judges a start by observations of the unit. Only exits count as failure, never the time that a start takes."""

    def __init__(self, replaced: str) -> None:
        """`replaced`: the invocation before the restart."""
        self._replaced = replaced
        self._seen: set[str] = set()
        self._ready_at_s: dict[str, float] = {}

    def observe(self, unit: Unit, now_s: float) -> Outcome | None:
        """None: it is too early to tell."""
        if unit.is_stopped:
            return Outcome.FAILED if unit.state == "failed" else Outcome.STOPPED
        if unit.invocation in ("", self._replaced):
            return None
        self._seen.add(unit.invocation)
        if len(self._seen) > FAILED_STARTS:
            return Outcome.FAILED
        if unit.state == "active" and now_s - self._ready_at_s.setdefault(unit.invocation, now_s) >= STEADY_S:
            return Outcome.UP
        return None
