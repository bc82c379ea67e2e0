"""A job or another object of an HTTP request is read or refused, whatever its values are."""

import copy
import random
from contextlib import suppress

import msgspec
import pytest

from daemon.model.base import encode
from daemon.model.errors import InvalidInput
from daemon.model.scopes import Namespace, PoolLimits
from daemon.model.security.acl import Token
from daemon.nomad_json.job_input import read_job
from daemon.nomad_json.read import from_nomad, read_json
from daemon.nomad_json.write import to_nomad
from tests.support.casekit import case_files, parse_case

ODD = [
    None,
    True,
    -1,
    0,
    2**63 - 1,
    1.5,
    "",
    "x",
    "9999999999h",
    "0000-00-00T",
    [],
    [None],
    [[1]],
    {},
    {"a": None},
    {"Name": 1},
]


def places(value):
    for key in value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from places(value[key])


@pytest.mark.parametrize("count", [150, pytest.param(30_000, marks=pytest.mark.long)])
def test_odd_values(count):
    chance = random.Random(count)
    jobs = [parse_case(path).job for path in case_files("good")[:: 10 if count < 1000 else 1]]
    others = [
        Token(policies=("a",), create_time_ns=1),
        Namespace(name="a", node_pool_configuration=PoolLimits()),
    ]
    forms = [(type(each), read_json(msgspec.json.encode(to_nomad(each)))) for each in (*jobs, *others)]
    for _ in range(count):
        kind, form = copy.deepcopy(chance.choice(forms))
        holder, key = chance.choice(list(places(form)))
        holder[key] = chance.choice(ODD)
        with suppress(InvalidInput):
            read = read_job(form, []) if "TaskGroups" in form else from_nomad(form, kind, [])
            assert encode(read)
