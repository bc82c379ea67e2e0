"""The menus that change where the UI looks: to another namespace, region, context or server."""

import os

from daemon.cli.connection import contexts
from daemon.cli.connection.settings import Settings, contexts_path
from daemon.cli.terminal.text import clean, many
from daemon.model.errors import EncampError
from tui.dialogs import Menu
from tui.formatting import fit
from tui.host import Host
lazy from daemon.api.namespaces import NAMESPACE_LIST
lazy from daemon.api.regions import REGION_LIST

#: choices that are no address.
_FIRST, _TYPED, _CONTEXT = "the first one", "a typed one", "context "


async def choose_namespace(app: Host, page: str) -> None:
    """Ask for a namespace, and show this main page for it."""
    try:
        names = [each.name for each in await app.runner.rows(NAMESPACE_LIST)]
    except EncampError as error:
        app.toast(str(error), is_error=True)
        return

    def chosen(name: str | None) -> None:
        if name:
            app.namespace = app.runner.settings.namespace = name
            app.action_page(page)

    app.push_screen(
        Menu("Namespaces", [("*", "all namespaces"), *((name, clean(name)) for name in names)]), chosen
    )


def use_context(app: Host, name: str) -> None:
    """Connect with a saved context. The current context of the command line stays as it is."""
    settings = Settings(stale=app.runner.settings.stale)
    settings.context = name
    try:
        settings.merge_environment(os.environ)
    except EncampError as error:
        app.toast(str(error), is_error=True)
    else:
        app.switch_to(settings)


async def choose_region(app: Host) -> None:
    """Ask for a region, and look at it."""
    # without a connection, the regions that were shown before are the way out
    counts = dict.fromkeys(sorted(app.stream.known), "shown before")
    if not app.lost or not counts:
        try:
            found = (await app.runner.ask(REGION_LIST)).regions
        except EncampError as error:
            app.toast(str(error), is_error=True)
            return
        counts = {each.name: f"{each.alive} of {many(each.servers, 'server')} alive" for each in found}
    settings = app.runner.settings

    def chosen(name: str | None) -> None:
        if name:
            app.connect(settings.address, settings.key_file, name)

    choices = [(name, f"{fit(clean(name), 30)} {count}") for name, count in counts.items()]
    app.push_screen(Menu("Regions", choices), chosen)


def choose_server(app: Host) -> None:
    """Ask for a context or a server, and connect to it. Without a key, only agents on this machine answer."""
    settings, first_address = app.runner.settings, app.first_settings.address
    known = app.stream.known if settings.key_file else {}
    shown = app.frame.region if app.frame is not None and not app.lost else None

    def chosen(address: str | None) -> None:
        if address == _FIRST:
            app.switch_to(app.first_settings)
        elif address == _TYPED:
            app.open_prompt("connect ")
        elif address and address.startswith(_CONTEXT):
            use_context(app, address.removeprefix(_CONTEXT))
        elif address:
            app.connect(address, settings.key_file)

    try:
        saved = contexts.read(contexts_path(os.environ)).contexts
    except EncampError as error:
        saved = {}
        app.toast(str(error), is_error=True)
    choices = {
        _CONTEXT + name: f"{fit(clean(name), 18)} {fit(clean(each.address), 26)} context"
        for name, each in sorted(saved.items())
    }
    choices |= {
        each.address: f"{fit(clean(each.name), 18)} {fit(each.address, 26)} "
        + (each.status if region == shown else clean(region))
        for region, found in known.items()
        for each in found
    }
    choices[_FIRST] = f"as at the start: {first_address or 'the agent on this machine'}"
    choices[_TYPED] = "another one: connect ADDRESS [KEY_FILE]"
    app.push_screen(Menu("Connect to", list(choices.items())), chosen)
