"""Local ports that lead to services, as `encamp forward` opens them. They last until the UI ends."""

import asyncio
from collections import deque

from daemon.cli.terminal.text import clean
from daemon.model.errors import Conflict
from daemon.model.job import TaskGroup
from tui.commands import Forwarded
from tui.dialogs import Ask, Confirm
from tui.host import Host
from tui.listings import ListingPage
from tui.services import choose_service, job_of
from tui.tables import Row
from tui.targets import Target, qualified
lazy from daemon.cli.access.destination import Destination

_FORWARDS_MAX = 20


class ForwardsPage(ListingPage):
    """A forward can fail without a change of the state."""

    is_polled = True

    def __init__(self) -> None:
        super().__init__("Forwards", "forwards", "forwards; the menu of a job starts one", _rows)


async def _rows(app: Host) -> list[Row]:
    rows: list[Row] = []
    for address, (forward, problems) in app.forwards.items():
        state = f"✖ ended: {forward.failure}" if forward.failure else "; ".join(("● listening", *problems))
        service = qualified(str(forward.destination), forward.destination.namespace)
        rows.append({"id": address, "to": service, "port": forward.ports[0].remote, "details": state})
    return rows


def _port_labels(group: TaskGroup) -> list[str]:
    ports = (port for network in group.networks for port in (*network.reserved_ports, *network.dynamic_ports))
    return [port.label for port in ports if port.label not in group.route_ports]


async def start(app: Host, target: Target) -> None:
    if len(app.forwards) >= _FORWARDS_MAX:
        raise Conflict(f"there are {_FORWARDS_MAX} forwards already; stop one on the page `:forwards`")
    job = await job_of(app, target)
    group = job.group(await choose_service(app, target, job, [group.name for group in job.task_groups]))
    if group is None:
        return
    destination = Destination(job.namespace, job.id, group.name)
    title = f"Forward a local port to {qualified(str(destination), job.namespace)}"
    hint = (
        "The service's port, as in 5432, or LOCAL:REMOTE, as in 15432:5432. The local port 0 is any free one."
    )
    labels = _port_labels(group)
    port = await app.push_screen_wait(Ask(title, hint, f"0:{clean(labels[0])}" if labels else ""))
    if not port:
        return
    problems: deque[str] = deque(maxlen=1)
    page = app.page
    forward = await app.runner.forward(destination, port, problems.append)
    address = f"127.0.0.1:{forward.ports[0].local}"
    if (ended := app.forwards.get(address)) is not None:
        ended.forward.close()
    app.forwards[address] = Forwarded(forward, problems)
    if app.screen_stack[-1] is page:
        app.push_screen(ForwardsPage())
    else:
        app.toast(f"forwarding {address}")


async def stop(app: Host, target: Target) -> None:
    address, page = target["forward"], app.page
    if await app.push_screen_wait(Confirm(f"Stop the forward at {address}, and close its connections?")):
        if (forwarded := app.forwards.pop(address, None)) is not None:
            await asyncio.to_thread(forwarded.forward.close)
        if isinstance(page, ForwardsPage) and page.is_open:
            page.begin()
