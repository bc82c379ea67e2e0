"""Quota specifications in their three forms, and their mistakes."""

import json
import random
from contextlib import suppress

import pytest

from daemon.jobspec.quota_file import read_quota
from daemon.model.base import to_json
from daemon.model.errors import InvalidInput
from daemon.model.scheduling.quota import limit_faults
from tests.support.banks import bank
from tests.support.quotakit import quota

HCL = """name = "team"
limit {
  region = "global"
  region_limit {
    cpu        = 2500
    cores      = -1
    memory     = 1000
    memory_max = 2000
    device "nvidia/gpu" {
      count = 1
    }
  }
}
"""
TEAM = quota(cpu=2500, cores=-1, memory_mb=1000, memory_max_mb=2000, devices={"nvidia/gpu": 1})
API = to_json(TEAM, indent=2).decode()
_AMOUNTS = {
    "cpu": 2500,
    "cores": -1,
    "memory": 1000,
    "memory_max": 2000,
    "device": {"nvidia/gpu": {"count": 1}},
}
JSON = json.dumps({"name": "team", "limit": [{"region": "global", "region_limit": _AMOUNTS}]})
#: as Nomad prints it, with fields that limit nothing.
NOMAD = API.replace(
    '"CPU"', '"DiskMB": 0, "Networks": null, "Storage": {"VariablesMB": 0, "HostVolumesMB": 0}, "CPU"'
)
MIXED = API.replace('"Limits"', '"limit"').replace('"Region"', '"region"').replace('"Count"', '"COUNT"')


@pytest.mark.parametrize("text", [HCL, JSON, API, NOMAD, MIXED])
def test_every_form_gives_the_same_quota(text):
    assert read_quota(text, "q") == TEAM


@pytest.mark.parametrize(
    ("text", "old", "new", "line", "says"),
    [
        (HCL, "cores      = -1", "storage { variables = 5 }", 6, 'cannot enforce the block "storage"'),
        (HCL, 'region = "global"', "variables_limit = 5", 3, 'cannot enforce "variables_limit"'),
        (HCL, 'region = "global"', "", 2, "needs the name of its region"),
        (HCL, "memory  ", "memroy  ", 7, "no key"),
        (HCL, "2500", '"lots"', 5, "cpu"),
        (HCL, "count = 1", "", 9, "needs a count"),
        (HCL, "nvidia/gpu", "nvidia/", 9, "not the name of a device"),
        (HCL, "cores      = -1", 'device "nvidia/gpu" { count = 2 }', 9, "two limits"),
        (HCL, '"team"', '"a b"', 1, "not a valid quota name"),
        (HCL, 'name = "team"', "", 1, "needs a name"),
        (HCL + HCL[14:], "", "", 14, "has two limits"),
        (HCL + 'limit { region = "west" }', "", "", 14, "needs a region_limit"),
        (HCL + HCL[14:] * 64, "", "", 770, "at most 64 limits"),
        (API, '"CPU"', '"DiskMB"', 8, 'cannot enforce "DiskMB"'),
    ],
    ids=lambda value: str(value)[:16],
)
def test_a_mistake_is_reported_with_its_line(text, old, new, line, says):
    with pytest.raises(InvalidInput, match=rf"q:{line}:\d+: error: .*{says}"):
        read_quota(text.replace(old, new), "q")


@pytest.mark.parametrize("seed", bank([0], list(range(1, 100))))
def test_damaged_text_is_refused_or_valid(seed):
    rng = random.Random(seed)
    pieces = ("", "{", "}", "[", "]", '"', "null", "-", "1e999", "=", "\n", "\0", "[1]", "{}", "true", "${a}")
    for _ in range(100):
        text = rng.choice((HCL, JSON, API))
        for _ in range(rng.randrange(1, 3)):
            at = rng.randrange(len(text))
            text = text[:at] + rng.choice(pieces) + text[at + rng.randrange(8) :]
        with suppress(InvalidInput):
            assert not list(limit_faults(read_quota(text, "q")))
