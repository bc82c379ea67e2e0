"""The plugin `nvidia-gpu`."""

from plugins.device import DevicePlugin
from plugins.nvidia.gpus import NvidiaPlugin
from plugins.spec import hookimpl


@hookimpl
def encamp_devices() -> list[type[DevicePlugin]]:
    """Return the device plugin for NVIDIA GPUs."""
    return [NvidiaPlugin]
