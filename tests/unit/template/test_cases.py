"""What the original engine makes of 545 templates, and what this one makes of them."""

import json
from pathlib import Path

import pytest

from daemon.template import envfile
from daemon.template.faults import TemplateFault, Waits
from daemon.template.render import DENIED, Options, read, render
from tests.support.template_sources import Data

CASES = json.loads(Path(__file__).with_name("cases.json").read_text())

#: cases that are better done otherwise: name -> (what comes of them, why).
OTHERWISE = {
    "svc-is-not-nomad": ({"output": "xxx"}, "files written for Consul find the services that there are"),
    "nv-item-to-string-function": (
        {"output": "\nCARLA"},
        "an item counts as its text where a string is needed",
    ),
    "nv-item-eq-string": ({"output": "yes"}, "an item is compared as its text"),
    "sprig-now-absent": ({"output": "a\n2026-03-04 17:06:07 +0000 UTC"}, "the time of the render is known"),
    "secret-absent": (
        {"error": {"kind": "blocked", "line": None, "waits_for": ["vault.read(kv/none)"]}},
        "a task waits for a secret as it does for a variable, and is not ended",
    ),
    "run-error-beats-missing-data": (
        {"error": {"kind": "blocked", "line": None, "waits_for": ["kv.block(k/one)"]}},
        "an error may come from the data that is missing, so it counts when all of it is there",
    ),
}


def made(case, directory):
    """The outcome in the words of the cases."""
    given = case["options"]
    options = Options(
        left=given.get("left_delimiter", ""),
        right=given.get("right_delimiter", ""),
        strict=given.get("error_on_missing_key", False),
        denied=given.get("function_denylist", DENIED),
    )
    text = case["template"]
    try:
        found = {"output": render(read(text, options), Data(case["inputs"], directory), options)}
        text = found["output"]
        if given.get("env_template"):
            found["env_vars"] = envfile.parse(text)
        return found
    except Waits as waits:
        return {"error": {"kind": "blocked", "line": None, "waits_for": list(waits.names)}}
    except TemplateFault as fault:
        assert fault.explain(text, "x").startswith(f"x:{fault.line(text)}:")
        return {"error": {"kind": fault.kind, "line": fault.line(text)}}


def wanted(case):
    if case["name"] in OTHERWISE:
        return OTHERWISE[case["name"]][0]
    if "output_if_data_ready" in case:
        return {"output": case["output_if_data_ready"]}
    return {key: case[key] for key in ("output", "error", "env_vars") if key in case}


@pytest.mark.parametrize("case", CASES, ids=[case["name"] for case in CASES])
def test_a_template_gives_the_same_text(case, tmp_path):
    assert made(case, tmp_path) == wanted(case)
