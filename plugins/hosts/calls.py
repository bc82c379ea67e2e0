"""What the agent and the process of a plugin tell each other."""

import os
import sys
from typing import Any

import msgspec

from plugins.driver import Capabilities
from plugins.hosts.schema import Schema

#: exit status of a plugin's process when the plugin cannot be used; the last line of its output says why.
UNUSABLE_STATUS = 65
#: seconds in which a plugin must be imported and say what it brings.
LOAD_S = 15.0
#: the largest answers to these calls. They are stored, or travel to the servers and stay in their state.
ANSWER_MAX_BYTES = {
    "fingerprint": 64 * 1024,
    "probe": 64 * 1024,
    "devices_fingerprint": 256 * 1024,
    "devices_reserve": 256 * 1024,
    "start": 256 * 1024,
    "wait": 8 * 1024,
}

#: carries the agent's own PYTHONPATH to the plugin's process.
_OPERATORS_PATH = "ENCAMP_OPERATORS_PYTHONPATH"


class DriverFacts(msgspec.Struct, frozen=True, kw_only=True):
    """A driver of the plugin."""

    name: str
    capabilities: Capabilities = Capabilities()
    task_config: Schema
    plugin_config: Schema | None = None
    takes_one_off_runs: bool = False


class ProbeFacts(msgspec.Struct, frozen=True, kw_only=True):
    """A fingerprinter of the plugin."""

    name: str
    period_s: float = 0


class DeviceFacts(msgspec.Struct, frozen=True, kw_only=True):
    """A device plugin."""

    name: str
    plugin_config: Schema | None = None


class Description(msgspec.Struct, frozen=True, kw_only=True):
    """What a plugin brings."""

    drivers: tuple[DriverFacts, ...] = ()
    probes: tuple[ProbeFacts, ...] = ()
    devices: tuple[DeviceFacts, ...] = ()


class Setting(msgspec.Struct, frozen=True, kw_only=True):
    """What a driver gets when it is made. The paths are those of `DriverContext`."""

    node_id: str
    node_name: str
    data_dir: str
    cache_dir: str = ""
    alloc_dir: str = ""
    config: dict[str, Any] = {}
    dev: bool = False
    #: directory of the node's supervisor; "": there is none.
    supervisor: str = ""


class ProbeRequest(msgspec.Struct, frozen=True, kw_only=True):
    """What a fingerprinter gets: the fields of `ProbeContext`."""

    data_dir: str
    overrides: dict[str, Any] = {}


class Finding(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One thing that was looked at. `problem`: what is wrong with it; `note`: what is worth knowing."""

    about: str
    problem: str = ""
    note: str = ""


def environment() -> dict[str, str]:
    """The environment of a plugin's process: ours without its secrets. It finds the same modules as we do."""
    kept = {key: value for key, value in os.environ.items() if not key.startswith("ENCAMP_")}
    kept[_OPERATORS_PATH] = kept.get("PYTHONPATH", "")
    kept["PYTHONPATH"] = os.pathsep.join(path for path in sys.path if path)
    return kept


def restore_python_path() -> None:
    """In a plugin's process: keep our modules from its children. Another Python crashes on our standard library.

    The variable stays set, if only to "", because plugins read it to pass it on to their tasks.
    """
    os.environ["PYTHONPATH"] = os.environ.pop(_OPERATORS_PATH, "")
