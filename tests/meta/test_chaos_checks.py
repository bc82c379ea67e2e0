"""The checks of `make chaos` on invented timelines: each reports what it should, and nothing else."""

import itertools
import sys
from unittest.mock import Mock

import pytest

from tests.chaos import alerts, audits, checks, play, report
from tests.chaos.play import Result
from tests.chaos.programs import Crash, Failure, Refusal, run
from tests.chaos.rounds import ACTIONS, ENDURANCE, RECIPES, STANDBYS, Round, random_rounds
from tests.chaos.timeline import Health, Message, Request, Step, Timeline
from tests.support import known_failures
from tests.support.known_failures import KnownFailure

DEPLOY = Step("deploy", 10, 100)
BACKUP = Step("backup", 10, 20, interrupts=("db",))
HUNG_AGENT = Step("suspend-agent", 10, 80, is_fault=True)
CRASH = Step("kill-db", 10, 200, is_fault=True, disturbs=("db",))
POWER_LOSS = Step("power-loss", 10, 200, is_fault=True, interrupts=("db",), explains=alerts.of_jobs("db"))


def timeline(steps, down=(), job="db", **more):
    """One request a second, of which those at the times in `down` fail."""
    requests = [Request(time_s, time_s + 0.1, job, "503" if time_s in down else "") for time_s in range(400)]
    return Timeline(steps, requests, **more)


def found(*arguments, **more):
    return [violation.check for violation in checks.violations(timeline(*arguments, **more))]


def alert(time_s, status="firing", job="db"):
    return Message(time_s, f"job/default/{job}", job, status)


@pytest.mark.parametrize(
    ("steps", "down", "expected"),
    [
        ([], [], []),
        ([], [50], ["outage-at-rest"]),
        ([DEPLOY], [50], ["planned-outage"]),
        ([DEPLOY], [150], ["planned-outage"]),
        ([BACKUP], range(11, 40), []),
        ([BACKUP], range(5, 40), ["outage-at-rest"]),
        ([BACKUP], range(11, 90), ["no-recovery"]),
        ([HUNG_AGENT], [20], ["outage-in-fault"]),
        ([CRASH], range(11, 40), []),
        ([CRASH], range(11, 70), ["outage-in-fault"]),
        ([CRASH, Step("drain", 60, 90)], [12, 70], ["planned-outage"]),
        ([CRASH, Step("drain", 13, 90)], range(11, 70, 3), ["outage-in-fault"]),
        ([HUNG_AGENT, Step("drain", 13, 90)], range(15, 30), ["planned-outage"]),
    ],
)
def test_a_request_may_fail_only_while_a_step_excuses_it(steps, down, expected):
    assert found(steps, down) == expected


@pytest.mark.parametrize(
    ("elsewhere", "operations", "job", "down", "is_excused"),
    [
        (0, [], "shop", range(19, 40), True),
        (1, [DEPLOY], "shop", range(19, 40), True),
        (1, [], "shop", range(19, 40), False),
        (1, [Step("deploy", 0, 5)], "shop", range(19, 40), False),
        (2, [DEPLOY], "shop", range(19, 40), False),
        (0, [], "shop", range(11, 40), False),
        (0, [], "shop", range(19, 60), False),
        (0, [], "db", range(19, 40), False),
    ],
)
def test_a_silent_node_excuses_only_the_replacement_of_the_last_instances(
    elsewhere, operations, job, down, is_excused
):
    fault = Step("suspend-agent", 10, 80, is_fault=True, instances_elsewhere=elsewhere)
    assert found([*operations, fault], down, job) == ([] if is_excused else ["outage-in-fault"])


def test_an_excuse_covers_only_its_job():
    assert found([BACKUP], [15], job="shop") == ["planned-outage"]


@pytest.mark.parametrize(
    ("messages", "expected"),
    [
        ([alert(90)], []),
        ([], ["unreported-outage"]),
        ([alert(150)], ["unreported-outage"]),
        ([alert(90, job="shop")], ["unreported-outage"]),
        ([alert(70), alert(100, "resolved")], ["unreported-outage"]),
    ],
)
def test_a_long_outage_needs_an_open_alert_about_its_job(messages, expected):
    assert found([POWER_LOSS], range(11, 210), messages=messages) == expected


@pytest.mark.parametrize(("time_s", "expected"), [(15, []), (70, ["shown-healthy"]), (105, [])])
def test_a_job_that_is_down_is_not_listed_as_healthy(time_s, expected):
    health = [Health(time_s, "db", "healthy"), Health(70, "shop", "healthy"), Health(75, "db", "degraded")]
    assert found([POWER_LOSS], range(11, 100), health=health) == expected


@pytest.mark.parametrize(
    ("id_", "time_s", "expected"),
    [
        ("node/m2/network", 100, []),
        ("node/m2/network", 180, ["unreported-fault"]),
        ("node/m2/disk", 100, ["unreported-fault"]),
    ],
)
def test_a_fault_that_must_be_reported_needs_its_alert_in_time(id_, time_s, expected):
    explains = alerts.of_node("m2", "network", "disk")
    step = Step("blocked-tunnel", 10, 175, is_fault=True, explains=explains, raises=("node/m2/network",))
    assert found([step], messages=[Message(time_s, id_, "", "firing")]) == expected


def test_an_alert_needs_a_cause():
    assert found([BACKUP], range(11, 20), messages=[alert(90)]) == ["false-alarm"]
    assert found([Step("failing-version", 10, 60, explains=alerts.of_jobs("db"))], messages=[alert(90)]) == []


@pytest.mark.parametrize(
    ("time_s", "id_", "job", "is_explained"),
    [
        (80, "node/m2/down/8a1f03c2", "", True),
        (80, "cluster/server/m2", "", True),
        (80, "job/default/notes", "notes", True),
        (80, "route/notes.example.com/unavailable", "notes", True),
        (80, "node/m3/down/4c1f09ab", "", False),
        (80, "node/m2/disk", "", False),
        (80, "cluster/quorum", "", False),
        (80, "job/default/worker", "worker", False),
        (80, "route/shop.example.com/errors", "shop", False),
        (80, "job/default/notes/oom", "notes", False),
        (80, "route/notes.example.com/certificate", "notes", False),
        (5, "node/m2/down/8a1f03c2", "", False),
        (250, "node/m2/down/8a1f03c2", "", True),
        (251, "node/m2/down/8a1f03c2", "", False),
        (310, "job/default/notes", "notes", True),
        (311, "job/default/notes", "notes", False),
    ],
)
def test_a_fault_explains_only_its_machine_jobs_and_kinds_of_alert_for_a_time(time_s, id_, job, is_explained):
    fault = Step(
        "power-loss", 10, 100, is_fault=True, explains=alerts.of_silent("m2") + alerts.of_jobs("notes")
    )
    expected = [] if is_explained else ["false-alarm"]
    assert found([fault], messages=[Message(time_s, id_, job, "firing")]) == expected


@pytest.mark.parametrize(
    ("start_s", "job", "is_explained"),
    [(20, "shop", True), (20, "notes", False), (160, "shop", True), (180, "shop", False)],
)
def test_a_fault_explains_the_failure_of_an_operation_that_meets_it(start_s, job, is_explained):
    deploy = Step("deploy", start_s, 200, changes=("shop",))
    failure = Message(220, f"deployment/default/{job}", job, "firing")
    assert found([HUNG_AGENT, deploy], messages=[failure]) == ([] if is_explained else ["false-alarm"])


@pytest.mark.parametrize(("time_s", "expected"), [(90, []), (300, ["false-alarm"])])
def test_an_outage_explains_the_alerts_of_its_job_for_a_time(time_s, expected):
    assert found([BACKUP], range(11, 60), messages=[alert(time_s)]) == expected


@pytest.mark.parametrize(
    ("harmed", "job", "time_s", "is_explained"),
    [
        ("media", "media", 200, True),
        ("media", "media", 290, False),
        ("shop", "media", 10, False),
        ("shop", "shop", 10, False),
    ],
)
def test_only_the_quiet_route_is_excused_by_a_fault_of_an_earlier_round(harmed, job, time_s, is_explained):
    earlier = Timeline([Step("kill-caddy", 10, 30, is_fault=True, explains=alerts.of_jobs(harmed))])
    earlier.zero_s -= 50
    later = checks.next_timeline(checks.next_timeline(earlier))
    later.messages.append(Message(time_s, f"route/{job}.example.com/errors", job, "firing"))
    assert [violation.check for violation in checks.violations(later)] == (
        [] if is_explained else ["false-alarm"]
    )


def test_a_get_that_no_visitor_has_sent_is_reported_once():
    cluster = Mock(timeline=Timeline())
    cluster.clients.outside.strangers = ["GET / from encamp"]
    audits.probes(cluster)
    audits.probes(cluster)
    [violation] = cluster.timeline.violations
    assert violation.check == "undeclared-get"
    assert "GET / from encamp" in violation.message


def test_an_outage_lasts_until_the_next_success_or_the_end():
    outages = timeline([], [3, 4, 398, 399]).outages("db")
    assert [(outage.start_s, outage.end_s) for outage in outages] == [(3, 5), (398, 399.1)]


def test_a_known_failure_covers_only_its_cause_and_must_be_shown_by_its_round():
    entry = KnownFailure("x", ("planned-outage",), ("db",), ("deploy",), round="deploy")

    def judged(name, step, down, job="db"):
        seen = timeline([step], down, job)
        seen.violations += checks.violations(seen)
        result = Result(Round.parse(name), seen, 400, True)
        return len(known_failures.unexplained(seen.violations, [entry])), report.fixed(result, [entry])

    assert judged("deploy", DEPLOY, [50]) == (0, [])
    assert judged("deploy", DEPLOY, []) == (0, [entry])
    assert judged("deploy", DEPLOY, [50], "shop") == (1, [entry])
    assert judged("drain", Step("drain", 10, 100), [50]) == (1, [])


def test_a_known_failure_covers_only_its_message():
    [violation] = checks.violations(timeline([DEPLOY], [50]))
    entries = [
        KnownFailure("x", ("planned-outage",), says=says, round="deploy") for says in ("503", "timed out")
    ]
    assert [entry.explains(violation) for entry in entries] == [True, False]


@pytest.mark.parametrize(
    ("program", "kind"),
    [("exit('Error: no leader')", Refusal), ("1 / 0", Crash), ("import os; os.kill(os.getpid(), 10)", Crash)],
)
def test_a_crash_of_a_command_is_no_refusal(program, kind):
    with pytest.raises(Failure) as raised:
        run(sys.executable, "-c", program)
    assert raised.type is kind


def test_no_known_failure_covers_a_job_that_stays_down(monkeypatch):
    monkeypatch.setattr(play, "pause", lambda seconds: None)
    monkeypatch.setattr(play, "wait_until", lambda condition, limit_s: False)
    seen = Timeline([Step(name, 0) for name in ACTIONS])
    cluster = Mock(timeline=seen, **{"clients.is_served": lambda job: job != "db"})
    assert not play._recovers(cluster, ended_s=0)
    new = known_failures.unexplained(seen.violations, known_failures.load())
    assert [(violation.check, violation.subject) for violation in new] == [("still-down", "db")]


def test_each_known_failure_names_its_round_as_the_table_does():
    names = [entry.round for entry in known_failures.load() if entry.round]
    assert [str(Round.parse(name)) for name in names] == names


def test_random_rounds_reach_every_action_and_can_be_repeated_by_name():
    rounds = list(itertools.islice(random_rounds(1), 2000))
    assert rounds == list(itertools.islice(random_rounds(1), 2000))
    assert {name for round_ in rounds for name in round_.actions} == set(ACTIONS) - {
        "quiet",
        *ENDURANCE,
        *RECIPES,
        *STANDBYS.keys() - {"standby-power-loss", "standby-partition"},
    }
    assert {len(round_.actions) for round_ in rounds} == {1, 2}
    assert [Round.parse(str(round_)) for round_ in rounds] == rounds


@pytest.mark.parametrize("text", ["", "deplyo", "deploy+", "deploy@m1", "deploy+canary", "@db"])
def test_a_wrong_name_is_refused(text):
    with pytest.raises(ValueError, match=r"choose from|one after the other"):
        Round.parse(text)
