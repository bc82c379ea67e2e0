"""Reads facts and measurements of GPUs through NVML, NVIDIA's management library.

Theory: `open_library` imports the bindings and starts the library. GPUs differ in what they can say: a fact that one
does not support is left out. An error that means that the GPU does not work is raised. A GPU that is divided (MIG)
counts as its parts. Such a part has no facts about clocks, power or the bus; those of the whole GPU hold for it.

Source: https://docs.nvidia.com/deploy/nvml-api
"""

import sys
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from plugins import syscalls
from plugins.device import DriverError, Figure

MIB: Final = 2**20
#: MB/s of one PCI Express lane, by generation.
_LANE: Final = {1: 250, 2: 500, 3: 985, 4: 1969, 5: 3938, 6: 7563}
_SWITCH: Final = {0: "Disabled", 1: "Enabled"}


class NoGpus(Exception):
    """This machine has no NVIDIA driver, or encamp has no bindings for it. The text says which."""


class Gpu(NamedTuple):
    """A GPU, or a part of a divided one."""

    id: str
    name: str
    pci_bus_id: str
    #: number of its device file.
    minor: int | None
    #: id of the whole GPU.
    whole: str
    attributes: dict[str, str]


def open_library() -> Any:
    """The bindings, after the library has been started. Raises: NoGpus; DriverError when the library does not work."""
    if "pynvml" not in sys.modules:
        # the bindings take 2 MB, which a machine without the library can save
        try:
            syscalls.load_library("libnvidia-ml.so.1")
        except OSError as error:
            raise NoGpus(f"there is no NVIDIA driver: {error}") from error
    try:
        import pynvml
    except ImportError as error:
        raise NoGpus("the Python package nvidia-ml-py is not installed") from error
    try:
        pynvml.nvmlInit()
    except pynvml.NVMLError as error:
        if error.value in (pynvml.NVML_ERROR_LIBRARY_NOT_FOUND, pynvml.NVML_ERROR_DRIVER_NOT_LOADED):
            raise NoGpus(f"there is no NVIDIA driver: {error}") from error
        raise DriverError(
            f"NVIDIA's library cannot start: {error}; after an update of the driver, restart the machine",
            recoverable=True,
        ) from error
    return pynvml


def handles(nvml: Any, index: int) -> Iterator[tuple[Any, Any]]:
    """(handle, handle of the whole GPU) for the GPU with this number, or for each of its parts."""
    whole = nvml.nvmlDeviceGetHandleByIndex(index)
    mode = _fact(nvml, "nvmlDeviceGetMigMode", whole)
    if mode is None or mode[0] != nvml.NVML_FEATURE_ENABLED:
        yield whole, whole
        return
    for number in range(nvml.nvmlDeviceGetMaxMigDeviceCount(whole)):
        part = _fact(nvml, "nvmlDeviceGetMigDeviceHandleByIndex", whole, number)
        if part is not None:
            yield part, whole


def describe(nvml: Any, handle: Any, whole: Any) -> Gpu:
    """The facts about a GPU. Raises: NVMLError when it does not work."""

    def fact(name: str, *more: Any) -> Any:
        found = _fact(nvml, name, handle, *more)
        return found if found is not None or handle is whole else _fact(nvml, name, whole, *more)

    memory, bar1 = fact("nvmlDeviceGetMemoryInfo"), fact("nvmlDeviceGetBAR1MemoryInfo")
    power, pci = fact("nvmlDeviceGetPowerManagementLimit"), fact("nvmlDeviceGetPciInfo")
    lane = _LANE.get(fact("nvmlDeviceGetMaxPcieLinkGeneration"))
    lanes = fact("nvmlDeviceGetMaxPcieLinkWidth")
    amounts = {
        "memory": (memory and memory.total // MIB, "MiB"),
        "power": (power and power // 1000, "W"),
        "bar1": (bar1 and bar1.bar1Total // MIB, "MiB"),
        "cores_clock": (fact("nvmlDeviceGetMaxClockInfo", nvml.NVML_CLOCK_SM), "MHz"),
        "memory_clock": (fact("nvmlDeviceGetMaxClockInfo", nvml.NVML_CLOCK_MEM), "MHz"),
        "pci_bandwidth": (lane and lanes and lane * lanes, "MB/s"),
    }
    words = {
        "driver_version": nvml.nvmlSystemGetDriverVersion(),
        "display_state": _SWITCH.get(fact("nvmlDeviceGetDisplayMode")),
        "persistence_mode": _SWITCH.get(fact("nvmlDeviceGetPersistenceMode")),
    }
    return Gpu(
        id=nvml.nvmlDeviceGetUUID(handle),
        name=nvml.nvmlDeviceGetName(handle),
        pci_bus_id=pci.busId if pci is not None else "",
        minor=fact("nvmlDeviceGetMinorNumber"),
        whole=nvml.nvmlDeviceGetUUID(whole),
        attributes={
            **{name: f"{value} {unit}" for name, (value, unit) in amounts.items() if value is not None},
            **{name: word for name, word in words.items() if word},
        },
    )


def measure(nvml: Any, handle: Any) -> dict[str, Figure]:
    """What the GPU is doing now. Raises: NVMLError when it does not work."""

    def fact(name: str, *more: Any) -> Any:
        return _fact(nvml, name, handle, *more)

    found: dict[str, Figure] = {}

    def add(name: str, value: float | None, unit: str, limit: float | None = None) -> None:
        if value is not None:
            found[name] = Figure(value=value, limit=limit, unit=unit)

    memory, bar1 = fact("nvmlDeviceGetMemoryInfo"), fact("nvmlDeviceGetBAR1MemoryInfo")
    busy = fact("nvmlDeviceGetUtilizationRates")
    power, power_limit = fact("nvmlDeviceGetPowerUsage"), fact("nvmlDeviceGetPowerManagementLimit")
    if memory is not None:
        add("Memory state", memory.used // MIB, "MiB", memory.total // MIB)
    if bar1 is not None:
        add("BAR1 buffer state", bar1.bar1Used // MIB, "MiB", bar1.bar1Total // MIB)
    if busy is not None:
        add("GPU utilization", busy.gpu, "%")
        add("Memory utilization", busy.memory, "%")
    for name, question in (
        ("Encoder", "nvmlDeviceGetEncoderUtilization"),
        ("Decoder", "nvmlDeviceGetDecoderUtilization"),
    ):
        coder = fact(question)
        add(f"{name} utilization", coder and coder[0], "%")
    # old drivers have only the second function, and CUDA 14 only the first
    for question in ("nvmlDeviceGetTemperatureV", "nvmlDeviceGetTemperature"):
        if "Temperature" not in found:
            add("Temperature", fact(question, nvml.NVML_TEMPERATURE_GPU), "C")
    add("Power usage", power and power // 1000, "W", power_limit and power_limit // 1000)
    kind = (nvml.NVML_MEMORY_ERROR_TYPE_UNCORRECTED, nvml.NVML_VOLATILE_ECC)
    for name, place in (
        ("ECC L1 errors", nvml.NVML_MEMORY_LOCATION_L1_CACHE),
        ("ECC L2 errors", nvml.NVML_MEMORY_LOCATION_L2_CACHE),
        ("ECC memory errors", nvml.NVML_MEMORY_LOCATION_DEVICE_MEMORY),
    ):
        add(name, fact("nvmlDeviceGetMemoryErrorCounter", *kind, place), "")
    return found


def _fact(nvml: Any, name: str, *arguments: Any) -> Any:
    """The answer; None when the GPU or these bindings cannot say it. Raises: NVMLError when the GPU does not work."""
    function = getattr(nvml, name, None)
    try:
        return function(*arguments) if function else None
    except nvml.NVMLError as error:
        if error.value in (nvml.NVML_ERROR_GPU_IS_LOST, nvml.NVML_ERROR_RESET_REQUIRED):
            raise
        return None
