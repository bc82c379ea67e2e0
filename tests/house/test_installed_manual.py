"""The manual and its examples work for a reader who has only the installed product."""

import re

from daemon.cli.commands.example import examples
from daemon.cli.manual import pages

#: these describe how encamp is developed and measured.
ABOUT_THE_SOURCE = {"benchmarks", "changelog", "decisions"}
CHECKOUT = re.compile(
    # pip fetches a subdirectory of a repository by itself
    r"(?<!#subdirectory=)contrib/"
    r"|\.venv|(?<!\()\bdocs/manual/|\]\(\.\./\.\./|\bmake (demo|cluster|test|bench|dist)\b|checkout of encamp"
    r"|source directory|pip install \.$"
)


def texts():
    yield from ((topic, text) for topic, text in pages().items() if topic not in ABOUT_THE_SOURCE)
    for example in examples().values():
        for path in (example, *example.rglob("*")):
            if path.is_file() and path.suffix != ".pyc":
                yield path.name, path.read_text()


def test_nothing_assumes_a_checkout():
    found = [
        f"{name}: {line}" for name, text in texts() for line in text.splitlines() if CHECKOUT.search(line)
    ]
    assert not found, "use `encamp example` or `encamp help`:\n" + "\n".join(found)


def test_the_examples_that_are_named_exist():
    named = {name for _, text in texts() for name in re.findall(r"encamp example ([a-z][\w.-]+)", text)}
    assert named and not named - examples().keys()
