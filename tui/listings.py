"""Pages whose rows come from list calls: variables, volumes, tasks, and stored objects such as namespaces."""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any

from daemon.api.acl import TOKENS
from daemon.api.allocs import ALLOC_GET
from daemon.api.csi import CSI_LIST
from daemon.api.namespaces import NAMESPACES
from daemon.api.node_pools import NODE_POOLS
from daemon.api.quotas import QUOTA_USAGE_LIST, QUOTAS
from daemon.api.variables import VARIABLE_GET, VARIABLE_LIST
from daemon.api.volumes import VOLUME_SUMMARIES, VolumeSummary
from daemon.cli.terminal.text import clean
from daemon.cli.views.alerts import ALERTS
from daemon.cli.views.listing import Listing
from daemon.cli.views.listings import LISTINGS
from daemon.model.errors import EncampError, NotFound
from daemon.model.scheduling.quota import QuotaResources
from tui.details import facts
from tui.grid import Grid
from tui.host import Host
from tui.output import Pane
from tui.own_rows import OwnRowsPage
from tui.page import Page
from tui.tables import Row, row_of
from tui.targets import named

READ_S = 5.0
HIDDEN = "••••••••"


class ListingPage(OwnRowsPage):
    """Reads its rows again after the cluster has changed."""

    #: its rows can also change without a change of the state.
    is_polled = False

    def __init__(
        self,
        title: str,
        table: str,
        plural: str,
        read: Callable[[Host], Awaitable[list[Row]]],
        subject: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(title, [Pane(title, table)], subject)
        self._plural, self._read = plural, read
        self._index = -1

    def on_mount(self) -> None:
        """Keep reading."""
        self.set_interval(READ_S, self._read_if_stale)

    def begin(self) -> None:
        """Read now."""
        super().begin()
        self._read_now()

    def _read_if_stale(self) -> None:
        is_due = self.is_polled or self._index != self.app.index
        if is_due and self.app.page is self and not self.app.is_paused:
            self._read_now()

    def _read_now(self) -> None:
        self._index = self.app.index
        self.run_worker(self._list, group="listing", exclusive=True)  # type: ignore[arg-type]

    async def _list(self) -> None:
        try:
            rows, empty = await self._read(self.app), f"there are no {self._plural}"
        except EncampError as error:
            rows, empty, self._index = list(self._rows) if self.app.lost else [], str(error), -1
        self.have(rows, f"{len(rows):,}" if rows else "", empty)

    def open_row(self, grid: Grid) -> None:
        """Open the object. A token shows only its cells, because the command would print its secret."""
        table, row = self.panes[0].table, grid.selected
        if row is not None and table == "variables":
            self.app.push_screen(VariablePage(row["id"], row["namespace"]))
        elif row is not None and table == "tokens":
            text = "\n".join(line.plain for line in facts(table, row, self.app.now_ns()))
            self.app.push_screen(Page(row["name"], [Pane("Token", text=text)]))
        else:
            super().open_row(grid)


class SecretsPage(ListingPage):
    """Rows with a value. A hidden one is in no row, so it can be neither searched nor saved."""

    _revealed: frozenset[str] = frozenset()

    def open_row(self, grid: Grid) -> None:
        """Reveal the value, or hide it again. One that is too long for its cell opens as text."""
        self.run_worker(self._toggle(grid.key), group="reveal")

    async def _toggle(self, key: str) -> None:
        self._revealed ^= {key}
        await self._list()
        value = next((row["value"] for row in self._rows if row["id"] == key), "")
        if ("\n" in value or len(value) > self.size.width - 34) and self.app.page is self:
            self._revealed -= {key}
            self.app.push_screen(Page(key, [Pane(key, text=value, is_prose=True)]))

    def action_copy(self) -> None:
        """Copy a revealed value."""
        row = self.grid.selected if self.grid is not None else None
        if row is not None and row["id"] in self._revealed:
            self.app.copy_to_clipboard(row["value"])
            self.app.toast(f"copied the value of {clean(row['id'])}")
        else:
            self.app.toast("reveal the value with enter first")


class VariablePage(SecretsPage):
    """The items of one variable."""

    def __init__(self, path: str, namespace: str) -> None:
        subject = {"variable": path, "open_variable": path, "namespace": namespace, "name": path}
        super().__init__(named(subject, "name"), "items", "items", self._items, subject)
        self._path, self._namespace = path, namespace

    async def _items(self, app: Host) -> list[Row]:
        found = (await app.runner.ask(VARIABLE_GET, self._namespace, path=self._path)).variable
        if found is None:
            raise NotFound(f"variable {self._path} no longer exists")
        readers = clean(f"  shared with {', '.join(found.jobs)}") if found.jobs else ""
        self.heading = named(self.subject, "name") + readers
        return [
            {"id": key, "value": value if key in self._revealed else HIDDEN}
            for key, value in sorted(found.items.items())
        ]


class PolledPage(ListingPage):
    """The page of a `Listing`."""

    is_polled = True

    def __init__(self, listing: Listing[Any]) -> None:
        super().__init__(
            listing.plural.capitalize(), listing.name, listing.plural, partial(_rows_of, listing)
        )


class AlertsPage(PolledPage):
    """The current alerts. A row stands for its job or node, too."""

    def open_row(self, grid: Grid) -> None:
        """Open the job or the node, or else show the whole text."""
        if (row := grid.selected) is not None and not (row["job"] or row["node"]):
            self.app.push_screen(Page("alert", [Pane("Alert", text=row["text"], is_prose=True)]))
        else:
            super().open_row(grid)


async def _rows_of(listing: Listing[Any], app: Host) -> list[Row]:
    return [
        row_of(listing, item, app.now_ns())
        for item in await app.runner.rows(listing.operation, app.namespace)
    ]


async def _variables(app: Host) -> list[Row]:
    return [
        {"id": each.path, "namespace": each.namespace, "lock": "held" if each.lock else "",
         "jobs": ", ".join(each.jobs), "modified": each.modify_time_ns}
        for each in await app.runner.rows(VARIABLE_LIST, app.namespace)
    ]  # fmt: skip


def _host_volume(summary: VolumeSummary) -> Row:
    volume = summary.volume
    return {
        "id": volume.id, "name": volume.name, "namespace": volume.namespace, "type": "host", "status": volume.state,
        "plugin": volume.plugin_id, "node": summary.node_name or volume.node_id[:8], "size": volume.capacity_bytes,
        "path": volume.host_path, "jobs": ", ".join(summary.jobs), "backup": summary.last_backup_ns,
        "snapshots": summary.snapshots if volume.backup else -1, "problem": summary.backup_problem,
        "operation": volume.operation.kind if volume.operation and volume.step else "", "copy_of": volume.copy_of,
    }  # fmt: skip


async def _volumes(app: Host) -> list[Row]:
    """A token may have the right to list only one type of volume."""
    host = [_host_volume(each) for each in await app.runner.permitted_rows(VOLUME_SUMMARIES, app.namespace)]
    return host + [
        {"id": each.id, "name": each.name or each.id, "namespace": each.namespace, "type": "csi", "status": each.state,
         "plugin": each.plugin_id, "node": "", "size": each.capacity_bytes, "path": each.external_id, "jobs": "",
         "backup": 0, "snapshots": -1, "problem": "", "operation": "", "copy_of": ""}
        for each in [found.volume for found in await app.runner.permitted_rows(CSI_LIST, app.namespace)]
    ]  # fmt: skip


async def _namespaces(app: Host) -> list[Row]:
    return [
        {"id": each.name, "quota": each.quota, "description": each.description,
         "default_pool": each.node_pool_configuration.default if each.node_pool_configuration else ""}
        for each in await app.runner.rows(NAMESPACES.list)
    ]  # fmt: skip


async def _pools(app: Host) -> list[Row]:
    return [
        {"id": each.name, "description": each.description,
         "join_key": "required" if each.require_join_key else "optional",
         "algorithm": each.scheduler_configuration.scheduler_algorithm if each.scheduler_configuration else ""}
        for each in await app.runner.rows(NODE_POOLS.list)
    ]  # fmt: skip


async def _quotas(app: Host) -> list[Row]:
    """With the limits and the usage in the region that is shown."""
    usages = {each.name: each for each in await app.runner.rows(QUOTA_USAGE_LIST)}
    region, rows = app.frame.region if app.frame is not None else "", []
    for quota in await app.runner.rows(QUOTAS.list):
        limit = next((each.region_limit for each in quota.limits if each.region == region), QuotaResources())
        counted = usages[quota.name].used.values() if quota.name in usages else ()
        used = next((each.region_limit for each in counted), QuotaResources())
        rows.append(
            {"id": quota.name, "description": quota.description, "mhz": used.cpu, "mhz_limit": limit.cpu,
             "mb": used.memory_mb, "mb_limit": limit.memory_mb}
        )  # fmt: skip
    return [*rows]


async def _tokens(app: Host) -> list[Row]:
    return [
        {"id": each.accessor_id, "name": each.name, "type": each.type, "scope": "global" if each.global_ else "local",
         "policies": ", ".join(each.policies), "roles": ", ".join(role.name for role in each.roles),
         "created": each.create_time_ns, "expires": each.expiration_time_ns}
        for each in sorted(await app.runner.rows(TOKENS.list), key=lambda each: each.name)
    ]  # fmt: skip


def tasks_page(target: Mapping[str, str]) -> Page:
    """The tasks of an allocation, with their usage."""

    async def read(app: Host) -> list[Row]:
        alloc = (await app.runner.ask(ALLOC_GET, target["namespace"], id=target["alloc"])).allocation
        reserved = alloc.allocated_resources.tasks
        return [
            {"id": f"{alloc.id}/{name}", "alloc": alloc.id, "namespace": alloc.namespace, "name": name,
             "status": str(each.state), "restarts": each.restarts,
             "cpu": reserved[name].cpu_shares if name in reserved else 0,
             "memory": reserved[name].memory_mb if name in reserved else 0}
            for name, each in sorted(alloc.task_states.items())
        ]  # fmt: skip

    return ListingPage(f"tasks of {target['name']}", "tasks", "tasks", read, target)


PAGES: dict[str, Callable[[], Page]] = {
    **{listing.name: partial(PolledPage, listing) for listing in LISTINGS},
    "alerts": partial(AlertsPage, ALERTS),
    "variables": partial(
        ListingPage, "Variables", "variables", "variables", _variables, {"variables": "all"}
    ),
    "volumes": partial(ListingPage, "Volumes", "volumes", "volumes", _volumes),
    "namespaces": partial(ListingPage, "Namespaces", "namespaces", "namespaces", _namespaces),
    "pools": partial(ListingPage, "Node pools", "pools", "node pools", _pools),
    "quotas": partial(ListingPage, "Quotas", "quotas", "quotas", _quotas),
    "tokens": partial(ListingPage, "Tokens", "tokens", "tokens", _tokens),
}
