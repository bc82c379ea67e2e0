"""Says which cores and devices a node lacks for a group: as checks, and in words. Pure."""

import numpy as np

from daemon.fleet.units import NO_CORES, core_unit, device_unit
from daemon.model.resources import DeviceRequest
from daemon.model.wording import many
from daemon.scheduler.fit.feasible import Check
from daemon.scheduler.fit.unit_ask import UnitAsk, choose_units, healthy, offers, serves
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.working import Working


def unit_checks(ranker: Ranker) -> list[Check]:
    """Checks of free cores and devices. Nodes that have too few in total fail other checks."""
    working, ask, checks = ranker.working, ranker.units, []
    if ask.cores:
        mask = np.ones(working.fleet.length, dtype=np.bool_)
        alone = UnitAsk(cores=ask.cores)
        for row, (cores, _) in working.fleet.units.cores.items():
            if len(cores) < ask.core_count:
                continue
            cpu = int(working.used[0, row]) + ranker.ask_at(row)[0]
            mask[row] = (
                cpu <= working.fleet.capacity[0, row] and choose_units(working, row, alone) is not None
            )
        checks.append(Check("free_cores", "cores", mask, ask.core_count))
    if ask.devices:
        mask = np.ones(working.fleet.length, dtype=np.bool_)
        alone = UnitAsk(devices=ask.devices)
        for row, devices in working.fleet.units.devices.items():
            mask[row] = not offers(devices, ask) or choose_units(working, row, alone) is not None
        checks.append(Check("free_device", "devices", mask, ask))
    return checks


def core_words(working: Working, row: int, wanted: int) -> str:
    """Say why the node cannot give the cores."""
    usable, mhz = working.fleet.units.cores.get(row, NO_CORES)
    free = sum(not working.units.taken(row, core_unit(core)) for core in usable)
    if free < wanted:
        return f"cores: {free} free of {len(usable)}, {wanted} needed"
    rest = int(working.fleet.capacity[0, row] - working.used[0, row])
    return f"cpu: {max(0, rest)} MHz free, {wanted * mhz} needed for {many(wanted, 'core')}"


def device_words(working: Working, row: int, ask: UnitAsk) -> str:
    """Say why the node cannot give the devices: the first request that has too few."""
    devices = working.fleet.units.devices.get(row, ())
    for _, request in ask.devices:
        good = [device for device in devices if serves(device, request)]
        works = max((len(healthy(device)) for device in good), default=0)
        if works < request.count:
            return f"{asked(request)}: {works} healthy, {request.count} needed"
        free = max(
            sum(not working.units.taken(row, device_unit(device.key, one)) for one in healthy(device))
            for device in good
        )
        if free < request.count:
            return f"{asked(request)}: {free} free of {works} healthy, {request.count} needed"
    return "the node's devices satisfy each request, but not all requests at once"


def asked(request: DeviceRequest) -> str:
    """The request in words."""
    return request.name + (" matching the constraints" if request.constraints else "")
