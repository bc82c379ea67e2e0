"""The pages of the manual as text for a terminal. Pure, except that it reads the files.

The pages are those of docs/. An installed package contains them as `daemon/docs`.
"""

from __future__ import annotations

import re
from importlib.resources import files

#: folders in which each file is a topic.
_FOLDERS = ("", "manual", "reference")
_COMMENT = re.compile(r"^<!--.*-->\n\n", re.MULTILINE)
_LINK = re.compile(r"(?<!\w)\[([^\]]+)\]\(([^)\s]+)\)")


def pages() -> dict[str, str]:
    """The text of all pages by topic, sorted by topic."""
    root = files("daemon") / "docs"
    found = [page for folder in _FOLDERS for page in (root / folder).iterdir() if page.name.endswith(".md")]
    # `encamp help` prints an index of its own
    found = [page for page in found if page.name != "README.md"]
    found += [files("daemon") / name for name in ("CHANGELOG.md", "SECURITY.md")]
    texts = {page.name.removesuffix(".md").lower(): page.read_text("utf-8") for page in found}
    decisions = sorted(page.read_text("utf-8") for page in (root / "decisions").iterdir())
    texts["decisions"] = "\n#".join(["# Design decisions\n", *decisions])
    return dict(sorted(texts.items()))


def heading(text: str) -> str:
    """The title of a page."""
    return text.partition("\n")[0].lstrip("# ")


def without_links(text: str, topics: frozenset[str]) -> str:
    """A page without comments, and with its links replaced by text: the command that shows the other page, or the
    address."""

    def worded(link: re.Match[str]) -> str:
        label, target = link.groups()
        if ":" in target:
            return label if label in target else f"{label} ({target})"
        topic = target.partition("#")[0].rpartition("/")[2].removesuffix(".md")
        if "decisions/" in target:
            topic = "decisions"
        if topic not in topics:
            return label
        named = f"`encamp help {topic}`"
        return named if label.endswith(".md") else f"{label} ({named})"

    return _LINK.sub(worded, _COMMENT.sub("", text))
