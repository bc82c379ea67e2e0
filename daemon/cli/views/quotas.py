"""Shows quotas and their usage. Pure."""

from collections.abc import Mapping, Sequence

from daemon.cli.terminal.text import Cell, Report, pairs, table
from daemon.model.scheduling.quota import DEVICE, FIELDS, QuotaLimit, QuotaSpec, QuotaUsage


def quotas(rows: Sequence[QuotaSpec]) -> Report:
    if not rows:
        return ["No quotas found"]
    return table(["Name", "Description"], ([each.name, each.description] for each in rows))


def facts(quota: QuotaSpec, namespaces: Sequence[str]) -> Report:
    """The head of `quota status`."""
    items: list[tuple[str, Cell]] = [
        ("Name", quota.name),
        ("Description", quota.description),
        ("Limits", str(len(quota.limits))),
        ("Namespaces", ", ".join(namespaces) or "<none>"),
    ]
    return pairs(items)


def limits(quota: QuotaSpec, usages: Mapping[str, QuotaUsage]) -> Report:
    """Usage and limit of each resource, by region. `usages`: of the regions that have answered."""
    rows: list[list[Cell]] = [
        [each.region, *(_share(each, usages, dimension) for dimension in FIELDS)] for each in quota.limits
    ]
    header = ["Region", "CPU Usage", "Core Usage", "Memory Usage", "Memory Max Usage"]
    return table(header, rows) if rows else []


def devices(quota: QuotaSpec, usages: Mapping[str, QuotaUsage]) -> Report:
    rows: list[list[Cell]] = [
        [each.region, device.name, _share(each, usages, DEVICE + device.name)]
        for each in quota.limits
        for device in each.region_limit.devices
    ]
    return table(["Region", "Device Name", "Device Usage"], rows) if rows else []


def _share(limit: QuotaLimit, usages: Mapping[str, QuotaUsage], dimension: str) -> str:
    usage = usages.get(limit.region)
    used = next(iter(usage.used.values())).region_limit.amounts if usage is not None and usage.used else {}
    most = limit.region_limit.amounts[dimension]
    return f"{used.get(dimension, '-')} / {max(0, most) if most else 'inf'}"
