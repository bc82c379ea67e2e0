"""Examines a plugin on this machine, as an agent would use it, and says what is wrong. Runs in the plugin's process."""

import asyncio
import inspect
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import msgspec

from plugins.device import DeviceContext, DeviceGroup, DevicePlugin
from plugins.driver import Driver, DriverContext, Fingerprint
from plugins.fingerprint.base import Fingerprinter, ProbeContext, ProbeResult
from plugins.hosts.calls import Finding
from plugins.hosts.schema import unreadable
from plugins.manager import PluginManager
from plugins.supervisor.client import SupervisorClient

#: an agent waits for twice as long.
_LIMIT_S = 5.0


class ConstructorError(Exception):
    """The object of a driver cannot be made."""


@asynccontextmanager
async def _temporary_node() -> AsyncIterator[tuple[Path, SupervisorClient]]:
    with tempfile.TemporaryDirectory(prefix="encamp-doctor-") as place:
        supervisor = await SupervisorClient.ensure(Path(place) / "supervisor")
        try:
            yield Path(place), supervisor
        finally:
            await supervisor.shutdown(force=True)


def _construct(kind: type[Driver], place: Path, supervisor: SupervisorClient) -> Driver:
    """Raises: ConstructorError."""
    data_dir = place / kind.name
    data_dir.mkdir()
    context = DriverContext(
        node_id="doctor", node_name="doctor", data_dir=data_dir, dev=True, supervisor=supervisor
    )
    try:
        return kind(context)
    except Exception as error:
        raise ConstructorError(f"`{kind.__name__}()` fails: {type(error).__name__}: {error}") from error


async def try_constructors(plugins: PluginManager) -> None:
    """A driver with settings may fail for lack of them, so it is not tried. Raises: ConstructorError."""
    async with _temporary_node() as (place, supervisor):
        for kind in plugins.drivers().values():
            if kind.plugin_config is None or inspect.isabstract(kind):
                _construct(kind, place, supervisor)


async def examine(plugins: PluginManager) -> list[Finding]:
    """Look at all that the loaded plugin brings."""
    found = []
    async with _temporary_node() as (place, supervisor):
        for kind in plugins.drivers().values():
            found.append(await _driver(kind, place, supervisor))
        for probe in plugins.fingerprinters():
            found.append(await _probe(probe, place))
        for name, devices in plugins.devices().items():
            found.append(await _devices(name, devices))
    return found or [Finding(about="plugin", problem="it provides nothing: is a hook missing?")]


async def _driver(kind: type[Driver], place: Path, supervisor: SupervisorClient) -> Finding:
    about = f"driver {kind.name}"
    if not kind.task_config.__struct_config__.forbid_unknown_fields:
        why = (
            "its `task_config` silently accepts misspelled keys: declare it with `forbid_unknown_fields=True`"
        )
        return Finding(about=about, problem=why)
    if keys := [
        key for block in (kind.task_config, kind.plugin_config) if block for key in unreadable(block)
    ]:
        why = f"no file can set {', '.join(keys)}: use str, int, float, bool, Literal, enums, list, dict or structs"
        return Finding(about=about, problem=why)
    began_s = time.monotonic()
    try:
        driver = _construct(kind, place, supervisor)
    except ConstructorError as error:
        return Finding(about=about, problem=str(error))
    try:
        found = await asyncio.wait_for(driver.fingerprint(), _LIMIT_S)
        # as it would travel to the agent
        msgspec.convert(msgspec.to_builtins(found), Fingerprint)
        await asyncio.wait_for(driver.close(), _LIMIT_S)
    except TimeoutError:
        return Finding(about=about, problem=f"`fingerprint` took more than {_LIMIT_S:g} s")
    except Exception as error:
        return Finding(about=about, problem=f"`fingerprint` fails: {type(error).__name__}: {error}")
    if found.health != "healthy":
        return Finding(about=about, problem=f"{found.health} on this machine: {found.description}")
    notes = [f"healthy, responded in {1000 * (time.monotonic() - began_s):.0f} ms"]
    if not found.attributes.get(f"driver.{kind.name}"):
        return Finding(about=about, problem=f"`fingerprint` does not set the attribute driver.{kind.name}")
    if kind.recover is Driver.recover:
        notes.append("its tasks end with the plugin's process, because it has no `recover`")
    return Finding(about=about, note="; ".join(notes))


async def _probe(kind: type[Fingerprinter], place: Path) -> Finding:
    about = f"fingerprinter {kind.name}"
    try:
        found = await asyncio.wait_for(
            asyncio.to_thread(kind().probe, ProbeContext(data_dir=place)), _LIMIT_S
        )
        msgspec.convert(msgspec.to_builtins(found), ProbeResult)
    except TimeoutError:
        return Finding(about=about, problem=f"`probe` took more than {_LIMIT_S:g} s")
    except Exception as error:
        return Finding(about=about, problem=f"`probe` fails: {type(error).__name__}: {error}")
    return Finding(about=about, note=f"{len(found.attributes)} attributes")


async def _devices(name: str, kind: type[DevicePlugin]) -> Finding:
    about = f"device plugin {name}"
    try:
        found = await asyncio.wait_for(kind(DeviceContext()).fingerprint(), _LIMIT_S)
        groups = msgspec.convert(msgspec.to_builtins(found), list[DeviceGroup])
    except TimeoutError:
        return Finding(about=about, problem=f"`fingerprint` took more than {_LIMIT_S:g} s")
    except Exception as error:
        return Finding(about=about, problem=f"`fingerprint` fails: {type(error).__name__}: {error}")
    return Finding(about=about, note=f"{sum(len(group.devices) for group in groups)} devices")
