"""Derives the site's navigation from the tables of docs/README.md, so that pages are sorted in one place. Pure.

Theory: each `##` heading is a section. A row whose first cell is a link adds that page to the section. Any other row is
a group of the pages in its second cell. A page belongs to the first row that links to it as a whole, without an anchor.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

_LINK = re.compile(r"\[([^\]]+)\]\(([^)#\s]+)\)")


class Page(NamedTuple):
    title: str
    #: relative to the index.
    path: str


class Group(NamedTuple):
    title: str
    paths: list[str]


class Section(NamedTuple):
    title: str
    entries: list[Page | Group]


def _rows(text: str) -> Iterator[list[str]]:
    for line in text.splitlines():
        if line.startswith("|") and "](" in line:
            yield [cell.strip() for cell in line.strip("|").split("|")]


def sections(index: str) -> list[Section]:
    placed: set[str] = set()
    navigation = []
    for text in index.split("\n## ")[1:]:
        section = Section(text.partition("\n")[0], [])
        for first_cell, second_cell, *_ in _rows(text):
            if link := _LINK.fullmatch(first_cell):
                section.entries.append(Page(*link.groups()))
                placed.add(link[2])
                continue
            paths = [path for _, path in _LINK.findall(second_cell) if path not in placed]
            section.entries.append(Group(first_cell[0].upper() + first_cell[1:], paths))
            placed.update(paths)
        navigation.append(section)
    return navigation
