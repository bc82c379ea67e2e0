"""Hours of alerts against the pure rules, and the bounds of the state."""

import pytest

from daemon.model.monitoring.alert import QUEUE_MAX, Alert, Message, Notifier, Silence, StoredNotifier
from daemon.model.storage.backup import BackupRepository, BackupTarget
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.volume import DynamicVolume
from daemon.server.controllers.alerts.cluster_conditions import of_schedules
from daemon.server.controllers.alerts.messages import own_ui_url
from daemon.server.controllers.alerts.rules import Grouping, Tracker
from daemon.state.commands import AlertsReport, NotifierPut
from daemon.state.state import State

S = 10**9
OPS = StoredNotifier(name="ops", spec=Notifier(name="ops"), create_time_ns=100 * S)


def messages(at, silences=(), undecided=()):
    """The statuses sent in three hours, and the records left. `at`: second -> the fields of the alert, or None."""
    tracker, grouping, said, sent = Tracker(), Grouping(), {}, []
    for now in range(100 * S, 10_800 * S, 5 * S):
        found = [] if (fields := at(now // S)) is None else [Alert(id="job/a/b", summary="", **fields)]
        tracker.update(found, said.values(), lambda alert: tracker.now_ns // S + 5 in undecided, now, now)
        news, is_more_coming = tracker.news(OPS, said, silences)
        said = {id_: each for id_, each in said.items() if id_ not in tracker.obsolete(OPS, said)}
        if grouping.is_complete({each.alert.id for each in news}, is_more_coming, now):
            said["job/a/b"], grouping = news[0], Grouping(sent_ns=now)
            sent.append(news[0].alert.status)
    return sent, len(said)


def event(second):
    return {"status": "event", "event_ns": second * S}


@pytest.mark.parametrize(
    ("at", "sent", "left"),
    [
        pytest.param(lambda t: {} if t % 100 < 40 else None, [], 0, id="short conditions"),
        pytest.param(lambda t: {} if t < 500 else None, ["firing", "resolved"], 0, id="one condition"),
        pytest.param(lambda t: {} if t % 20 < 10 else None, ["firing"], 1, id="a fast crash loop"),
        pytest.param(lambda t: {} if t % 10 else None, ["firing"], 1, id="seen every other time"),
        pytest.param(
            lambda t: {} if t % 200 < 100 else None,
            ["firing", "resolved"] * 2 + ["firing"],
            1,
            id="a slow one",
        ),
        pytest.param(
            lambda t: {"critical": 500 < t < 600}, ["firing"] * 3, 1, id="it gets worse, then better"
        ),
        pytest.param(lambda t: {"critical": t % 200 > 170}, ["firing"], 1, id="it is worse only for moments"),
        pytest.param(
            lambda t: {"critical": not 500 < t < 560}, ["firing"] * 2, 1, id="two outages in one alert"
        ),
        pytest.param(event, ["event"] * 6, 1, id="an OOM kill every 5 s"),
        pytest.param(lambda t: event(t) if t == 200 else None, ["event"], 1, id="the state forgets an event"),
        pytest.param(lambda t: event(50), [], 0, id="older than the notifier"),
    ],
)
def test_messages_in_three_hours(at, sent, left):
    assert messages(at) == (sent, left)


def test_a_replacement_that_never_serves_does_not_split_an_outage_in_two():
    starting = range(500, 800)
    assert messages(lambda t: {"critical": t not in starting}, undecided=starting) == (["firing"], 1)


def test_planned_work_does_not_join_two_short_conditions():
    def at(second):
        return {} if 200 <= second < 210 or 300 <= second < 330 else None

    assert messages(at, undecided=range(215, 300)) == ([], 0)


def test_an_event_stays_muted_after_its_silence():
    assert messages(lambda t: event(200), [Silence(pattern="job/a", until_ns=300 * S)]) == ([], 0)


def test_a_full_queue_drops_the_oldest_and_survives_a_snapshot():
    state = State()
    state.apply(1, NotifierPut(time_ns=1, spec=OPS.spec))
    for number in range(QUEUE_MAX + 3):
        message = Message(id=str(number), time_ns=1, alerts=(), counts={})
        state.apply(2 + number, AlertsReport(time_ns=1, name="ops", message=message))
    row = State.restore(state.snapshot().pieces()).table("notifiers").get("ops")
    assert (len(row.queue), row.queue[0].id, row.dropped) == (QUEUE_MAX, "3", 3)


def test_failed_and_overdue_backups():
    state, policy = State(), BackupPolicy(target="t", cron="@daily")
    own = {"namespace": "shop", "volume_name": "pg", "volume_id": "v", "snapshots": {"a": S}}
    for table, row in (
        ("backup_targets", BackupTarget(name="t", snapshot_interval_ns=S)),
        ("backup_repositories", BackupRepository(target="t", folder="state", error="denied")),
        ("backup_repositories", BackupRepository(target="t", folder="pg", **own)),
        ("volumes", DynamicVolume(id="v", name="pg", namespace="shop", node_id="n", backup=policy)),
    ):
        state.table(table).put(state.table(table).key_of(row), row)
    assert [each.id for each in of_schedules(state, 2 * S)] == ["cluster/state-backup/t"]
    late = list(of_schedules(state, 10**6 * S))[1]
    assert (late.id, late.namespace) == ("cluster/backup/shop/pg", "shop") and "overdue" in late.summary


def test_links_use_the_advertised_address():
    assert own_ui_url("https://0.0.0.0:4646", "[fd00::1]:4647", "m1") == "https://[fd00::1]:4646"
