"""Statistics of devices, as part of the answers about nodes and allocations. Pure."""

from daemon.model.base import Wire


class DeviceFigure(Wire, frozen=True, kw_only=True):
    """A measured value. `limit`: the highest possible value; None: there is none, or it is unknown."""

    value: float
    limit: float | None = None
    unit: str = ""


class DeviceUsage(Wire, frozen=True, kw_only=True):
    """What was measured on one device. `summary` names the most important figure."""

    vendor: str
    type: str
    name: str
    id: str
    pci_bus_id: str = ""
    figures: dict[str, DeviceFigure] = {}
    summary: str = ""
