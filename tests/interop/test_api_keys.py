"""Every route that Nomad has too sends all of Nomad's keys, with their JSON types."""

import re

import pytest

from daemon.http.route import PARAMETER
from daemon.http.routes import all_routes
from tests.interop.api_tour import Api, tour
from tests.interop.real_nomad import NO_ENGINES, NODE, NOMAD, needs_nomad, nomad_agent
from tests.support.csikit import Storage, strict_plugin
from tests.support.json_shapes import Reference

pytestmark = [pytest.mark.long, needs_nomad, pytest.mark.timeout(1200)]

NOMAD_CONFIG = """
server {
  oidc_issuer = "http://issuer.test"
  encrypt     = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="
}
telemetry { publish_allocation_metrics = true }
vault {
  enabled = true
  address = "http://127.0.0.1:1"
}
client {
  host_volume "static" { path = "/usr/share" }
  host_network "inner" { interface = "lo" }
}
"""
ENCAMP_CONFIG = """
key_file = "%s"
acl { enabled = true }
telemetry { prometheus_metrics = true }
server { oidc_issuer = "http://issuer.test" }
client {
  cpu_total_compute = 8000
  host_volume_roots = ["%s"]
  host_volume "static" { path = "/usr/share" }
  host_network "inner" { interface = "lo" }
}
"""
#: objects whose keys are data.
MAPS = {
    *("Pids", "ControllerJobs", "NodeJobs"),
    *(
        "Meta",
        "Static",
        "Dynamic",
        "Attributes",
        "Details",
        "Drivers",
        "Labels",
        "Env",
        "Tags",
        "Keys",
        "Tasks",
    ),
    *(
        "Scores",
        "ClassEligibility",
        "ConstraintFiltered",
        "DimensionExhausted",
        "NodesAvailable",
        "HostVolumes",
    ),
}
#: reason -> the routes that the tour leaves out, without their methods unless these matter.
NOT_COMPARED = {
    "only encamp has it": r"""
        acl/check alerts(/.*)? notifiers?(/.*)? openapi.json routes?(/.*)? ingress(/.*)? encamp/.* backup/.* connect/.*
        job/{}/(why|failures|usage|failure-usage|recommend|restart|rollout) node/{}/usage client/allocation/{}/traffic
        operator/(keys|key/{}|rebalance.*|audit|ca|ca/rotate|join-tokens|join-token/{})
        volume/host/{}/(restore|move|backup|cancel|accept|confirm) volumes/(release|summaries)
        network registry/logins? job/{}/(env|env/reveal|files/reveal)""",
    "only Nomad Enterprise has it": "quotas? quota/.* quota-usages deployment/unblock/{}",
    "encamp refuses it with status 501": r"DELETE\sevaluations acl/identity/client-introduction-token",
    "its body is an archive": "operator/snapshot",
    "it has no body, and needs a second server": "operator/raft/peer",
    "it has no body, and needs a container with the volume; see test_nomad_csi.py": "volume/csi/{}/detach",
}
#: topics of Nomad's events that encamp lacks.
OTHER_TOPICS = {"CSIVolume", "CSIPlugin"}
#: pattern of "ROUTE PATH PROBLEM" -> why that difference stays.
ACCEPTED = {
    r"GET agent/self \.(config|stats)\..*": "each program shows its own settings and statistics",
    r".*\.Tasks\[\]\.Config\.image is missing": "Nomad adds a task for Envoy to a job with a sidecar",
    r".*\.(TaskLifecycles|ResourcesExhausted|PlanAnnotations|Topology|Allocation\.Job) is null, .*": (
        "encamp does not have it there, and null is Nomad's zero value"
    ),
    r"GET (event/stream|allocations) .*Resources(\.Shared)?\.Networks\[\]\.DNS is null, .*": (
        "only the job has it, and events and lists do not load the job"
    ),
    r"GET event/stream .*\.(AuthMethod\.Config|RulesJSON) is null, .*": "events carry less than the object",
}
#: the keys of a task's event that only some types fill.
EVENT_KEYS = "DownloadError DriverError FailedSibling KillTimeout RestartReason StartDelay TaskSignal"


@pytest.fixture(scope="module", autouse=True)
def built_plugin():
    """The build downloads Go modules, so it must come before a test enters its network namespace."""
    strict_plugin()


def unaccounted_routes(compared):
    """The routes of encamp that are neither compared nor listed, or both."""
    patterns = " ".join(NOT_COMPARED.values()).replace("{}", r"\{\}").split()
    listed = re.compile(rf"(\w+ )?({'|'.join(patterns)})")
    for route in all_routes():
        path = PARAMETER.sub("{}", route.path).removeprefix("/v1/")
        name = f"{route.method} {path}" + (f"?{route.flag}" if route.flag else "")
        is_left_out = bool(listed.fullmatch(name)) or route.summary.startswith("Not implemented (501)")
        if is_left_out == (name in compared):
            yield name


def problems(of_nomad, of_encamp):
    for batch in of_nomad["GET event/stream"]:
        batch["Events"] = [event for event in batch["Events"] if event["Topic"] not in OTHER_TOPICS]
    reference = Reference(of_nomad, MAPS)
    for route, expected in of_nomad.items():
        # no client reads a body where Nomad sends none
        if any(body != "" for body in expected):
            for path, problem in reference.differences(expected, of_encamp[route]):
                line = f"{route} {path} {problem}"
                if not any(re.fullmatch(pattern, line) for pattern in ACCEPTED):
                    yield line


def filled_event_keys(responses):
    allocs = (alloc for listing in responses["GET node/{}/allocations"] for alloc in listing)
    states = (state for alloc in allocs for state in (alloc.get("TaskStates") or {}).values())
    events = [event for state in states for event in state["Events"] or ()]
    return {(event["Type"], key) for event in events for key in EVENT_KEYS.split() if event[key]}


def toured(url, folder):
    (folder / "known").mkdir(parents=True)
    api = Api(url)
    tour(api, Storage(folder / "storage"), str(folder / "known"), port=4000)
    return api.responses


def test_every_response_has_the_keys_of_nomads(make_agent, tmp_path):
    with nomad_agent(NODE, NOMAD_CONFIG):
        of_nomad = toured(NOMAD, tmp_path / "of-nomad")
    keys, folder = tmp_path / "keys", tmp_path / "of-encamp"
    agent = make_agent(ENCAMP_CONFIG % (keys / "cluster.key", folder) + NO_ENGINES)
    agent.run("operator", "keygen", str(keys))
    agent.start()
    of_encamp = toured(
        re.findall(r"HTTP API listening on (http://[\d.:]+)", agent.log.read_text())[-1], folder
    )

    assert list(unaccounted_routes(of_nomad)) == []
    assert "\n".join(problems(of_nomad, of_encamp)) == ""
    assert filled_event_keys(of_nomad) - filled_event_keys(of_encamp) == set()
