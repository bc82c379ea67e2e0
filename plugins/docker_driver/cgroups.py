"""Puts containers into the cgroup that the node's other tasks are in, with the same CPU weight for the same `cpu`.

Theory: weights and memory protection count only among siblings. An engine whose cgroups systemd manages accepts only a
slice as the parent; another engine accepts any path. Where the two do not fit, containers stay in the engine's default
parent. Runtimes convert CPU shares to a weight with formulas that depend on their version, so the weight is corrected
after the start.
"""

import asyncio
import logging
import os
from contextlib import suppress
from pathlib import Path
from typing import Any

from plugins.cgroups.detect import SLICE
from plugins.cgroups.layout import weight_of
from plugins.cgroups.shared import set_values
lazy from plugins.supervisor.client import SupervisorClient

_MONITORS_S = 3.0
_POLL_S = 0.05


class SharedParent:
    """The node's parent cgroup, as one engine uses it. `supervisor`: None when the engine is on another machine."""

    def __init__(self, supervisor: SupervisorClient | None, driver: str, logger: logging.Logger) -> None:
        self._supervisor = supervisor
        self._driver = driver
        self._logger = logger
        self._has_warned = False
        self._parent = supervisor.cgroup_parent if supervisor else ""
        # only root shares a parent with the engine: the group that is delegated to a user is not the engine's to write
        self._machine = supervisor.cgroups()[0] if supervisor and os.geteuid() == 0 else None

    def _directories(self) -> list[Path]:
        roots = dict.fromkeys(self._machine.roots.values()) if self._machine else ()
        return [Path(root, self._parent) for root in roots]

    def enter(self, info: dict[str, Any]) -> str:
        """Return `CgroupParent` for a new container; "": the engine's default. `info`: the engine's /info. Blocking."""
        if self._machine is None or "name=rootless" in (info.get("SecurityOptions") or ()):
            return ""
        manager = info.get("CgroupDriver")
        if self._parent == SLICE:
            if manager == "systemd":
                return SLICE
            if manager == "cgroupfs" and self._driver != "podman":  # podman refuses the name of a slice here
                return f"/{SLICE}"
        elif manager == "cgroupfs" and "/" not in self._parent:
            # the supervisor removes an empty parent, which would fail a container that is just being created
            for directory in self._directories():
                with suppress(OSError):
                    (directory / self._driver).mkdir(parents=True, exist_ok=True)
            return f"/{self._parent}"
        if not self._has_warned:
            self._has_warned = True
            self._logger.warning(
                "%s containers cannot share a cgroup with the tasks of other drivers, so their CPU "
                "shares and memory reservations apply only relative to each other. Sharing needs the "
                "current units of `encamp operator install-service` and the engine's systemd cgroup "
                "driver (it has: %s)",
                self._driver,
                manager,
            )
        return ""

    async def started(self, container_id: str, host_config: dict[str, Any]) -> None:
        """Set the CPU weight and the memory protection of a container that was created with `host_config`."""
        if self._supervisor is None or self._machine is None or self._machine.version != 2:
            return
        if not host_config.get("CgroupParent"):
            return
        reserved = host_config.get("MemoryReservation", 0)
        values = {"cpu.weight": weight_of(host_config["CpuShares"]), "memory.low": reserved}
        try:
            await asyncio.to_thread(self._set, container_id, values)
        except OSError as error:
            self._logger.warning("container %s keeps the engine's CPU weight: %s", container_id[:12], error)
        if reserved:
            await self._supervisor.protect_reservations(grown=True)

    def _set(self, container_id: str, values: dict[str, int]) -> None:
        (parent,) = self._directories()
        for name in ("docker-{}.scope", "libpod-{}.scope", "{}", "libpod-{}"):
            set_values(parent / name.format(container_id), values)

    async def removed(self) -> None:
        """Release the memory protection of containers that are gone."""
        if self._supervisor is not None and self._machine is not None:
            await self._supervisor.protect_reservations(grown=False)

    async def close(self) -> None:
        """Remove the parent unless it still contains tasks, or belongs to systemd."""
        if self._parent == SLICE or "/" in self._parent:
            return
        for _ in range(round(_MONITORS_S / _POLL_S)):
            if not [directory for directory in self._directories() if not self._remove(directory)]:
                return
            await asyncio.sleep(_POLL_S)

    def _remove(self, parent: Path) -> bool:
        """False when only podman's monitors, which exit shortly after their containers, keep the parent in use."""
        monitors = parent / "conmon"
        for path in (parent / self._driver, monitors, parent):
            with suppress(OSError):
                path.rmdir()
        return not monitors.exists() or any(parent.glob("libpod-*"))
