"""Adds a kind of stored object to a copy of the source, as the recipe in CONTRIBUTING.md says."""

import shutil
from pathlib import Path

from tests import ROOT

_MODEL = '''"""Widgets. Pure."""

from daemon.model.base import Wire
from daemon.model.errors import InvalidInput


class Widget(Wire, frozen=True, kw_only=True):
    name: str
    colour: str = ""
    tags: tuple[str, ...] = ()
    lifetime_ns: int = 0
    create_index: int = 0
    modify_index: int = 0


def check_widget(widget: Widget) -> None:
    if widget.colour == "plaid":
        raise InvalidInput("plaid is not a colour")
'''
_API = '''"""Messages about widgets. Pure."""

from daemon.api.access import InCluster
from daemon.api.acl import NameQuery, NameWrite
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.api.resource import PlainResource
from daemon.model.widget import Widget, check_widget


class WidgetPutRequest(Write, frozen=True, kw_only=True):
    widget: Widget


class WidgetResponse(Answer, frozen=True, kw_only=True):
    widget: Widget


class WidgetListResponse(Answer, frozen=True, kw_only=True):
    widgets: tuple[Widget, ...] = ()


_READ, _WRITE = InCluster("operator:read"), InCluster("operator:write")

WIDGET_PUT = Operation(
    "Widget.Upsert", WidgetPutRequest, Empty, Kind.WRITE, is_shared=True,
    needs=_WRITE, http="PUT /v1/widget/{widget.name}")
WIDGET_DELETE = Operation(
    "Widget.Delete", NameWrite, Empty, Kind.WRITE, is_shared=True, needs=_WRITE, http="DELETE /v1/widget/{name}")
WIDGET_LIST = Operation("Widget.List", Query, WidgetListResponse, Kind.READ, needs=_READ, http="GET /v1/widgets")
WIDGET_GET = Operation("Widget.Get", NameQuery, WidgetResponse, Kind.READ, needs=_READ, http="GET /v1/widget/{name}")

WIDGETS = PlainResource(
    noun="widget", plural="widgets", row=Widget, table="widgets", topic="widgets", command="widget", suffix="widget",
    columns=("colour", "tags", "lifetime_ns"), check=check_widget,
    list=WIDGET_LIST, get=WIDGET_GET, put=WIDGET_PUT, delete=WIDGET_DELETE)
'''
#: file -> (a line that it has, what is inserted before that line).
_LINES = {
    "daemon/api/resources.py": [
        ("from daemon.api.quotas import QUOTAS\n", "from daemon.api.widgets import WIDGETS\n"),
        ("    TOKENS,\n", "    WIDGETS,\n"),
    ],
    "daemon/cli/registry.py": [
        ('    Entry("login",', '    *plain_commands("widget", "a widget", "widgets", "Manage widgets."),\n'),
    ],
}


def source_with_widgets(folder: Path) -> Path:
    """Copy the packages into a folder, add two files and change two."""
    for package in ("daemon", "tui"):
        shutil.copytree(ROOT / package, folder / package)
    (folder / "daemon/model/widget.py").write_text(_MODEL)
    (folder / "daemon/api/widgets.py").write_text(_API)
    for name, lines in _LINES.items():
        text = (folder / name).read_text()
        for known, new in lines:
            assert text.count(known) == 1
            text = text.replace(known, new + known)
        (folder / name).write_text(text)
    return folder
