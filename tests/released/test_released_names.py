"""Drivers and programs written for 0.6 go on working: all names are there and take the same arguments."""

import json
from enum import EnumType
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from tests.released.names import MODULES, offered

RELEASED = json.loads(Path(__file__).with_name("names.json").read_text())


def why_not(before: Any, after: Any) -> str:
    """Why a call of the release is none any more; "": it is."""
    if before is None:
        return ""
    if after is None:
        return "cannot be called"
    known = {name: (kind, optional) for name, kind, optional in after}
    names = [name for name, _, _ in before]
    by_place = [name for name, kind, _ in before if kind.startswith("POSITIONAL")]
    if [name for name, kind, _ in after if kind.startswith("POSITIONAL")][: len(by_place)] != by_place:
        return f"takes other arguments by place than {by_place}"
    for name, kind, optional in before:
        if name not in known or (kind == "KEYWORD_ONLY" and known[name][0] == "POSITIONAL_ONLY"):
            return f"takes no {name} any more"
        if optional and not known[name][1]:
            return f"needs {name} now"
    needed = [n for n, (kind, optional) in known.items() if not optional and not kind.startswith("VAR_")]
    return "".join(f"needs {name} now" for name in needed if name not in names)


@pytest.mark.parametrize("module", MODULES)
def test_what_was_offered_is_there(module: str) -> None:
    now = offered(module)
    broken = []
    for name, before in RELEASED[module].items():
        if name not in now:
            broken.append(f"{name} is gone")
            continue
        after = now[name]
        # Python declares how an enum is called, differently in each version
        if not isinstance(getattr(import_module(module), name), EnumType):
            broken.append(f"{name} {why}" if (why := why_not(before["call"], after["call"])) else "")
        for member, call in before["members"].items():
            if member not in after["members"]:
                broken.append(f"{name}.{member} is gone")
            elif why := why_not(call, after["members"][member]):
                broken.append(f"{name}.{member} {why}")
    assert not list(filter(None, broken))


def test_the_comparison_sees_what_breaks_a_caller() -> None:
    one, more = ["a", "POSITIONAL_OR_KEYWORD", False], ["b", "KEYWORD_ONLY", True]
    assert why_not([one], [one, more]) == "" == why_not(None, None)
    assert why_not([one, more], [one]) == "takes no b any more"
    assert why_not([one], [one, [*more[:2], False]]) == "needs b now"
    assert why_not([more], [[*more[:2], False]]) == "needs b now"
    assert "by place" in why_not([one], [["c", *one[1:]], one])
    assert why_not([one], None) == "cannot be called"
