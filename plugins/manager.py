"""Finds and loads plugins, and provides their drivers and fingerprinters.

Theory: there are three levels. `names` lists the installed plugins and imports nothing. `load` imports one plugin by
name, and raises on failure. `load_all` loads all plugins; a broken one is reported in `failures` and does not affect
the others. The built-in plugins are entry points, like those of third parties. When encamp runs from a checkout that is
not installed, the same list comes from this module. A misspelt hook is refused (pluggy's check_pending).

With `hosts`, the plugins of third parties are not imported here: each runs in a process of its own, and this manager
has a driver for each of theirs that passes every call on (see `hosts`).

Not here: running a driver.
"""

import logging
import re
import sys
from collections.abc import Collection
from functools import cached_property
from importlib import import_module
from importlib.machinery import PathFinder
from pathlib import Path
from typing import Any, Final, NamedTuple
lazy from importlib.metadata import EntryPoint, entry_points

import msgspec
import pluggy
from msgspec import inspect

from plugins import configblock, packages, spec
from plugins.device import DevicePlugin
from plugins.driver import Driver
from plugins.fingerprint.base import Fingerprinter
from plugins.signatures import check_methods
lazy from plugins.damage import REMEDY, damage
lazy from plugins.hosts.calls import Description
lazy from plugins.hosts.device import hosted_device
lazy from plugins.hosts.driver import hosted_driver
lazy from plugins.hosts.hosts import Hosts
lazy from plugins.hosts.probe import hosted_fingerprinter
lazy from plugins.hosts.schema import type_of
lazy from plugins.hosts.settings import CommonSettings, split

#: the same list as in setup.cfg; used when encamp runs from a checkout.
BUILT_IN: Final = {
    "raw_exec": "plugins.raw_exec.plugin",
    "exec": "plugins.exec_driver.plugin",
    "docker": "plugins.docker_driver.plugin",
    "podman": "plugins.podman_driver.plugin",
    "java": "plugins.java_driver.plugin",
    "mock_driver": "plugins.mock_driver.plugin",
    "fingerprint": "plugins.fingerprint.plugin",
    "nvidia-gpu": "plugins.nvidia.plugin",
}


class PluginError(Exception):
    """A plugin cannot be used. The message names it and gives the reason."""


class _Forms(NamedTuple):
    """The types of a driver's blocks: of a task's `config`, and of the agent's settings, if it takes any."""

    task: inspect.Type
    settings: inspect.Type | None
    has_common_settings: bool = False


class PluginManager:
    """The installed and the loaded plugins. Not thread-safe: create it once at the start."""

    def __init__(
        self,
        *,
        points: dict[str, EntryPoint] | None = None,
        logger: logging.Logger | None = None,
        hosts: Hosts | None = None,
        may_replace: Collection[str] = (),
    ) -> None:
        """Find the installed plugins. `points` replaces them. `hosts`: where those of third parties run; None: in this
        process. `may_replace`: names of built-in drivers that they may take."""
        self.logger = logger or logging.getLogger("encamp.plugins")
        #: plugin name -> reason why it could not be loaded.
        self.failures: dict[str, str] = {}
        #: plugin name -> why it, or a part of it, is not used: it has taken a name.
        self.refused: dict[str, str] = {}
        self._given = None if points is None else dict(points)
        self._pluggy = pluggy.PluginManager(spec.PROJECT)
        self._pluggy.add_hookspecs(spec)
        #: driver name -> (class, name of its plugin).
        self._drivers: dict[str, tuple[type[Driver], str]] = {}
        self._devices: dict[str, tuple[type[DevicePlugin], str]] = {}
        self._fingerprinters: dict[str, tuple[type[Fingerprinter], str]] = {}
        self._forms: dict[str, _Forms] = {}
        self._hosts = hosts
        self._may_replace = may_replace

    @cached_property
    def _points(self) -> dict[str, EntryPoint]:
        """Found at the first use: the search would take a tenth of `job validate`, which mostly does not need it."""
        if self._given is not None:
            return self._given
        return installed_points() if _may_have_foreign() else {}

    def names(self) -> list[str]:
        """Names of all installed plugins, sorted. Imports nothing."""
        return sorted({*self._points, *(BUILT_IN if self._given is None else ())})

    def foreign(self) -> dict[str, str]:
        """The installed plugins of third parties, with the values of their entry points."""
        return {name: point.value for name, point in self._points.items() if name not in BUILT_IN}

    def knows(self, driver: str) -> bool:
        """Whether blocks of this driver can be checked."""
        return driver in self._forms

    def loaded(self) -> list[str]:
        """Names of the loaded plugins, sorted."""
        return sorted(name for name, _ in self._pluggy.list_name_plugin())

    def load(self, name: str) -> None:
        """Import and register one plugin. Idempotent. Raises PluginError; then nothing of it is registered."""
        if self._pluggy.has_plugin(name):
            return
        is_built_in = self._given is None and name in BUILT_IN
        if not is_built_in and name not in self._points:
            known = ", ".join(self.names()) or "none"
            raise PluginError(f"no plugin {name!r} is installed (installed: {known})")
        try:
            module = import_module(BUILT_IN[name]) if is_built_in else self._points[name].load()
        except BaseException as error:
            if isinstance(error, (KeyboardInterrupt, MemoryError)):
                raise
            value = BUILT_IN[name] if is_built_in else self._points[name].value
            raise PluginError(
                f"plugin {name!r} ({value}) cannot be imported: {type(error).__name__}: {error}"
            ) from error
        self.register(module, name)

    def register(self, plugin: Any, name: str) -> None:
        """Register an imported plugin with its drivers and fingerprinters. Raises PluginError; then nothing is
        registered."""
        try:
            self._pluggy.register(plugin, name)
        except ValueError as error:
            raise PluginError(f"plugin {name!r} is registered already") from error
        except Exception as error:  # pluggy refuses a hook with wrong arguments in several ways
            self._forget(plugin)
            raise PluginError(f"plugin {name!r} has a hook with an invalid signature: {error}") from error
        try:
            self._pluggy.check_pending()
            self._take(plugin, name)
        except pluggy.PluginValidationError as error:
            self._forget(plugin)
            raise PluginError(f"plugin {name!r} has a hook that encamp does not know: {error}") from error
        except PluginError:
            self._forget(plugin)
            raise

    def _forget(self, plugin: Any) -> None:
        if self._pluggy.is_registered(plugin):
            self._pluggy.unregister(plugin)

    def _take(self, plugin: Any, name: str) -> None:
        """Call the plugin's hooks, check all their results, and only then store them."""
        others = [other for other in self._pluggy.get_plugins() if other is not plugin]
        try:
            drivers = _flat(self._pluggy.subset_hook_caller("encamp_drivers", others)())
            devices = _flat(self._pluggy.subset_hook_caller("encamp_devices", others)())
            probes = _flat(self._pluggy.subset_hook_caller("encamp_fingerprinters", others)())
        except Exception as error:
            raise PluginError(f"plugin {name!r} failed to list what it provides: {error}") from error
        for kind in drivers:
            self._check(kind, Driver, name, self._drivers)
            config = getattr(kind, "task_config", None)
            if not (isinstance(config, type) and issubclass(config, msgspec.Struct)):
                raise PluginError(f"driver {kind.name!r} of plugin {name!r} has no struct `task_config`")
        for kind in devices:
            self._check(kind, DevicePlugin, name, self._devices)
        for kind in probes:
            self._check(kind, Fingerprinter, name, self._fingerprinters)
        self._drivers |= {kind.name: (kind, name) for kind in drivers}
        self._devices |= {kind.name: (kind, name) for kind in devices}
        for kind in (*drivers, *devices):
            settings = inspect.type_info(kind.plugin_config) if kind.plugin_config is not None else None
            task = inspect.type_info(kind.task_config) if issubclass(kind, Driver) else inspect.AnyType()
            self._forms[kind.name] = _Forms(task, settings)
        self._fingerprinters |= {kind.name: (kind, name) for kind in probes}

    @staticmethod
    def _check(kind: Any, base: type, plugin: str, taken: dict[str, tuple[Any, str]]) -> None:
        if not (isinstance(kind, type) and issubclass(kind, base)):
            raise PluginError(f"plugin {plugin!r} provides {kind!r}, which is not a {base.__name__}")
        name = getattr(kind, "name", "")
        if not isinstance(name, str) or not name:
            raise PluginError(f"plugin {plugin!r} provides {kind.__name__} without a `name`")
        if name in taken:
            raise PluginError(
                f"plugin {plugin!r} provides {base.__name__.lower()} {name!r}, which plugin "
                f"{taken[name][1]!r} provides too"
            )
        if wrong := check_methods(kind, base):
            raise PluginError(f"{base.__name__.lower()} {name!r} of plugin {plugin!r} {wrong}")

    def load_all(self) -> dict[str, str]:
        """Load all installed plugins. A broken plugin is not fatal: it is logged and returned (name -> reason)."""
        # a built-in driver keeps its name, whatever others are called
        for name in sorted(self.names(), key=lambda name: (name not in BUILT_IN, name)):
            if self._hosts is not None and name not in BUILT_IN:
                continue
            try:
                self.load(name)
            except PluginError as error:
                self.failures[name] = str(error)
                self.logger.error("%s; the agent continues without it", error)
            else:
                self.failures.pop(name, None)
        if self._hosts is not None:
            self._host_others(self._hosts)
        return dict(self.failures)

    def _host_others(self, hosts: Hosts) -> None:
        """Start the plugins of third parties, also those that are gone and may have left tasks."""
        if problem := damage():
            self.refused["encamp"] = f"{problem}. {REMEDY}"
            self.logger.error("%s", self.refused["encamp"])
        for name, problem in usurpers().items() if _may_have_foreign() else ():
            self.refused[name] = problem
            self.logger.error("%s", problem)
        for plugin_name, plugin in hosts.open(self.foreign()).items():
            if not plugin.process.generation:
                self.failures[plugin_name] = f"plugin {plugin_name!r} {plugin.process.problem}"
            for facts in plugin.description.drivers:
                if self._is_free(facts.name, self._drivers, plugin_name, "driver"):
                    self._drivers[facts.name] = (hosted_driver(plugin, facts), plugin_name)
            self.learn(plugin.description)
            for probe in plugin.description.probes:
                if self._is_free(probe.name, self._fingerprinters, plugin_name, "fingerprinter"):
                    self._fingerprinters[probe.name] = (hosted_fingerprinter(plugin, probe), plugin_name)
            for device in plugin.description.devices:
                if self._is_free(device.name, self._devices, plugin_name, "device plugin"):
                    self._devices[device.name] = (hosted_device(plugin, device), plugin_name)

    def brought_by(self, plugin: str) -> tuple[list[str], list[str], list[str]]:
        """The names of the drivers, fingerprinters and device plugins of a loaded plugin."""
        drivers = [name for name, (_, owner) in self._drivers.items() if owner == plugin]
        probes = [name for name, (_, owner) in self._fingerprinters.items() if owner == plugin]
        return drivers, probes, [name for name, (_, owner) in self._devices.items() if owner == plugin]

    def learn(self, description: Description) -> None:
        """Check blocks of these drivers, too, though their plugins are not loaded here."""
        for facts in description.drivers:
            settings = type_of(facts.plugin_config) if facts.plugin_config is not None else None
            if facts.name not in self._forms or facts.name in self._may_replace:
                self._forms[facts.name] = _Forms(
                    type_of(facts.task_config), settings, has_common_settings=True
                )
        for device in description.devices:
            settings = type_of(device.plugin_config) if device.plugin_config is not None else None
            self._forms.setdefault(device.name, _Forms(inspect.AnyType(), settings))

    def _is_free(self, name: str, taken: dict[str, tuple[Any, str]], plugin: str, what: str) -> bool:
        if name not in taken or (name in self._may_replace and taken[name][1] in BUILT_IN):
            return True
        self.failures[plugin] = self.refused[plugin] = (
            f"plugin {plugin!r} provides {what} {name!r}, which plugin {taken[name][1]!r} provides too"
        )
        self.logger.error("%s; the latter is used", self.failures[plugin])
        return False

    def drivers(self) -> dict[str, type[Driver]]:
        """Driver classes of all loaded plugins by name."""
        return {name: kind for name, (kind, _) in sorted(self._drivers.items())}

    def devices(self) -> dict[str, type[DevicePlugin]]:
        """Device plugin classes of all loaded plugins by name."""
        return {name: kind for name, (kind, _) in sorted(self._devices.items())}

    def fingerprinters(self) -> list[type[Fingerprinter]]:
        """Fingerprinter classes of all loaded plugins, by name."""
        return [kind for _, (kind, _) in sorted(self._fingerprinters.items())]

    def check_task_config(self, driver: str, config: dict[str, Any]) -> configblock.Problems:
        """Problems (path inside config, message) in a task's `config` block, as written in the job file.

        Strings with `${...}` are accepted for any scalar. An unknown driver has no problems here: the scheduler finds
        out whether a node has it.
        """
        forms = self._forms.get(driver)
        return configblock.check_type(forms.task, config) if forms is not None else []

    def check_plugin_config(self, driver: str, config: dict[str, Any]) -> configblock.Problems:
        """Problems in the agent's `plugin "DRIVER" { config { ... } }` block."""
        if driver not in self._forms:
            return [("", f"no plugin {driver!r} is installed (installed: {', '.join(sorted(self._forms))})")]
        settings = self._forms[driver].settings
        problems: configblock.Problems = []
        if self._forms[driver].has_common_settings:
            common, config = split(config, settings)
            problems = configblock.check(CommonSettings, common)
        if settings is None:
            return problems + [
                (str(key), f"plugin {driver!r} takes no settings of its own") for key in config
            ]
        return problems + configblock.check_type(settings, config)


def _flat(lists: list[Any]) -> list[Any]:
    """The results of all implementations of a hook, in one list."""
    found: list[Any] = []
    for item in lists:
        if not isinstance(item, (list, tuple)):
            raise TypeError(f"a hook returned {type(item).__name__}, expected a list")
        found.extend(item)
    return found


def _may_have_foreign() -> bool:
    """False if no other package names our entry point group. That saves an agent the 2 MB of importlib.metadata."""
    if any(hasattr(each, "find_distributions") for each in sys.meta_path if each is not PathFinder):
        return True
    if packages.installed():
        return True
    try:
        return any(Path(each).is_file() for each in sys.path) or any(
            spec.ENTRY_POINT_GROUP.encode() in file.read_bytes()
            for each in sys.path
            for file in Path(each).glob("*-[iI][nN][fF][oO]/entry_points.txt")
            if not re.match(r"encamp(-\d|\.egg-info)", file.parent.name)
        )
    except OSError:
        return True


def installed_points() -> dict[str, EntryPoint]:
    """The installed entry points by name. The built-in ones are included even if encamp itself is not installed."""
    found = {
        name: EntryPoint(name=name, value=module, group=spec.ENTRY_POINT_GROUP)
        for name, module in BUILT_IN.items()
    }
    with_own_folder = [
        EntryPoint(name=name, value=value, group=spec.ENTRY_POINT_GROUP)
        for manifest in packages.installed().values()
        for name, value in manifest.points.items()
    ]
    for point in (*entry_points(group=spec.ENTRY_POINT_GROUP), *with_own_folder):
        # another package cannot replace a built-in plugin
        if point.name not in BUILT_IN:
            found[point.name] = point
    return found


def usurpers() -> dict[str, str]:
    """Installed plugins that are not used because they have the name of a built-in one, and what to do about it."""
    return {
        point.name: f"plugin {point.name!r} ({point.value}) is not used, because encamp has a plugin of this name: "
        "rename its entry point"
        for point in entry_points(group=spec.ENTRY_POINT_GROUP)
        if BUILT_IN.get(point.name, point.value) != point.value
    }
