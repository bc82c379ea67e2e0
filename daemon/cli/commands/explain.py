"""`encamp explain`: prints one entry of the reference."""

import difflib
import re
import textwrap

import click

from daemon.cli.framework import command, current_console
from daemon.cli.reference.entries import Entry, Page, Section
from daemon.cli.reference.pages import index
from daemon.model.errors import NotFound

_WIDTH = 100


@command(
    "explain",
    example="encamp explain task.template.change_mode\nencamp explain docker.cap_add\n"
    "encamp explain NOMAD_SECRETS_DIR\nencamp explain agent.client",
)
@click.argument("words", nargs=-1, required=True, metavar="NAME")
def explain(words: tuple[str, ...]) -> None:
    """Explain a block or key, an environment variable, a node attribute, a function or a command. Needs no agent.

    NAME is a path with dots, or its last parts. Everything that matches is shown.
    """
    wanted, known = ".".join(words).removeprefix("${").removesuffix("}"), list(index())
    # a block such as `restart` is allowed in several places, and is shown once
    found: dict[tuple[str, str, Entry | None], list[str]] = {}
    for path, page, section, entry in known:
        if _matches(path, wanted):
            found.setdefault((page.topic, section.title, entry), _lines(path, page, section, entry))
    if not found:
        parts = wanted.count(".") + 1
        near = difflib.get_close_matches(
            wanted, {".".join(path.split(".")[-parts:]) for path, *_ in known}, n=2
        )
        hint = f"did you mean {' or '.join(map(repr, near))}? " if near else ""
        raise NotFound(f"the reference has no entry {wanted!r}; {hint}`encamp help` lists its pages")
    current_console().lines([line for lines in found.values() for line in ("", *lines)][1:])


def _matches(path: str, wanted: str) -> bool:
    """Whether the path ends with the wanted name. A placeholder such as `<label>` matches any word."""
    if "<" not in path:
        return f".{path}".endswith(f".{wanted}")
    parts = re.sub(r"<\w+>", r"[\\w<>-]+", path.partition(".")[2].replace(".", r"[.]"))
    return re.fullmatch(parts.replace("attr[.]", "(attr[.])?"), wanted) is not None


def _lines(path: str, page: Page, section: Section, entry: Entry | None) -> list[str]:
    source = f"  More: encamp help {page.topic}"
    if entry is not None:
        where = path if page.column == "key" else f"{entry.name}  ({page.title}: {section.title})"
        return [*_entry(where, entry, ""), source]
    lines = [
        section.title if page.topic == "commands" else path,
        *(f"  {line}".rstrip() for part in section.doc.split("\n") for line in _wrapped(part, "") or [""]),
    ]
    return [
        *lines,
        "",
        *(line for each in section.entries for line in _entry(each.name, each, "  ")),
        "",
        source,
    ]


def _entry(name: str, entry: Entry, indent: str) -> list[str]:
    default = entry.default.replace("`", "")
    facts = [entry.type, default if default in ("", "required") else f"default: {default}"]
    head = f"{indent}{name}" + (f"  ({', '.join(filter(None, facts))})" if entry.type else "")
    return [head] if entry.doc.startswith("See [") else [head, *_wrapped(entry.doc, f"{indent}  ")]


def _wrapped(text: str, indent: str) -> list[str]:
    return textwrap.wrap(
        text, _WIDTH, initial_indent=indent, subsequent_indent=indent, break_on_hyphens=False
    )
