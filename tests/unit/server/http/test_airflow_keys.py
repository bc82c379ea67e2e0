"""Airflow's provider drops a response that lacks one of these keys. tests/interop runs Airflow itself."""

import pytest
from msgspec.structs import replace

from daemon.model.tasks import EventType
from daemon.node.runner import task_events as events
from daemon.nomad_json.write import to_nomad
from tests.support.httpkit import HttpKit
from tests.support.serverkit import make_job

TEXTS = (
    "DownloadError DriverError DriverMessage FailedSibling GenericSource KillError KillReason RestartReason "
    "SetupError TaskSignal TaskSignalReason ValidationError VaultError"
)
UNSET = dict.fromkeys(TEXTS.split(), "") | {"DiskLimit": 0, "KillTimeout": 0, "StartDelay": 0}


@pytest.mark.parametrize(
    ("event", "filled"),
    [
        (events.started(1), {}),
        (events.driver_failure(1, "no image"), {"DriverError": "no image"}),
        (events.driver_note(1, "pulls"), {"DriverMessage": "pulls"}),
        (events.restarting(1, 5, "in policy"), {"RestartReason": "in policy", "StartDelay": 5}),
        (replace(events.restarting(1, 5, ""), details={"start_delay": "soon"}), {}),
        (events.not_restarting(1, "used up", fails=True), {"RestartReason": "used up"}),
        (events.restart_requested(1, "by a user"), {"RestartReason": "by a user"}),
        (events.killing(1, "SIGINT", 7, "drained"), {"KillReason": "drained", "KillTimeout": 7}),
        (events.signaling(1, "SIGHUP", "reload"), {"TaskSignal": "SIGHUP", "TaskSignalReason": "reload"}),
        (events.sibling_failed(1, "db"), {"FailedSibling": "db"}),
        (events.note(EventType.FAILED_DOWNLOAD, 1, "404"), {"DownloadError": "404"}),
        (events.note(EventType.SETUP_FAILURE, 1, "full"), {"SetupError": "full"}),
        (events.note(EventType.FAILED_VALIDATION, 1, "bad"), {"ValidationError": "bad"}),
    ],
)
def test_an_event_has_every_key_and_fills_those_of_its_type(event, filled):
    shown = to_nomad(event)
    assert {key: shown[key] for key in UNSET} == UNSET | filled


async def test_a_failed_placement_names_its_pool_even_without_nodes(kit):
    await kit.run_and_settle(make_job())
    evaluations = await HttpKit(kit).get("/v1/job/web/evaluations")
    failures = [metric for one in evaluations for metric in one.get("FailedTGAllocs", {}).values()]
    assert failures
    assert all((metric["NodePool"], metric["NodesAvailable"]) == ("default", {}) for metric in failures)
