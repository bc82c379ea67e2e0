"""Resource usage: of tasks, from their drivers; of the machine, from psutil; of devices, from their plugins."""

import asyncio
import logging
import os
import time
from pathlib import Path

import msgspec
lazy import psutil

from daemon.api.allocs import TaskUsage
from daemon.api.nodes import CoreUsage, HostStatsResponse
from daemon.model.errors import EncampError
from daemon.node.devices.manager import DeviceManager
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.records import Phase
from plugins.driver import DriverError

log = logging.getLogger("encamp.node")


async def task_usage(runner: AllocRunner, core_mhz: int) -> dict[str, TaskUsage]:
    """Resource usage of each running task. Tasks whose driver has no statistics are left out."""
    found: dict[str, TaskUsage] = {}
    for name, core in runner.core.tasks.items():
        if core.record.phase != Phase.RUNNING:
            continue
        try:
            task_runner, id_ = runner.running(name)
            stats = await task_runner.driver().stats(id_)
        except (DriverError, EncampError, TimeoutError) as error:
            log.debug("no statistics of task %s of allocation %s: %s", name, runner.alloc_id, error)
            continue
        found[name] = TaskUsage(
            cpu_percent=stats.cpu_percent,
            cpu_mhz=stats.cpu_percent / 100 * core_mhz,
            memory_rss_bytes=stats.memory_rss_bytes,
            memory_cache_bytes=stats.memory_cache_bytes,
            memory_max_usage_bytes=stats.memory_max_usage_bytes,
            pids=stats.pids,
            timestamp_ns=stats.timestamp_ns,
        )
    return found


async def with_devices(
    tasks: dict[str, TaskUsage], runner: AllocRunner, devices: DeviceManager
) -> dict[str, TaskUsage]:
    """The usage, with what is measured on the devices of each task."""
    allocated = runner.placed.alloc.allocated_resources.tasks
    return {
        name: msgspec.structs.replace(used, devices=await devices.usage(allocated[name].devices))
        if name in allocated
        else used
        for name, used in tasks.items()
    }


async def host_usage(data_dir: Path) -> HostStatsResponse:
    """Current resource usage of the machine."""
    return await asyncio.to_thread(_host_usage, data_dir)


def _host_usage(data_dir: Path) -> HostStatsResponse:
    memory = psutil.virtual_memory()
    disk = os.statvfs(data_dir)
    total = disk.f_blocks * disk.f_frsize
    times = psutil.cpu_times_percent(interval=0.1, percpu=True)
    # psutil divides by a whole second at least, so the shares of a shorter interval do not add up to 100
    cores = tuple(
        CoreUsage(
            user=100 * (each.user + each.nice) / spent,
            system=100 * (each.system + each.irq + each.softirq) / spent,
            idle=100 * (each.idle + each.iowait) / spent,
        )
        if (spent := sum(each) - each.guest - each.guest_nice) > 0
        else CoreUsage(idle=100.0)
        for each in times
    )
    return HostStatsResponse(
        cpu_percent=round(100 - sum(each.idle for each in cores) / len(cores), 1),
        cores=cores,
        memory_free_bytes=memory.free,
        disk_available_bytes=disk.f_bavail * disk.f_frsize,
        disk_path=str(data_dir),
        memory_total_bytes=memory.total,
        memory_used_bytes=memory.used,
        memory_available_bytes=memory.available,
        disk_total_bytes=total,
        disk_used_bytes=total - disk.f_bfree * disk.f_frsize,
        inodes_used_percent=100 * (1 - disk.f_ffree / disk.f_files) if disk.f_files else 0.0,
        uptime_s=time.time() - psutil.boot_time(),
        timestamp_ns=time.time_ns(),
    )
