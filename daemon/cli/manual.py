"""The pages of the manual as text for a terminal. Pure, except that it reads the files.

The pages are those of docs/. An installed package contains them as `daemon/docs`.
"""

import math
import re
from collections import Counter
from collections.abc import Mapping
from importlib.resources import files
from typing import NamedTuple

#: folders in which each file is a topic.
_FOLDERS = ("", "manual", "reference")
_COMMENT = re.compile(r"^<!--.*-->\n\n", re.MULTILINE)
_LINK = re.compile(r"(?<!\w)\[([^\]]+)\]\(([^)\s]+)\)")
#: former topics, and other words for a page.
ALIASES = {
    "service": "systemd",
    "secrets": "variables",
    "cron": "job-types",
    "launched-jobs": "job-types",
    "failures": "logs",
    "quarantine": "outages",
    "proxies": "services",
    "traefik": "services",
    "terraform": "api-clients",
    "notifications": "alerts",
    "canary": "updates",
    "docker": "containers",
    "recover": "recovery",
}
_FILLERS = frozenset(
    ["a", "an", "the", "to", "of", "in", "on", "for", "with", "how", "do", "i", "is", "my", "can", "what"]
)
#: they mention everything, and rarely say how to do it.
_SECONDARY = ("changelog", "decisions", "benchmarks", "commands", "http-routes", "compatibility")


class Hit(NamedTuple):
    """A section that has all words of a search, and its best line."""

    topic: str
    section: str
    line: str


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


def _stems(text: str) -> list[str]:
    words = re.findall(r"[a-z0-9]+", text.lower())
    return [re.sub(r"(?<=...)(ing|ies|ed|es|[esy])$", "", each) for each in words if each not in _FILLERS]


def topic_for(words: str, found: Mapping[str, str]) -> str | None:
    """The page that these words name, also in the singular or the plural."""
    names = ALIASES | {each: each for each in found}
    return names.get(words) or next(
        (topic for name, topic in names.items() if _stems(name) == _stems(words)), None
    )


def search(words: str, found: Mapping[str, str]) -> list[Hit]:
    """The best sections first: those that have the words in a heading, in one line, or often for their length."""
    wanted, scored = set(_stems(words)), []
    compounds = re.findall(r"\w+-\w+", words.lower())
    for topic, page in found.items() if wanted else ():
        for part in re.split(r"^(?=##+ )", _LINK.sub(r"\1", _COMMENT.sub("", page)), flags=re.MULTILINE):
            if (
                not all(each in part.lower() for each in (*wanted, *compounds))
                or not wanted <= (counts := Counter(_stems(part))).keys()
            ):
                continue
            line = max(
                part.splitlines()[1:],
                key=lambda each: (len(wanted.intersection(_stems(each))), bool(each)),
                default="",
            )
            score = sum(math.log(1 + counts[each] / (1 + counts.total() / 200)) for each in wanted)
            for weight, text in ((2, heading(part)), (1, heading(page)), (1, line)):
                score += weight * len(wanted.intersection(_stems(text)))
            scored.append(
                (-score / (2 if topic in _SECONDARY else 1), Hit(topic, heading(part), line.strip()))
            )
    return [hit for _, hit in sorted(scored)]
