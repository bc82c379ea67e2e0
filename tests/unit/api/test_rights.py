"""What the rules of policies grant, alone and together."""

import fnmatch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from daemon.api.rights import Rights, needed, variable_name
from daemon.model.security.acl import ParsedPolicy, Rule, Workload
from daemon.model.security.capabilities import ALL, KIND_OF, KINDS
from tests.support.aclkit import parsed

READ = """host-volume-read list-jobs read-job read-job-scaling read-services csi-list-volume csi-read-volume
list-scaling-policies read-scaling-policy parse-job read-intentions"""
SUBMIT = """delete-service-registration deregister-job evaluate-job fail-deployment force-periodic-job pause-deployment
    plan-job promote-deployment purge-job register-job revert-job scale-job set-alloc-health-deployment stable-job
    tag-job-version unblock-deployment"""


def rights(*texts, **more):
    return Rights(policies=[parsed(text, f"p{number}") for number, text in enumerate(texts)], **more)


@pytest.mark.parametrize(
    ("rule", "granted"),
    [
        ('policy = "read"', READ),
        (
            'policy = "scale"',
            "list-scaling-policies read-job-scaling read-scaling-policy scale-job "
            "read-job read-services csi-list-volume csi-read-volume",
        ),
        ('capabilities = ["list-jobs"]', "list-jobs csi-list-volume"),
        ('policy = "deny"\ncapabilities = ["read-job"]', ""),
        (
            'policy = "write"',
            f"{READ} {SUBMIT} alloc-exec alloc-lifecycle dispatch-job host-volume-create list-fs read-fs read-logs "
            "write-intentions csi-mount-volume csi-write-volume",
        ),
        ('policy = "read"\ncapabilities = ["read-logs"]', f"{READ} read-logs"),
        ('capabilities = ["submit-job"]', f"{SUBMIT} parse-job"),
        ('capabilities = ["purge-job"]', "deregister-job purge-job"),
        ('capabilities = ["read-fs"]', "list-fs read-fs read-logs"),
        ('capabilities = ["csi-register-plugin", "sentinel-override"]', "csi-register-plugin"),
    ],
)
def test_what_a_namespace_rule_grants(rule, granted):
    found = rights(f'namespace "a" {{\n{rule}\n}}')
    assert found.in_namespace("a") == sorted(granted.split())
    assert found.in_namespace("b") == [] and not found.has_any("b")


_READ = """list-jobs parse-job read-job csi-list-volume csi-read-volume read-job-scaling list-scaling-policies
read-scaling-policy host-volume-read read-intentions"""
#: Nomad's, and the intentions of encamp's service mesh.
SHORTHANDS = {
    "namespace": {
        "read": _READ,
        "write": f"""{_READ} scale-job submit-job dispatch-job read-logs read-fs alloc-exec alloc-lifecycle
            csi-mount-volume csi-write-volume submit-recommendation host-volume-create write-intentions""",
        "scale": "list-scaling-policies read-scaling-policy read-job-scaling scale-job read-job submit-recommendation",
    },
    "variables": {},
    "node_pool": {"read": "read", "write": "read write delete"},
    "host_volume": {"read": "mount-readonly", "write": "mount-readonly mount-readwrite"},
    "plugin": {"list": "list", "read": "read", "write": "write"},
    **{
        kind: {"read": "read", "write": "write"}
        for kind in ("node", "agent", "operator", "quota", "sentinel")
    },
}


def test_all_shorthands():
    found = {
        kind: {name: set(words) for name, words in each.shorthands.items()} for kind, each in KINDS.items()
    }
    assert found == {
        kind: {name: set(words.split()) for name, words in each.items()} for kind, each in SHORTHANDS.items()
    }


def test_a_stored_policy_gains_no_right_from_a_newer_reading_of_its_text():
    words = ("list-jobs", "read-job-scaling", "scale-job")
    text = 'namespace "a" {\npolicy = "scale"\ncapabilities = ["list-jobs"]\n}'
    stored = ParsedPolicy(name="p", rules=text, parsed=(Rule(kind="namespace", name="a", words=words),))
    assert Rights(policies=[stored]).in_namespace("a") == sorted(words)


def test_every_capability_but_management_can_be_granted():
    assert ALL - set(KIND_OF) == {"cluster:manage", "self:read", "status:read"}
    assert len(KINDS["namespace"].words) == 52, (
        "those of Nomad, besides deny, one each for silences and forwards, two for intentions, four for volumes"
    )


def test_the_closest_label_decides_alone():
    found = rights(
        'namespace "*" { policy = "read" }\nnamespace "prod-*" { policy = "deny" }',
        'namespace "prod-api" { capabilities = ["read-logs"] }\nnamespace "prod-*-db" { policy = "scale" }',
    )
    assert found.has("read-job", "dev") and not found.has_any("prod-web")
    assert found.in_namespace("prod-api") == ["read-logs"]
    assert found.has("scale-job", "prod-eu-db")


def test_equal_labels_are_merged_and_deny_wins():
    logs, jobs = (
        'namespace "a" { capabilities = ["read-logs"] }',
        'namespace "a" { capabilities = ["list-jobs"] }',
    )
    assert rights(logs, jobs).in_namespace("a") == ["csi-list-volume", "list-jobs", "read-logs"]
    assert rights(logs, 'namespace "a" { policy = "deny" }', jobs).in_namespace("a") == []
    assert not rights('node { policy = "write" }', 'node { policy = "deny" }').has("node:read")


@given(st.text("ab*", min_size=1, max_size=7), st.text("ab", min_size=1, max_size=7))
def test_patterns_match_like_those_of_files(pattern, name):
    policy = ParsedPolicy(name="p", parsed=(Rule(kind="namespace", name=pattern, words=("read-job",)),))
    assert Rights(policies=[policy]).has("read-job", name) == fnmatch.fnmatchcase(name, pattern)


def test_a_pattern_of_many_stars_takes_no_time():
    assert not rights(f'namespace "{"a*" * 60}b" {{ policy = "read" }}').has("read-job", "a" * 10_000)


VARIABLES = """namespace "*" {
  variables {
    path "app/*"      { capabilities = ["read", "write"] }
    path "app/secret" { capabilities = ["deny"] }
    path "*"          { capabilities = ["list"] }
  }
}
namespace "closed" { policy = "deny" }
"""


@pytest.mark.parametrize(
    ("namespace", "path", "granted"),
    [
        ("a", "app/db", "list read write"),
        ("a", "app/secret", ""),
        ("a", "other", "list"),
        ("closed", "app/db", ""),
    ],
)
def test_paths_of_variables(namespace, path, granted):
    found, words = rights(VARIABLES), ("destroy", "list", "read", "write")
    assert [
        word for word in words if found.has_variable(f"{word}-variables", namespace, path)
    ] == granted.split()


def test_a_task_has_its_own_variables_and_services_without_a_policy():
    task = Workload(namespace="a", job_id="web", group="g", task="t")
    own = rights(workload=task)
    assert own.has_variable("read-variables", "a", "nomad/jobs/web/g") and own.has("read-services", "a")
    assert own.has_variable("read-variables", "a", "shared", ["web"])
    for refused in (
        ("write-variables", "a", "nomad/jobs/web"),
        ("read-variables", "a", "nomad/jobs/other"),
        ("read-variables", "b", "nomad/jobs/web"),
        ("read-variables", "b", "shared", ["web"]),
    ):
        assert not own.has_variable(*refused), refused
    assert not own.has("read-services", "b") and not own.has("read-job", "a")
    star = rights(workload=Workload(namespace="a", job_id="*"))
    assert not star.has_variable("read-variables", "a", "nomad/jobs/web")
    denied = 'namespace "a" {\nvariables {\npath "nomad/jobs/web" { capabilities = ["deny"] }\n}\n}'
    assert not rights(denied, workload=task).has_variable("read-variables", "a", "nomad/jobs/web")


def test_reasons_name_the_rule_and_its_line():
    found = rights(VARIABLES, '\n\nnamespace "team-*" { policy = "read" }')
    assert (
        found.reason("read-job", "team-a")
        == """the rule namespace "team-*" of policy 'p1' (line 3) grants it"""
    )
    assert found.reason("read-logs", "team-a").endswith(
        "(line 3) is the closest match, and does not grant it"
    )
    assert found.reason("read-variables", variable_name("a", "app/secret")).endswith("(line 4) denies it")
    assert found.reason("node:read") == "no rule of its policies (p0, p1) matches"


def test_needs_are_said_in_the_words_of_policies():
    assert needed("register-job", "a") == "the capability register-job or submit-job in namespace 'a'"
    assert needed("read-services", "a") == "the capability read-job in namespace 'a'"
    assert needed("node:write") == 'the rule node { policy = "write" }'
    assert needed("read-variables", variable_name("a", "x")) == (
        "the capability read for the variable 'x' in namespace 'a'"
    )
    assert all(needed(capability, "a") for capability in ALL)
