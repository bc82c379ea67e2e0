"""The device plugin for NVIDIA GPUs, on answers that the library gives for the GPUs of a machine.

The real bindings are used. Only their functions that call the library are replaced, by a table of answers; a function
that the bindings do not have cannot be replaced.
"""

import logging
import os
import sys
from types import SimpleNamespace
from typing import Any

import pynvml
import pytest

from plugins.configblock import check
from plugins.device import DeviceContext, DeviceNode, DriverError, Figure
from plugins.nvidia import gpus
from plugins.nvidia.config import NvidiaSettings
from plugins.nvidia.gpus import NvidiaPlugin

MIB = 2**20
UNSUPPORTED = pynvml.NVMLError(pynvml.NVML_ERROR_NOT_SUPPORTED)
LOST = pynvml.NVMLError(pynvml.NVML_ERROR_GPU_IS_LOST)


def memory(total: int, used: int = 0) -> Any:
    return SimpleNamespace(total=total * MIB, used=used * MIB)


def t4(number: int) -> dict[str, Any]:
    """The answers for a Tesla T4."""
    return {
        "GetUUID": f"GPU-{number}000",
        "GetName": "Tesla T4",
        "GetMinorNumber": number,
        "GetPciInfo": SimpleNamespace(busId=f"00000000:0{number}:00.0"),
        "GetMigMode": UNSUPPORTED,
        "GetMemoryInfo": memory(15109, 12),
        "GetBAR1MemoryInfo": SimpleNamespace(bar1Total=256 * MIB, bar1Used=2 * MIB),
        "GetPowerManagementLimit": 70_000,
        "GetPowerUsage": 9_810,
        "GetMaxClockInfo": {pynvml.NVML_CLOCK_SM: 1590, pynvml.NVML_CLOCK_MEM: 5001},
        "GetMaxPcieLinkGeneration": 3,
        "GetMaxPcieLinkWidth": 16,
        "GetDisplayMode": 0,
        "GetPersistenceMode": 1,
        "GetUtilizationRates": SimpleNamespace(gpu=3, memory=1),
        "GetEncoderUtilization": [0, 100_000],
        "GetDecoderUtilization": [0, 100_000],
        "GetTemperature": {pynvml.NVML_TEMPERATURE_GPU: 34},
        "GetMemoryErrorCounter": 0,
    }


def part(number: int) -> dict[str, Any]:
    """The answers for a part of a divided A100. All others are that the question is not supported."""
    return {
        "GetUUID": f"MIG-{number}",
        "GetName": "NVIDIA A100-SXM4-40GB MIG 1g.5gb",
        "GetMemoryInfo": memory(4864, 3),
    }


class Machine:
    """The library on a machine with these GPUs."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.gpus: list[dict[str, Any]] = []
        self.start_error = 0
        self.opened = 0
        for name in (*t4(0), "GetMaxMigDeviceCount", "GetTemperatureV"):
            monkeypatch.setattr(pynvml, f"nvmlDevice{name}", self.answer(name))
        monkeypatch.setattr(pynvml, "nvmlInit", self.start)
        monkeypatch.setattr(pynvml, "nvmlShutdown", self.stop)
        monkeypatch.setattr(pynvml, "nvmlSystemGetDriverVersion", lambda: "570.86.15")
        monkeypatch.setattr(pynvml, "nvmlDeviceGetCount", lambda: len(self.gpus))
        monkeypatch.setattr(pynvml, "nvmlDeviceGetHandleByIndex", lambda index: self.gpus[index])
        monkeypatch.setattr(pynvml, "nvmlDeviceGetMigDeviceHandleByIndex", self.part)

    def start(self) -> None:
        if self.start_error:
            raise pynvml.NVMLError(self.start_error)
        self.opened += 1

    def stop(self) -> None:
        self.opened -= 1

    def answer(self, name: str) -> Any:
        def ask(handle: dict[str, Any], *arguments: int) -> Any:
            found = handle.get("error") or handle.get(name, UNSUPPORTED)
            if isinstance(found, pynvml.NVMLError):
                raise found
            return found[arguments[0]] if isinstance(found, dict) else found

        return ask

    def part(self, handle: dict[str, Any], index: int) -> Any:
        if index >= len(handle["parts"]):
            raise pynvml.NVMLError(pynvml.NVML_ERROR_NOT_FOUND)
        return handle["parts"][index]


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch) -> Machine:
    files = ("/dev/nvidiactl", "/dev/nvidia1")
    monkeypatch.setenv("PATH", "/nonexistent")  # no real nvidia-modprobe
    monkeypatch.setattr(gpus, "os", SimpleNamespace(path=SimpleNamespace(exists=files.__contains__)))
    return Machine(monkeypatch)


def plugin(**config: Any) -> NvidiaPlugin:
    return NvidiaPlugin(DeviceContext(config=config, logger=logging.getLogger("test.nvidia")))


async def test_gpus_of_one_model_are_a_group_with_the_usual_attributes(machine):
    machine.gpus = [t4(0), t4(1)]
    ours = plugin()
    [group] = await ours.fingerprint()
    assert (group.vendor, group.type, group.name) == ("nvidia", "gpu", "Tesla T4")
    assert [(one.id, one.healthy, one.pci_bus_id) for one in group.devices] == [
        ("GPU-0000", True, "00000000:00:00.0"),
        ("GPU-1000", True, "00000000:01:00.0"),
    ]
    assert group.attributes == {
        "memory": "15109 MiB",
        "power": "70 W",
        "bar1": "256 MiB",
        "driver_version": "570.86.15",
        "cores_clock": "1590 MHz",
        "memory_clock": "5001 MHz",
        "pci_bandwidth": "15760 MB/s",
        "display_state": "Disabled",
        "persistence_mode": "Enabled",
    }
    await ours.close()
    assert machine.opened == 0


async def test_a_task_gets_the_variable_and_the_device_files(machine):
    machine.gpus = [t4(0), t4(1)]
    ours = plugin()
    await ours.fingerprint()
    given = await ours.reserve(["GPU-1000"])
    assert given.env == {"NVIDIA_VISIBLE_DEVICES": "GPU-1000"}
    assert given.nodes == tuple(
        DeviceNode(host_path=path, permissions="rw") for path in ("/dev/nvidiactl", "/dev/nvidia1")
    )
    assert (await ours.reserve(["GPU-1000", "GPU-0000"])).env == {
        "NVIDIA_VISIBLE_DEVICES": "GPU-1000,GPU-0000"
    }


async def test_gpus_that_the_operator_keeps(machine):
    machine.gpus = [t4(0), t4(1)]
    [group] = await plugin(ignored_gpu_ids=["GPU-0"]).fingerprint()
    assert [one.id for one in group.devices] == ["GPU-1000"]
    assert await plugin(enabled=False).fingerprint() == ()
    assert plugin(fingerprint_period="5s").period_s == 5
    assert plugin().period_s == 60


async def test_the_parts_of_a_divided_gpu_are_devices_of_their_own(machine):
    whole = {**t4(0), "GetMigMode": [1, 1], "GetMaxMigDeviceCount": 7, "parts": [part(1), part(2)]}
    machine.gpus = [whole, t4(1)]
    parts, other = await plugin().fingerprint()
    assert (parts.name, other.name) == ("NVIDIA A100-SXM4-40GB MIG 1g.5gb", "Tesla T4")
    assert [one.id for one in parts.devices] == ["MIG-1", "MIG-2"]
    # its own memory, and the bus of the whole GPU
    assert parts.attributes["memory"] == "4864 MiB" and parts.attributes["pci_bandwidth"] == "15760 MB/s"
    assert [group.name for group in await plugin(ignored_gpu_ids=["GPU-0000"]).fingerprint()] == ["Tesla T4"]


async def test_a_gpu_that_fails_is_unhealthy_until_it_answers(machine):
    machine.gpus = [t4(0), t4(1)]
    ours = plugin()
    before = await ours.fingerprint()
    machine.gpus[1]["error"] = LOST
    [group] = await ours.fingerprint()
    assert {one.id: (one.healthy, one.reason) for one in group.devices} == {
        "GPU-0000": (True, ""),
        "GPU-1000": (False, "it does not respond: GPU 1: GPU is lost"),
    }
    assert [stats.id for stats in await ours.statistics()] == ["GPU-0000"]
    del machine.gpus[1]["error"]
    assert await ours.fingerprint() == before
    # one that was taken out is no device any more
    machine.gpus.pop()
    [group] = await ours.fingerprint()
    assert [one.id for one in group.devices] == ["GPU-0000"]


async def test_statistics(machine):
    machine.gpus = [t4(0)]
    ours = plugin()
    assert await ours.statistics() == []
    await ours.fingerprint()
    [stats] = await ours.statistics()
    assert (stats.id, stats.summary) == ("GPU-0000", "Memory state")
    assert stats.figures == {
        "Memory state": Figure(value=12, limit=15109, unit="MiB"),
        "BAR1 buffer state": Figure(value=2, limit=256, unit="MiB"),
        "GPU utilization": Figure(value=3, unit="%"),
        "Memory utilization": Figure(value=1, unit="%"),
        "Encoder utilization": Figure(value=0, unit="%"),
        "Decoder utilization": Figure(value=0, unit="%"),
        "Temperature": Figure(value=34, unit="C"),
        "Power usage": Figure(value=9, limit=70, unit="W"),
        "ECC L1 errors": Figure(value=0),
        "ECC L2 errors": Figure(value=0),
        "ECC memory errors": Figure(value=0),
    }


async def test_a_machine_without_a_driver_has_no_gpus(machine, caplog):
    machine.start_error = pynvml.NVML_ERROR_LIBRARY_NOT_FOUND
    ours = plugin()
    assert (await ours.fingerprint(), await ours.fingerprint()) == ((), ())
    assert caplog.text.count("there is no NVIDIA driver") == 1
    machine.start_error, machine.gpus = 0, [t4(0)]
    assert len(await ours.fingerprint()) == 1


async def test_without_the_bindings_there_are_no_gpus(machine, monkeypatch, caplog):
    monkeypatch.setitem(sys.modules, "pynvml", None)
    assert await plugin().fingerprint() == ()
    assert "the Python package nvidia-ml-py is not installed" in caplog.text


async def test_a_library_that_does_not_fit_the_driver_is_an_error_until_it_does(machine):
    machine.start_error = pynvml.NVML_ERROR_LIB_RM_VERSION_MISMATCH
    ours = plugin()
    with pytest.raises(DriverError, match="after an update of the driver, restart the machine"):
        await ours.fingerprint()
    machine.start_error, machine.gpus = 0, [t4(0)]
    assert len(await ours.fingerprint()) == 1


def test_settings() -> None:
    good = {"enabled": True, "ignored_gpu_ids": ["GPU-fef8089b"], "fingerprint_period": "1m"}
    assert check(NvidiaSettings, good) == []
    bad = {"ignored_gpu_ids": [""], "fingerprint_period": "soon"}
    assert [path for path, _ in check(NvidiaSettings, bad)] == ["fingerprint_period", "ignored_gpu_ids"]
    assert check(NvidiaSettings, {"fingerprint_period": "10ms"})[0][0] == "fingerprint_period"


async def test_the_temperature_survives_the_removal_of_its_old_function(machine, monkeypatch):
    machine.gpus = [t4(0) | {"GetTemperatureV": 41}]
    monkeypatch.delattr(pynvml, "nvmlDeviceGetTemperature")
    monkeypatch.delattr(pynvml, "nvmlDeviceGetDisplayMode")
    ours = plugin()
    await ours.fingerprint()
    [measured] = await ours.statistics()
    assert measured.figures["Temperature"].value == 41


async def test_the_device_for_unified_memory_is_created_after_a_boot(machine, monkeypatch, tmp_path):
    uvm = tmp_path / "nvidia-uvm"
    (tmp_path / "nvidia-modprobe").write_text(f'#!/bin/sh\n[ "$*" = "-u -c=0" ] && : > {uvm}\n')
    (tmp_path / "nvidia-modprobe").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(gpus, "os", os)
    monkeypatch.setattr(gpus, "_COMMON", (str(tmp_path / "nvidiactl"), str(uvm)))
    assert [node.host_path for node in (await plugin().reserve(["GPU-0000"])).nodes] == [str(uvm)]
