"""A device plugin as a third party would write it. Its devices are the lines of a file: `ID`, or `ID REASON` for a
device that is unhealthy for this reason."""

from pathlib import Path

import msgspec

from encamp import Device, DeviceGroup, DevicePlugin, DeviceStats, Figure, Reservation, hookimpl


class Settings(msgspec.Struct, forbid_unknown_fields=True):
    file: str


class Gadgets(DevicePlugin):
    name = "gadgets"
    plugin_config = Settings
    period_s = 1.0

    def _lines(self):
        lines = Path(self.context.config["file"]).read_text().splitlines()
        return [line.partition(" ") for line in lines]

    async def fingerprint(self):
        devices = tuple(Device(id=id_, healthy=not why, reason=why) for id_, _, why in self._lines())
        return [
            DeviceGroup(
                vendor="acme", type="gadget", name="m1", devices=devices, attributes={"memory": "8 GiB"}
            )
        ]

    async def reserve(self, ids):
        return Reservation(env={"GADGETS": ",".join(ids)})

    async def statistics(self):
        load = {"Load": Figure(value=7, limit=100, unit="%")}
        return [DeviceStats(id=id_, figures=load, summary="Load") for id_, _, _ in self._lines()]


@hookimpl
def encamp_devices():
    return [Gadgets]
