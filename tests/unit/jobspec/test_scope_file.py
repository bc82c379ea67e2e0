"""The files of namespaces and node pools."""

import json
import re
from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.jobspec.rules.restricted import ALLOWED
from daemon.jobspec.scope_file import read_namespace, read_pool
from daemon.model.base import to_json, to_plain
from daemon.model.errors import InvalidInput
from daemon.model.scopes import Capabilities, Namespace, NodePool, PoolLimits, PoolSchedulerConfig
from tests.support.banks import examples
from tests.support.harness import ROOT

NAMESPACE = b"""name = "web"
quota = "small"
restricted = true
allowed_devices = ["nvidia/gpu/Tesla T4"]
allowed_plugin_drivers = ["vm"]
meta { Name = "x" }
capabilities {
  enabled_task_drivers   = ["docker"]
  disabled_network_modes = ["cni/flat"]
}
node_pool_config {
  default = "gpu"
  allowed = []
}
vault { default = "other" }
"""
POOL = b"""node_pool "gpu" {
  require_join_key = true
  node_identity_ttl = "24h"
  scheduler_config { memory_oversubscription_enabled = false }
}
"""
WEB = Namespace(
    name="web",
    quota="small",
    restricted=True,
    allowed_devices=("nvidia/gpu/Tesla T4",),
    allowed_plugin_drivers=("vm",),
    meta={"Name": "x"},
    capabilities=Capabilities(enabled_task_drivers=("docker",), disabled_network_modes=("cni/flat",)),
    node_pool_configuration=PoolLimits(default="gpu", allowed=()),
)
GPU = NodePool(
    name="gpu",
    require_join_key=True,
    scheduler_configuration=PoolSchedulerConfig(memory_oversubscription_enabled=False),
)
FILES = [(read_namespace, NAMESPACE, WEB), (read_pool, POOL, GPU)]


@pytest.mark.parametrize(("read", "text", "expected"), FILES)
def test_hcl_and_the_printed_json_say_the_same(read, text, expected):
    spec, (warning,) = read(text, "f")
    assert spec == expected and "has no effect" in warning.summary
    assert read(to_json(spec), "f") == (expected, ())


@pytest.mark.parametrize(
    ("read", "text", "said"),
    [
        (read_namespace, 'name = "a b"', 'invalid name "a b"'),
        (read_namespace, "", 'invalid name ""'),
        (read_namespace, 'name = "a"\nrestrictd = true', "f:2"),
        (read_namespace, '{"Name": "a", "Capabilities": {"EnabledDrivers": ["x"]}}', "EnabledDrivers"),
        (read_namespace, '{"Name": "a", "Restricted": true, "restricted": false}', "given twice"),
        (
            read_namespace,
            'name = "a"\ncapabilities { disabled_network_modes = ["hots"] }',
            "not a network mode",
        ),
        (read_namespace, 'name = "a"\nnode_pool_config { denied = ["def*"] }', "jobs that name no pool"),
        (read_namespace, 'name = "a"\nnode_pool_config {\nallowed = []\ndenied = ["b"]\n}', "together"),
        (read_pool, 'node_pool "all" {}', "built in"),
        (read_pool, 'node_pool "a" {}\nnode_pool "b" {}', "one node_pool block"),
        (
            read_pool,
            'node_pool "a" {\nscheduler_config { scheduler_algorithm = "best" }\n}',
            "binpack or spread",
        ),
    ],
)
def test_mistakes_are_named(read, text, said):
    with pytest.raises(InvalidInput, match=said):
        read(text.encode(), "f")


def test_the_examples_of_the_manual_are_valid():
    page = (ROOT / "docs/manual/namespaces.md").read_text()
    files = dict(re.findall(r"^```hcl (\w+)\n(.*?)^```$", page, re.MULTILINE | re.DOTALL))
    assert read_namespace(files["namespace"].encode(), "f")[0].restricted
    assert read_pool(files["pool"].encode(), "f")[0].require_join_key
    assert [
        key
        for driver in ("exec", "java", "docker", "podman")
        for key in ALLOWED[driver]
        if f"`{key}`" not in page
    ] == []


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=3),
    lambda inner: (
        st.lists(inner, max_size=2) | st.dictionaries(st.sampled_from(["Default", "Allowed", "x"]), inner)
    ),
    max_leaves=4,
)


@settings(max_examples=examples(40, 5000), deadline=None)
@given(st.sampled_from(FILES), st.data())
def test_a_damaged_file_is_read_or_refused(file, data):
    read, text, spec = file
    start = data.draw(st.integers(0, len(text)))
    cut = text[:start] + data.draw(st.binary(max_size=3)) + text[start + data.draw(st.integers(0, 20)) :]
    plain = to_plain(spec)
    wrong = json.dumps({**plain, data.draw(st.sampled_from(list(plain))): data.draw(VALUES)}).encode()
    for each in (cut, wrong):
        with suppress(InvalidInput):
            assert type(read(each, "f")[0]) is type(spec)
