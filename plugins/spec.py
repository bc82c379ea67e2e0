"""Hook specifications, by which drivers, device plugins and fingerprinters are found.

The group of the entry points is `encamp.plugins`.

Theory: hooks are used for discovery only. The work is done through typed objects (`plugins.driver.Driver`,
`plugins.device.DevicePlugin`, `plugins.fingerprint.base.Fingerprinter`). A misspelt hook is refused when the plugin is
loaded.
"""

import pluggy

lazy from plugins.device import DevicePlugin
lazy from plugins.driver import Driver
lazy from plugins.fingerprint.base import Fingerprinter

PROJECT = "encamp"
ENTRY_POINT_GROUP = "encamp.plugins"

hookspec = pluggy.HookspecMarker(PROJECT)
hookimpl = pluggy.HookimplMarker(PROJECT)


@hookspec
def encamp_drivers() -> list[type[Driver]]:
    """Return the driver classes of this plugin. Importing them must be cheap: do heavy imports only when they are
    needed."""
    return []


@hookspec
def encamp_devices() -> list[type[DevicePlugin]]:
    """Return the device plugin classes of this plugin. Importing them must be cheap, as with drivers."""
    return []


@hookspec
def encamp_fingerprinters() -> list[type[Fingerprinter]]:
    """Return the fingerprinter classes of this plugin."""
    return []
