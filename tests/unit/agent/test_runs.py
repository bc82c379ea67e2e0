"""Which ends of an agent count as crashes, and what `cluster status` says about them."""

import time

import pytest

from daemon.agent import runs as module
from daemon.agent.runs import Runs
from daemon.api.diagnosis import Diagnosis
from daemon.cli.cluster.local_crashes import local_crashes
from daemon.health.facts import Examined, Facts
from daemon.health.findings import crash_finding, problems
from daemon.model.errors import InvalidInput, check
from daemon.model.monitoring.alert import Alert
from daemon.model.monitoring.crashes import Crashes
from daemon.model.monitoring.internal_errors import without_secrets

S = 10**9


def live(data_dir, *ends):
    """One run for each end: an error, "" for a stop, or None for a kill. Returns the finding about the next run."""
    for end in ends:
        runs = Runs(data_dir)
        runs.begin()
        if end is not None:
            runs.end(end)
            runs.end()
    Runs(data_dir).begin()
    return crash_finding("a", local_crashes(f"ipc://{data_dir}/agent.sock"), time.time_ns())


@pytest.mark.parametrize(
    ("ends", "words"),
    [
        (("a", "b", "c \udc80"), "keeps restarting: c ?"),
        (("a", "", None, None), "it was killed"),
        (("", "", "", ""), None),
        (("a", None, ""), None),
    ],
)
def test_three_crashes_are_a_loop(tmp_path, ends, words):
    finding = live(tmp_path, *ends)
    assert words in finding.text if words else finding is None


def test_a_loss_of_power_is_one_crash(tmp_path, monkeypatch):
    Runs(tmp_path).begin()
    monkeypatch.setattr(module, "boot_id", lambda: "another")
    runs = Runs(tmp_path)
    runs.begin()
    assert runs.crashes.last_error == "its machine went down without a shutdown"
    assert not runs.crashes.looping_for_ns(time.time_ns())


def test_a_second_agent_on_the_data_dir_records_nothing(tmp_path):
    Runs(tmp_path).end("the data_dir is in use")
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("content", [b"", b"{", b"\xff", b'{"Crashes": 1}'])
def test_a_damaged_file_counts_as_empty(tmp_path, content):
    (tmp_path / "runs.json").write_bytes(content)
    assert live(tmp_path, "a", "b", "c") is not None


def test_a_disk_that_takes_nothing_does_not_stop_the_agent(tmp_path, monkeypatch, caplog):
    def full(*_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(module, "write_runs", full)
    assert live(tmp_path, "a", "b", "c") is None
    assert "No space left" in caplog.text


def crashes_at(*times_s):
    crashes = Crashes()
    for time_s in times_s:
        crashes = crashes.with_crash(time_s * S, "the error")
    return crashes


@pytest.mark.parametrize(
    ("times_s", "left_s"), [((0, 5, 10), 600), ((0, 900, 1000), 1800), ((0, 2000, 4000), 0), ((0, 5), 0)]
)
def test_how_long_a_loop_lasts_after_its_last_crash(times_s, left_s):
    assert crashes_at(*times_s).looping_for_ns(times_s[-1] * S) == left_s * S


def test_servers_that_crash_are_not_advised_to_recover():
    agent = Examined("a", True, Diagnosis(wall_ns=20 * S, crashes=crashes_at(0, 5, 10)))
    facts = Facts(0, has_leader=False, agents=[agent])
    assert [each.advice for each in problems(facts, "Quorum")] == ["See the errors of a below."]
    assert [each.text for each in problems(facts, "Crashes")] == [
        "the agent of a keeps restarting: the error"
    ]


def test_nor_is_one_that_has_crashed_again_before_it_could_be_examined():
    facts = Facts(20 * S, has_leader=False, local_crashes=crashes_at(0, 5, 10))
    assert "recover" not in problems(facts, "Quorum")[0].advice
    assert "this machine keeps restarting: the error" in problems(facts, "Crashes")[0].text


def test_an_agent_that_is_down_now_is_known_from_its_alert():
    alert = Alert(id="node/a/restarting", summary="the summary", details=("the advice",))
    assert [each.text for each in problems(Facts(0, alerts=[alert]), "Crashes")] == ["the summary"]


@pytest.mark.parametrize("fail", [lambda: {}["hunter2"], lambda: check(False, "broken", value="hunter2")])
def test_an_internal_error_is_named_without_its_data(fail):
    with pytest.raises(Exception, match="hunter2") as raised:
        fail()
    assert without_secrets(raised.value).startswith(f"{raised.type.__name__} in {__name__}, line ")
    assert without_secrets(InvalidInput("for people")) == "for people"
