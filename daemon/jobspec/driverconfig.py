"""Checks the `config` blocks of tasks and of plugins with what the installed plugins say of them.

Theory: only built-in plugins are imported, at first the one with the driver's name, which is cheap. Those of third
parties are described by processes of their own, again the one with the driver's name first. A plugin that cannot be
used leaves its driver unknown, which is no error here: the agent reports it.
"""

import threading
from importlib import import_module
from typing import Any
lazy from pathlib import Path

from daemon.jobspec.diagnostics import nearest
lazy from plugins import configblock
lazy from plugins.hosts.descriptions import descriptions
lazy from plugins.hosts.hosts import RECORDS, remembered
lazy from plugins.manager import BUILT_IN, PluginError, PluginManager

#: the `task_config` of the built-in drivers. A command checks a job with these, without importing the drivers.
TASK_CONFIGS = {
    "raw_exec": "plugins.raw_exec.config:RawExecConfig",
    "exec": "plugins.exec_driver.config:ExecConfig",
    "docker": "plugins.docker_driver.config:DockerConfig",
    "podman": "plugins.podman_driver.config:PodmanConfig",
    "java": "plugins.java_driver.config:JavaConfig",
}

_lock = threading.Lock()
_manager: PluginManager | None = None
#: plugins of third parties that have been asked what they bring.
_asked: set[str] = set()


def prepare(manager: PluginManager | None = None) -> None:
    """Learn of all plugins now, so that no later check has to wait. `manager`: one that knows them already."""
    global _manager
    if manager is None:
        if PluginManager().foreign():
            _knowing("")
        return
    with _lock:
        _manager = manager
        _asked.update(manager.foreign())


def _knowing(driver: str) -> PluginManager:
    """A manager that knows the driver, if there is any plugin with it."""
    global _manager
    with _lock:
        manager = _manager = _manager or PluginManager()
        for name in [driver] if driver in BUILT_IN else BUILT_IN:
            if manager.knows(driver):
                break
            try:
                manager.load(name)
            except PluginError:
                continue
        others = {} if manager.knows(driver) else manager.foreign()
        for names in ({driver} & set(others), set(others)):
            wanted = {name: others[name] for name in names - _asked}
            if wanted and not manager.knows(driver):
                _asked.update(wanted)
                for description in descriptions(wanted).values():
                    manager.learn(description)
        return manager


def check_task_config(driver: str, config: dict[str, Any]) -> list[tuple[str, str]] | None:
    """Problems as (path inside config, message); None when no plugin on this machine has the driver."""
    if _manager is None and driver in TASK_CONFIGS:
        module, _, name = TASK_CONFIGS[driver].partition(":")
        return configblock.check(getattr(import_module(module), name), config)
    manager = _knowing(driver)
    return list(manager.check_task_config(driver, config)) if manager.knows(driver) else None


def like_known_driver(driver: str) -> str:
    """A `did you mean` sentence for a misspelt driver, what to do about a plugin that does not load, or ""."""
    names = PluginManager().names()
    return f"run `encamp plugin doctor {driver}` for the cause" if driver in names else nearest(driver, names)


def check_plugin_config(plugin: str, config: dict[str, Any]) -> list[tuple[str, str]]:
    """Problems in a plugin's settings in the agent's configuration."""
    manager = _knowing(plugin)
    if plugin in manager.foreign() and not manager.knows(plugin):
        # it does not load now: the agent starts without it, and says why
        return []
    return list(manager.check_plugin_config(plugin, config))


def goes_by_record(plugin: str, config: dict[str, Any], data_dir: str) -> bool:
    """Whether the agent with this directory can take the settings of a plugin of a third party without its check.

    So it is when they fit what the plugin said when it last worked: the start does not wait for one that hangs now. And
    when the plugin is gone or does not load: the agent must start for all other tasks.
    """
    description = remembered(Path(data_dir, RECORDS), plugin) if data_dir and plugin not in BUILT_IN else None
    if description is None:
        return False
    recorded = PluginManager(points={})
    recorded.learn(description)
    return not recorded.check_plugin_config(plugin, config) or not _knowing(plugin).knows(plugin)
