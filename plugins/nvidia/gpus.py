"""The device plugin for NVIDIA GPUs. Its settings, attributes and variables are those of Nomad's plugin.

Theory: the library is opened once, and again after an error. Its calls block, which is allowed here: a device plugin
has an event loop of its own. A GPU that was there earlier and does not answer any more is reported as unhealthy.

A task gets the variable NVIDIA_VISIBLE_DEVICES, by which NVIDIA's container runtime and its libraries choose the GPUs,
and the device files, for drivers that hide the machine's devices. For the others, the node adds CUDA_VISIBLE_DEVICES.
"""

import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, ClassVar, Final

import msgspec

from plugins import configblock
from plugins.device import (
    Device,
    DeviceContext,
    DeviceGroup,
    DeviceNode,
    DevicePlugin,
    DeviceStats,
    DriverError,
    Reservation,
)
from plugins.docker_driver.units import duration_s
from plugins.nvidia import nvml
from plugins.nvidia.config import NvidiaSettings
from plugins.nvidia.nvml import Gpu, NoGpus

#: device files that every program with a GPU uses. The first one exists if and only if the driver is loaded.
_COMMON: Final = ("/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools")
_MODPROBE_S: Final = 5.0


class NvidiaPlugin(DevicePlugin):
    """Offers the GPUs that NVML finds, in one group for each model."""

    name = "nvidia-gpu"
    plugin_config: ClassVar[type[msgspec.Struct] | None] = NvidiaSettings

    def __init__(self, context: DeviceContext) -> None:
        super().__init__(context)
        self._settings = configblock.decode(NvidiaSettings, context.config)
        self.period_s = duration_s(self._settings.fingerprint_period)
        self._library: Any = None
        #: all GPUs that were ever found, by id.
        self._known: dict[str, Gpu] = {}
        self._reported = ""

    async def fingerprint(self) -> Sequence[DeviceGroup]:
        """Find the GPUs. None without a driver or without its bindings; the log says which is missing."""
        if not self._settings.enabled:
            return ()
        try:
            found, broken = self._find()
        except NoGpus as why:
            self._report(str(why))
            return ()
        self._known |= {gpu.id: gpu for gpu in found}
        present = {gpu.id for gpu in found}
        # without an error, a GPU that is missing was taken out or divided anew
        lost = [gpu for gpu in self._known.values() if broken and gpu.id not in present]
        groups: dict[str, list[Device]] = {}
        for gpu in (*found, *lost):
            reason = "" if gpu.id in present else f"it does not respond: {broken}"
            device = Device(id=gpu.id, healthy=not reason, reason=reason, pci_bus_id=gpu.pci_bus_id)
            groups.setdefault(gpu.name, []).append(device)
        facts = {gpu.name: gpu.attributes for gpu in (*lost, *found)}
        return [
            DeviceGroup(
                vendor="nvidia", type="gpu", name=name, devices=tuple(devices), attributes=facts[name]
            )
            for name, devices in sorted(groups.items())
        ]

    def _report(self, why: str) -> None:
        """Log once why there are no GPUs. It is only worth a warning if there is a driver."""
        if why != self._reported:
            log = self.context.logger
            say = log.warning if os.path.exists(_COMMON[0]) else log.debug
            say("no NVIDIA GPUs are offered to jobs: %s", why)
        self._reported = why

    def _find(self) -> tuple[list[Gpu], str]:
        """The GPUs that answer and are not ignored, and the error of one that does not. Raises: NoGpus, DriverError."""
        found, broken = [], ""
        with self._open() as library:
            for index in range(library.nvmlDeviceGetCount()):
                try:
                    found += [nvml.describe(library, *pair) for pair in nvml.handles(library, index)]
                except library.NVMLError as error:
                    broken = f"GPU {index}: {error}"
        return [gpu for gpu in found if not self._ignores(gpu)], broken

    def _ignores(self, gpu: Gpu) -> bool:
        return any(id_.startswith(self._settings.ignored_gpu_ids) for id_ in (gpu.id, gpu.whole))

    @contextmanager
    def _open(self) -> Iterator[Any]:
        """The bindings, with the library open. Raises: NoGpus; DriverError when the library fails."""
        if self._library is None:
            self._library = nvml.open_library()
        try:
            yield self._library
        except self._library.NVMLError as error:
            self._shut()
            raise DriverError(f"NVIDIA's library fails: {error}", recoverable=True) from error

    def _shut(self) -> None:
        if self._library is not None:
            with suppress(self._library.NVMLError):
                self._library.nvmlShutdown()
        self._library = None

    async def reserve(self, ids: Sequence[str]) -> Reservation:
        """The variable that names the GPUs, and their device files."""
        if not os.path.exists(_COMMON[1]):
            self._load_unified_memory()
        numbers = [self._known[id_].minor for id_ in ids if id_ in self._known]
        files = [
            *_COMMON,
            *(f"/dev/nvidia{number}" for number in sorted({n for n in numbers if n is not None})),
        ]
        return Reservation(
            env={"NVIDIA_VISIBLE_DEVICES": ",".join(ids)},
            nodes=tuple(
                DeviceNode(host_path=path, permissions="rw") for path in files if os.path.exists(path)
            ),
        )

    def _load_unified_memory(self) -> None:
        """Create /dev/nvidia-uvm. After a boot the first CUDA program does that, but an isolated task cannot."""
        try:
            subprocess.run(
                ["nvidia-modprobe", "-u", "-c=0"], capture_output=True, timeout=_MODPROBE_S, check=True
            )
        except (OSError, subprocess.SubprocessError) as error:
            self.context.logger.warning(
                "%s is missing and cannot be created, so CUDA will fail in isolated tasks; install nvidia-modprobe: %s",
                _COMMON[1],
                error,
            )

    async def statistics(self) -> Sequence[DeviceStats]:
        """Measure all GPUs that answer."""
        found: list[DeviceStats] = []
        if not self._known:
            return found
        with self._open() as library:
            for index in range(library.nvmlDeviceGetCount()):
                with suppress(library.NVMLError):
                    for handle, _ in nvml.handles(library, index):
                        id_ = library.nvmlDeviceGetUUID(handle)
                        figures = nvml.measure(library, handle)
                        found.append(DeviceStats(id=id_, figures=figures, summary="Memory state"))
        return found

    async def close(self) -> None:
        self._shut()
