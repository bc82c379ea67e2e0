"""Records a real `encamp deploy` for the README: `python -m contrib.pictures.recording`, as root with Docker and Caddy.

Theory: the command runs on a pseudo-terminal. Each line of its output becomes a line of an SVG, which appears at the
time at which it was printed. A viewer without animations shows all lines.
"""

import os
import pty
import subprocess
import sys
import tempfile
import textwrap
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from html import escape
from pathlib import Path
from typing import NamedTuple

from rich.console import Console
from rich.terminal_theme import DIMMED_MONOKAI
from rich.text import Text

from tests import ROOT
from tests.support.engine import new_engine
from tests.support.harness import Agent, environment
from tests.support.images import BUSYBOX
from tests.support.own_network import own_network

_PROJECT = f"""
    x-app: &app
      build: .
      init: true
    services:
      db:
        image: {BUSYBOX}
        init: true
        restart: unless-stopped
        command: sleep 9999
        volumes: ["data:/data"]
      migrate:
        <<: *app
        command: "true"
        depends_on: [db]
      web:
        <<: *app
        restart: unless-stopped
        command: httpd -fp 8000 -h /app
        depends_on:
          migrate: {{condition: service_completed_successfully}}
        x-encamp:
          route: {{host: shop.example.com, port: 8000, tls: cluster}}
    volumes:
      data:
"""
#: `cluster init` serves routes on these ports, and a development agent on others.
_INGRESS = "client {\n ingress {\n enabled = true\n http_port = 80\n https_port = 443\n }\n}\n"
_COLUMNS = 88
_CHARACTER_WIDTH, _LINE_HEIGHT, _MARGIN = 8.4, 19, 20
#: before the command starts, and before the recording repeats.
_LEAD_S, _REST_S = 1, 8


class Line(NamedTuple):
    time_s: float
    #: with its escape sequences.
    text: str


def _output(command: list[str], folder: Path, variables: dict[str, str]) -> Iterator[Line]:
    ours, theirs = pty.openpty()
    began_s = time.monotonic()
    with subprocess.Popen(
        command, cwd=folder, env=variables, stdin=theirs, stdout=theirs, stderr=theirs
    ) as process:
        os.close(theirs)
        # Linux reports the end of a terminal's output as an error
        with open(ours, newline="\n") as terminal, suppress(OSError):
            for text in terminal:
                # a progress bar is overwritten by what follows it
                yield Line(time.monotonic() - began_s, text.rstrip("\r\n").rpartition("\r")[2])
    if process.returncode:
        raise SystemExit(f"`encamp deploy` has exited with {process.returncode}")


def _without_build_log(output: Iterable[Line]) -> Iterator[Line]:
    """Docker's own output would fill most of the picture."""
    is_building = False
    for line in output:
        if "==>" in line.text:
            is_building = "Building" in line.text
            yield line
            if is_building:
                yield Line(line.time_s, "    ...")
        elif not is_building:
            yield line


def _record(directory: Path) -> list[Line]:
    """The output of the second deployment, which ships a changed file."""
    project = directory / "shop"
    project.mkdir()
    (project / "compose.yaml").write_text(textwrap.dedent(_PROJECT))
    (project / "Dockerfile").write_text(f"FROM {BUSYBOX}\nCOPY index.html /app/\n")
    with own_network(), new_engine() as engine:
        plugin = f'plugin "docker" {{\nconfig {{ endpoint = "{engine.endpoint}" }}\n}}'
        agent = Agent(directory / "agent", _INGRESS + plugin)
        try:
            agent.start()
            variables = environment() | {
                "ENCAMP_ADDR": f"ipc://{agent.socket}",
                "DOCKER_HOST": engine.endpoint,
            }
            variables |= {"TERM": "xterm", "COLUMNS": str(_COLUMNS)}
            variables.pop("NO_COLOR", None)
            for greeting in ("hello", "howdy"):
                (project / "index.html").write_text(greeting)
                lines = list(_output([sys.executable, "-m", "daemon.cli.main", "deploy"], project, variables))
        finally:
            agent.clean_up()
    return list(_without_build_log(lines))


def _spans(text: Text, console: Console) -> Iterator[str]:
    for content, style, _ in text.render(console):
        attributes = ""
        if style and style.color:
            attributes += f' fill="{style.color.get_truecolor(DIMMED_MONOKAI).hex}"'
        if style and style.bold:
            attributes += ' font-weight="bold"'
        yield f"<tspan{attributes}>{escape(content, quote=False)}</tspan>"


def _draw(output: list[Line]) -> str:
    console = Console(width=_COLUMNS)
    rows = [(0.0, Text.from_markup("[green]$[/] [bold]encamp deploy"))]
    for time_s, text in output:
        rows += [(_LEAD_S + time_s, row) for row in Text.from_ansi(text).wrap(console, _COLUMNS)]
    total_s = rows[-1][0] + _REST_S
    width, height = _COLUMNS * _CHARACTER_WIDTH + 2 * _MARGIN, len(rows) * _LINE_HEIGHT + 2 * _MARGIN
    styles, elements = [], []
    for number, (time_s, row) in enumerate(rows):
        styles.append(
            f"@keyframes k{number} {{ 0% {{ opacity: 0 }} {100 * time_s / total_s:.1f}% {{ opacity: 1 }} }}"
        )
        styles.append(f"#l{number} {{ animation: k{number} {total_s:.1f}s step-end infinite }}")
        y = _MARGIN + 14 + number * _LINE_HEIGHT
        spans = "".join(_spans(row, console))
        elements.append(f'<text id="l{number}" x="{_MARGIN}" y="{y}" xml:space="preserve">{spans}</text>')
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width:.0f} {height}" role="img">',
        "<title>encamp deploy builds an image, uploads it, runs the migration and replaces the service</title>",
        "<style>@media (prefers-reduced-motion: no-preference) {",
        *styles,
        "}</style>",
        f'<rect width="{width:.0f}" height="{height}" rx="8" fill="#0d1117"/>',
        '<g font-family="ui-monospace, Menlo, Consolas, monospace" font-size="14" fill="#e6edf3">',
        *elements,
        "</g></svg>\n",
    ]
    return "\n".join(parts)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work:
        (ROOT / "docs/images/deploy.svg").write_text(_draw(_record(Path(work))))
