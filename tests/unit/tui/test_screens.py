"""Every page of the terminal UI as it looks at two sizes. `ENCAMP_REWRITE=1` writes the screens again."""

import os
from pathlib import Path

import pytest

from tests.support.banks import sample
from tests.support.tuikit import seen, stage

pytestmark = pytest.mark.frames

SCREENS = Path(__file__).with_name("screens")
#: name -> the keys that lead there.
PAGES = {
    "overview": (),
    "jobs": ("2",),
    "job": ("2", "enter"),
    "job-why": ("2", "j", "enter", "tab", "tab"),
    "job-allocations": ("2", "enter", "tab"),
    "environment": ("2", "dollar_sign"),
    "allocations": ("3",),
    "allocation": ("3", "enter"),
    "logs": ("3", "l"),
    "nodes": ("4",),
    "node": ("4", "enter"),
    "topology": ("5",),
    "evaluations": ("6",),
    "deployments": ("7",),
    "servers": ("8",),
    "members-lan": ("8", "tab"),
    "members-wan": ("8", "tab", "tab"),
    "connections": ("C",),
    "services": ("0",),
    "events": ("9",),
    "evaluation": ("6", "enter"),
    "rollout": ("7", "enter"),
    "job-deployments": ("2", "enter", "tab", "tab", "tab", "tab"),
    "node-allocations": ("4", "enter", "tab"),
    "files": ("3", "F"),
    "editor": ("2", "e"),
    "regions": ("at",),
    "palette": ("ctrl+p",),
    "marked": ("2", "space", "j", "space"),
    "question-about-several": ("2", "space", "j", "space", "K"),
    "help": ("question_mark",),
    "menu": ("2", "m"),
    "question": ("2", "K"),
    "tasks": ("3", "t"),
    "variable": ("v", "enter", "j", "enter"),
}
#: the pages that one key opens.
_NEAR = [name for name, keys in PAGES.items() if len(keys) <= 1]
#: a longer way starts at the page of its first key, which saves drawing the overview.
FIRST_PAGES = {"2": "jobs", "3": "allocs", "4": "nodes", "6": "evals", "7": "deployments", "8": "servers"}


@pytest.mark.parametrize(("columns", "lines"), sample([(80, 24)], [(120, 40)]))
@pytest.mark.parametrize("name", sample(_NEAR, [name for name in PAGES if name not in _NEAR]))
async def test_a_page_looks_as_it_did(name, columns, lines):
    first, keys = "overview", PAGES[name]
    if len(keys) > 1 and keys[0] in FIRST_PAGES:
        first, keys = FIRST_PAGES[keys[0]], keys[1:]
    async with stage((columns, lines), first=first) as hands:
        await hands.press(*keys)
        found = seen(hands.app)
    path = SCREENS / f"{name}-{columns}x{lines}.txt"
    if os.environ.get("ENCAMP_REWRITE"):
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"{found}\n")
    assert f"{found}\n" == path.read_text()
