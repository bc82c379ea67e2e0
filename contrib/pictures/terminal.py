"""Draws every screen of the terminal UI as a PNG, from a running cluster."""

import asyncio
import re
from functools import cache
from pathlib import Path

from PIL import Image, ImageDraw, ImageFont
from rich.style import Style

from contrib.pictures.small_cluster import Site
from daemon.cli.connection.settings import Settings
from tui.app import Tui

SIZES = ((80, 24), (120, 40), (200, 60))
_WIDTH, _HEIGHT = 8, 16
_JOB, _ALLOC, _NODE = "2 / =JOB enter", "3 / =JOB enter", "4 / =node1 enter"
#: name -> the keys from the overview. `=TEXT` types a text, and `~SECONDS` waits for measurements or a process.
SCREENS = {
    "overview": "~5",
    "jobs": "2",
    "job": f"{_JOB} enter ~2",
    "job-why": "1 enter tab tab",
    "job-allocations": f"{_JOB} enter tab",
    "job-status": f"{_JOB} enter tab tab tab",
    "job-evaluations": f"{_JOB} enter [",
    "job-deployments": f"{_JOB} enter tab tab tab tab",
    "job-versions": f"{_JOB} enter [ [ [ [",
    "job-definition": f"{_JOB} enter [ [ [",
    "job-usage": f"{_JOB} enter [ [",
    "job-environment": f"{_JOB} $",
    "job-logs": f"{_JOB} l ~2",
    "editor": f"{_JOB} e ~1 f3 ~3",
    "allocations": "3 u ~3",
    "allocation": f"{_ALLOC} enter ~5",
    "allocation-placement": f"{_ALLOC} enter tab",
    "tasks": f"{_ALLOC} t ~1",
    "logs": f"{_ALLOC} l ~2",
    "files": f"{_ALLOC} F",
    "file": f"{_ALLOC} F enter / =logs enter enter / =stdout.0 enter G enter ~2",
    "nodes": "4 ~3",
    "node": f"{_NODE} enter ~5",
    "node-allocations": f"{_NODE} enter tab",
    "node-drain": f"{_NODE} enter tab tab ~2",
    "node-attributes": f"{_NODE} enter [ [",
    "node-usage": f"{_NODE} enter [",
    "topology": "5 ~1 right right ~1",
    "evaluations": "6",
    "evaluation": "6 enter",
    "deployments": "7",
    "deployment": "7 enter",
    "servers": "8",
    "members": "8 tab",
    "events": "9 ~2",
    "services": "0",
    "service": "0 enter",
    "variables": "v",
    "variable": "v enter j enter",
    "volumes": ": =volumes enter",
    "volume": ": =volumes enter enter",
    "namespaces": ": =namespaces enter j",
    "pools": ": =pools enter j",
    "routes": ": =routes enter",
    "alerts": ": =alerts enter",
    "network": ": =network enter",
    "quotas": ": =quotas enter",
    "tokens": ": =tokens enter j",
    "token": ": =tokens enter j enter",
    "help": "?",
    "help-bindings": "? tab",
    "palette": "2 ctrl+p",
    "prompt": "2 : =job",
    "menu": f"{_JOB} m",
    "menu-pages": "p",
    "menu-namespaces": "n",
    "menu-regions": "@",
    "menu-connections": "C",
    "menu-since": f"{_JOB} l a",
    "stop": f"{_JOB} K",
    "stop-several": "2 space space K",
    "scale": f"{_JOB} S",
    "revert": f"{_JOB} B enter",
    "dispatch": "2 / =export enter I",
    "drain-deadline": "4 D",
    "drain": "4 D enter",
    "quit": "2 / =search enter ctrl+r y ctrl+q",
    "light": "T 3 ~1",
}


async def take(site: Site, directory: Path, wanted: str = "") -> None:
    """Write COLUMNSxLINES-NAME.png for each screen whose name matches `wanted`."""
    settings = Settings()
    settings.merge_environment(site.environment | {"ENCAMP_CONTEXT": "none"})
    app = Tui(settings)
    async with app.run_test(size=SIZES[-1], notifications=True) as pilot:
        for name in filter(re.compile(wanted).search, SCREENS):
            for step in SCREENS[name].replace("JOB", site.job).split():
                for key in () if step[0] == "~" else step[1:] if step[0] == "=" else [step]:
                    await pilot.press(key)
                await asyncio.sleep(float(step[1:]) if step[0] == "~" else 0.3)
                await _loaded(app)
            await asyncio.sleep(0.5)
            for columns, lines in SIZES:
                await pilot.resize_terminal(columns, lines)
                await pilot.pause(0.3)
                picture(app).save(directory / f"{columns}x{lines}-{name}.png", compress_level=1)
            app.clear_notifications()
            app.action_page("overview")
            await pilot.pause(0.2)


async def _loaded(app: Tui) -> None:
    """Wait until the server has answered what the page asks for."""
    for _ in range(200):
        if app.frame is not None and app.frame.serial == app.stream._spec.serial:
            return
        await asyncio.sleep(0.05)


def picture(app: Tui) -> Image.Image:
    """What a terminal would show."""
    image = Image.new("RGB", (app.size.width * _WIDTH, app.size.height * _HEIGHT))
    theme = app.ansi_theme
    update = app.screen._compositor.render_update(full=True, screen_stack=app._background_screens)
    for y, strips in enumerate(update.strips):  # type: ignore[union-attr]
        x = 0
        for text, given, _ in (segment for strip in strips for segment in strip):
            style = given or Style()
            front = style.color.get_truecolor(theme) if style.color else theme.foreground_color
            back = style.bgcolor.get_truecolor(theme, False) if style.bgcolor else theme.background_color
            front, back = (back, front) if style.reverse else (front, back)
            ink = tuple((a + b) // 2 for a, b in zip(front, back, strict=True)) if style.dim else front
            image.paste(back, (x, y * _HEIGHT, x + len(text) * _WIDTH, (y + 1) * _HEIGHT))
            for character in text:
                if character != " ":
                    image.paste(ink, (x, y * _HEIGHT), _glyph(character, bool(style.bold)))
                x += _WIDTH
    return image


@cache
def _glyph(character: str, is_bold: bool) -> Image.Image:
    """Terminals draw blocks and lines themselves, so that they fill their cells."""
    mask = Image.new("L", (_WIDTH, _HEIGHT))
    pen = ImageDraw.Draw(mask)
    if (eighths := " ▁▂▃▄▅▆▇█".find(character)) > 0:
        pen.rectangle((0, _HEIGHT - 2 * eighths, _WIDTH, _HEIGHT), 255)
    elif character in "▊│":
        pen.rectangle((0, 0, 5, _HEIGHT) if character == "▊" else (4, 0, 4, _HEIGHT), 255)
    else:
        pen.text((0, 0), character, 255, ImageFont.truetype(f"DejaVuSansMono{'-Bold' * is_bold}.ttf", 13))
    return mask
