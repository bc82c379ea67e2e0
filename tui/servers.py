"""The page of servers: their part in the consensus, and the members of both pools of gossip."""

from collections.abc import Sequence

from daemon.api.autopilot import SERVER_MEMBERS, MembersResponse
from daemon.cli.terminal.text import many, span
from daemon.model.errors import EncampError
from daemon.model.server import ServerHealth
from tui.output import Pane
from tui.own_rows import OwnRowsPage
from tui.tables import Row

READ_S = 3.0
#: the tab with the servers of all regions.
_WAN = 2


def rows_of(servers: Sequence[ServerHealth], region: str) -> list[Row]:
    """The rows for all tabs. `region`: that of servers which name none. Pure."""
    last = max((each.last_index for each in servers), default=0)
    return [
        {
            "id": each.id,
            "name": each.name,
            "region": each.region or region,
            "datacenter": each.datacenter,
            "address": each.address,
            "status": "unhealthy" if each.status == "alive" and not each.healthy else each.status,
            "role": "leader" if each.leader else "voter" if each.voter else "" if each.region else "learner",
            "term": each.last_term,
            "index": each.last_index or -1,
            "lag": last - each.last_index if each.last_index else -1,
            "silent": span(each.last_contact_ns / 1e9) if each.last_contact_ns >= 10**9 else "",
            "gossip": each.gossip or (each.status if len(servers) == 1 else "unknown"),
            "version": each.version,
        }
        for each in servers
    ]


class ServersPage(OwnRowsPage):
    """Reads them every few seconds."""

    def __init__(self) -> None:
        panes = [Pane("Consensus", "servers"), Pane("LAN members", "members"), Pane("WAN members", "members")]
        super().__init__("Servers", panes)
        self._is_reading = False
        self._known: MembersResponse | None = None

    def on_mount(self) -> None:
        """Keep reading."""
        self.set_interval(READ_S, self._read_soon)

    def begin(self) -> None:
        """Show what is known, and read now."""
        self._show()
        super().begin()
        self._read_soon()

    def _read_soon(self) -> None:
        if not (self._is_reading or self.app.is_paused):
            self._is_reading = True
            self.run_worker(self._read())

    async def _read(self) -> None:
        # only the leader knows how far each server is; without one, the view of the answering server must do
        has_leader = self.app.frame is None or bool(self.app.frame.leader)
        try:
            self._known = await self.app.runner.ask(SERVER_MEMBERS, wan=True, allow_stale=not has_leader)
            self._show()
        except EncampError as error:
            if self._known is None:
                self.have((), "", str(error))
        finally:
            self._is_reading = False

    def _show(self) -> None:
        if self._known is not None:
            region, is_wide = self._known.region, self.active == _WAN
            rows = rows_of([each for each in self._known.servers if is_wide or not each.region], region)
            where = many(len({row["region"] for row in rows}), "region") if is_wide else region
            self.have(rows, f"{many(len(rows), 'server')} in {where}")
