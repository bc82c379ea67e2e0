"""The menus that change where the UI looks: to another region, or to another server."""

from __future__ import annotations

from daemon.api.regions import REGION_LIST
from daemon.cli.text import clean
from daemon.model.errors import EncampError
from tui.dialogs import Menu
from tui.formatting import fit
from tui.host import Host

#: choices that are no address.
_FIRST, _TYPED = "the first one", "a typed one"


async def choose_region(app: Host) -> None:
    """Ask for a region, and look at it."""
    try:
        found = (await app.runner.ask(REGION_LIST)).regions
    except EncampError as error:
        app.toast(str(error), is_error=True)
        return
    settings = app.runner.settings

    def chosen(name: str | None) -> None:
        if name:
            app.connect(settings.address, settings.key_file, name)

    choices = [
        (each.name, f"{fit(clean(each.name), 30)} {each.alive} of {each.servers} servers") for each in found
    ]
    app.push_screen(Menu("Regions", choices), chosen)


def choose_server(app: Host) -> None:
    """Ask for a server, and connect to it. Without a key, only agents on this machine answer."""
    settings, (first_address, first_key_file) = app.runner.settings, app.first_connection
    known = app.frame.servers if app.frame is not None and settings.key_file else ()

    def chosen(address: str | None) -> None:
        if address == _FIRST:
            app.connect(first_address, first_key_file)
        elif address == _TYPED:
            app.open_prompt("connect ")
        elif address:
            app.connect(address, settings.key_file)

    choices = {
        each.address: f"{fit(clean(each.name), 18)} {fit(each.address, 26)} {each.status}"
        for each in known
        if each.address
    }
    choices[_FIRST] = f"as at the start: {first_address or 'the agent on this machine'}"
    choices[_TYPED] = "another one: connect ADDRESS [KEY_FILE]"
    app.push_screen(Menu("Connect to", list(choices.items())), chosen)
