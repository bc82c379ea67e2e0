"""Policies in HCL and JSON, and their mistakes."""

import json
import random

import pytest

from daemon.jobspec.policy_file import RULES_MAX, read_policy
from daemon.model.errors import InvalidInput

WHOLE = """namespace "shop-*" {
  policy       = "read"
  capabilities = ["read-logs"]
  variables {
    path "app/*" { capabilities = ["read"] }
  }
}
namespace { policy = "deny" }
node_pool "gpu" { policy = "read" }
host_volume "data-*" { policy = "write" }
node { policy = "read" }
agent { policy = "deny" }
operator { capabilities = ["snapshot-save"] }
quota { policy = "write" }
plugin { policy = "list" }
"""


def test_every_kind_of_rule():
    assert [(rule.line, str(rule), rule.words[-1]) for rule in read_policy(WHOLE, "p")] == [
        (1, 'namespace "shop-*"', "read-logs"),
        (5, 'path "app/*" in namespace "shop-*"', "read"),
        (8, 'namespace "default"', "deny"),
        (9, 'node_pool "gpu"', "read"),
        (10, 'host_volume "data-*"', "mount-readwrite"),
        (11, "node", "read"),
        (12, "agent", "deny"),
        (13, "operator", "snapshot-save"),
        (14, "quota", "write"),
        (15, "plugin", "list"),
    ]


@pytest.mark.parametrize(
    "text",
    [
        json.dumps(
            {
                "namespace": {"a": {"variables": {"path": {"x": {"capabilities": ["read"]}}}}},
                "node": {"policy": "read"},
            }
        ),
        'namespace a {\n variables { path "x" { capabilities = ["read"] } }\n}\nnode = { policy = "read" }\n"agent" {}',
    ],
)
def test_json_and_the_classic_dialect(text):
    found = {str(rule): rule.words for rule in read_policy(text, "p")}
    assert (found['path "x" in namespace "a"'], found["node"]) == (("read",), ("read",))


@pytest.mark.parametrize(
    ("text", "place", "words"),
    [
        ('namespace "a" {\n  policy = "admin"\n}', "p:2:12", "'admin' is not a policy of namespace"),
        ('namespace "a" {\n\n  capabilities = ["read-jobs"]\n}', "p:3:18", "read-job"),
        ('node {\n  capabilities = ["read"]\n}', "p:2:3", 'has no key "capabilities"'),
        ('\nnamespaces "a" {}', "p:2:1", 'has no block "namespaces"'),
        ('namespace "a b" {}', "p:1:11", "cannot match a namespace"),
        ('namespace "a" {\nvariables {\npath "/x" {}\n}\n}', "p:3:6", "without a slash"),
        ('node {}\nnode { policy = "read" }', "p:2:1", "only one block"),
        ('namespace "a" {', "p:1:", ""),
        ("# nothing", "p:1:1", "has 0"),
        ("\0", "p:1:1", "not text"),
    ],
)
def test_a_mistake_is_refused_with_its_line(text, place, words):
    with pytest.raises(InvalidInput) as caught:
        read_policy(text, "p")
    assert place in str(caught.value) and words in str(caught.value)


def test_the_number_of_rules_is_limited():
    with pytest.raises(InvalidInput, match=f"this one has {RULES_MAX + 1}"):
        read_policy(json.dumps({"namespace": {f"n{each}": {} for each in range(RULES_MAX + 1)}}), "p")


@pytest.mark.parametrize("count", [100, pytest.param(5000, marks=pytest.mark.long)])
def test_damaged_policies_are_read_or_refused(count):
    chance = random.Random(count)
    pieces = [
        '"',
        "{",
        "}",
        "[",
        "]",
        "=",
        "\n",
        "*",
        "${",
        "null",
        "1",
        '"x"',
        "path",
        "variables",
        "namespace",
        "",
    ]
    for _ in range(count):
        text = WHOLE
        for _ in range(chance.randint(1, 3)):
            at = chance.randrange(len(text))
            text = text[:at] + chance.choice(pieces) + text[at + chance.choice((0, 1, 6, 20)) :]
        try:
            assert read_policy(text, "p")
        except InvalidInput as error:
            assert "p:" in str(error), text
