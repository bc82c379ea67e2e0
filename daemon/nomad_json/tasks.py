"""The shapes of what nodes tell about tasks: files, checks and resource usage. Pure."""

from collections.abc import Collection, Mapping
from typing import Any

from daemon.api.alloc_files import FileInfo
from daemon.api.allocs import TaskUsage
from daemon.nomad_json.nodes import device_stats_json
from daemon.nomad_json.shapes import shape

shape(FileInfo, times=("mod_time_ns",))


def usage_json(tasks: Mapping[str, TaskUsage]) -> dict[str, Any]:
    """The resource usage of an allocation, and that of each of its tasks."""
    each: dict[str, Any] = {name: _total([used]) | {"Pids": {}} for name, used in tasks.items()}
    return _total(tasks.values()) | {"Tasks": each}


def _total(tasks: Collection[TaskUsage]) -> dict[str, Any]:
    rss, cache = sum(each.memory_rss_bytes for each in tasks), sum(each.memory_cache_bytes for each in tasks)
    memory = dict.fromkeys(("Swap", "MappedFile", "KernelUsage", "KernelMaxUsage"), 0) | {
        "RSS": rss,
        "Cache": cache,
        "Usage": rss + cache,
        "MaxUsage": sum(each.memory_max_usage_bytes for each in tasks),
        "Measured": ["RSS", "Cache", "Usage", "Max Usage"],
    }
    cpu = dict.fromkeys(("SystemMode", "UserMode", "ThrottledPeriods", "ThrottledTime"), 0) | {
        "Percent": sum(each.cpu_percent for each in tasks),
        "TotalTicks": sum(each.cpu_mhz for each in tasks),
        "Measured": ["Percent"],
    }
    time_ns = max((each.timestamp_ns for each in tasks), default=0)
    devices = device_stats_json(tuple(device for each in tasks for device in each.devices), time_ns)
    return {
        "ResourceUsage": {"MemoryStats": memory, "CpuStats": cpu, "DeviceStats": devices},
        "Timestamp": time_ns,
    }
