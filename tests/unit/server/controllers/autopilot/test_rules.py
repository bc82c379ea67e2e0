"""The autopilot's rules: who gets a vote, who is given up, and when newer entries may be written."""

from dataclasses import dataclass, field

import pytest

from daemon.consensus.peer_status import PeerStatus
from daemon.model.autopilot import AutopilotConfig
from daemon.model.base import NS_PER_S
from daemon.model.server import ServerRecord
from daemon.server.controllers.autopilot.rules import (
    Autopilot,
    Forget,
    Observation,
    Promote,
    RaiseLevel,
    Remove,
    Step,
    failure_tolerance,
)

MINUTE_S = 60.0
DAY_S = 24 * 3600.0


@dataclass
class Member:
    is_voter: bool = True
    last_contact_s: float = 0.0
    lag: int = 0
    level: int = 1


@dataclass
class Servers:
    """A cluster as a leader sees it; `pass_time` looks each second, as the service does."""

    members: dict[str, Member]
    config: AutopilotConfig = AutopilotConfig()
    now_s: float = 1000.0
    feature_level: int = 1
    autopilot: Autopilot = field(default_factory=Autopilot)
    #: what the pool says.
    present: frozenset[str] = frozenset()
    left: frozenset[str] = frozenset()

    def seen(self) -> list[PeerStatus]:
        return [
            PeerStatus(id_, "", each.is_voter, id_ == "a", each.last_contact_s, 1000 - each.lag, 1)
            for id_, each in sorted(self.members.items())
        ]

    def look(self) -> Step | None:
        records = {id_: ServerRecord(id=id_, feature_level=each.level) for id_, each in self.members.items()}
        return self.autopilot.next_step(
            Observation(
                self.now_s,
                self.seen(),
                records,
                1000,
                self.feature_level,
                self.config,
                present=self.present,
                left=self.left,
            )
        )

    def pass_time(self, seconds: float) -> list[Step]:
        found = []
        for _ in range(int(seconds)):
            self.now_s += 1
            if (step := self.look()) is not None:
                found.append(step)
                self.take(step)
        return found

    def take(self, step: Step) -> None:
        if isinstance(step, Promote):
            self.members[step.id].is_voter = True
        elif isinstance(step, Remove):
            del self.members[step.id]


def voters(count: int) -> dict[str, Member]:
    return {name: Member() for name in "abcdefg"[:count]}


def test_new_servers_get_their_votes_one_by_one_after_a_while_of_health() -> None:
    servers = Servers({"a": Member(), "b": Member(is_voter=False), "c": Member(is_voter=False)})
    servers.look()
    assert servers.pass_time(9) == []
    assert servers.look() is None
    servers.now_s += 1
    assert servers.look() == Promote("b")
    assert servers.look() == Promote("b")  # nothing else before that has happened
    servers.take(Promote("b"))
    assert servers.look() == Promote("c")


@pytest.mark.parametrize("illness", [{"last_contact_s": 2.0}, {"lag": 251}])
def test_a_moment_of_ill_health_begins_the_wait_anew(illness: dict[str, float]) -> None:
    servers = Servers({"a": Member(), "b": Member(is_voter=False)})
    servers.pass_time(9)
    servers.members["b"] = Member(is_voter=False, **illness)  # type: ignore[arg-type]
    assert servers.pass_time(30) == []
    servers.members["b"] = Member(is_voter=False)
    assert servers.pass_time(10) == []
    assert servers.pass_time(1) == [Promote("b")]


def test_a_dead_server_stays_until_another_has_taken_its_place() -> None:
    servers = Servers(voters(3))
    servers.members["c"].last_contact_s = 6 * MINUTE_S
    assert servers.pass_time(60) == []
    servers.members["d"] = Member(is_voter=False)
    steps = servers.pass_time(60)
    assert [type(step) for step in steps] == [Promote, Remove]
    assert steps[1].id == "c"  # type: ignore[union-attr]
    assert "taken its place" in steps[1].reason  # type: ignore[union-attr]


def test_a_server_that_restarts_is_not_removed_even_where_there_is_one_too_many() -> None:
    servers = Servers(voters(4))
    servers.members["d"].last_contact_s = 4 * MINUTE_S
    assert servers.pass_time(30) == []


def test_after_a_long_time_the_dead_go_also_without_replacement_but_three_stay() -> None:
    servers = Servers(voters(5))
    servers.members["d"].last_contact_s = servers.members["e"].last_contact_s = DAY_S - 1
    assert servers.pass_time(10) == []
    servers.members["d"].last_contact_s = servers.members["e"].last_contact_s = DAY_S + 1
    assert [step.id for step in servers.pass_time(10)] == ["d", "e"]  # type: ignore[union-attr]
    servers.members["c"].last_contact_s = 100 * DAY_S
    assert servers.pass_time(10) == []


def test_who_is_left_must_have_a_healthy_majority() -> None:
    servers = Servers(voters(6))
    for name in "def":
        servers.members[name].last_contact_s = DAY_S + 1
    # of the five that would be left three are healthy: one may go, and then the next
    assert [step.id for step in servers.pass_time(10)] == ["d", "e", "f"]  # type: ignore[union-attr]
    servers = Servers(voters(6))
    for name in "def":
        servers.members[name].last_contact_s = DAY_S + 1
    servers.members["c"].lag = 1000
    assert servers.pass_time(10) == []


def test_a_silent_server_that_others_still_reach_is_not_removed() -> None:
    servers = Servers(voters(5), present=frozenset("abde"))
    servers.members["d"].last_contact_s = servers.members["e"].last_contact_s = DAY_S + 1
    assert servers.pass_time(10) == []
    servers.present = frozenset("ab")
    assert [step.id for step in servers.pass_time(10)] == ["d", "e"]  # type: ignore[union-attr]


def test_a_server_that_has_left_is_removed_at_once_if_the_others_can_go_on() -> None:
    servers = Servers(voters(3), left=frozenset("c"))
    assert servers.pass_time(5) == []  # it answers the leader: the news is old
    servers.members["c"].last_contact_s = 10.0
    assert [step.id for step in servers.pass_time(5)] == ["c"]  # type: ignore[union-attr]
    servers.members["b"].last_contact_s = 10.0
    servers.left = frozenset("b")
    assert servers.pass_time(5) == [Remove("b", "it has left the pool")]
    servers = Servers(voters(3), left=frozenset("c"))
    servers.members["b"].last_contact_s = servers.members["c"].last_contact_s = 10.0
    assert servers.pass_time(5) == []


def test_min_quorum_says_how_many_there_should_be() -> None:
    servers = Servers(voters(7), AutopilotConfig(min_quorum=5))
    servers.members["f"].last_contact_s = servers.members["g"].last_contact_s = 6 * MINUTE_S
    assert [step.id for step in servers.pass_time(10)] == ["f", "g"]  # type: ignore[union-attr]
    servers.members["e"].last_contact_s = 2 * DAY_S
    assert servers.pass_time(10) == []


def test_clean_up_can_be_turned_off() -> None:
    servers = Servers(voters(4), AutopilotConfig(cleanup_dead_servers=False))
    servers.members["d"].last_contact_s = 2 * DAY_S
    assert servers.pass_time(10) == []


def test_the_level_is_what_the_oldest_member_reads_whether_it_votes_or_not() -> None:
    servers = Servers({"a": Member(level=3), "b": Member(level=2), "c": Member(is_voter=False, level=1)})
    assert servers.look() is None
    servers.members["c"].level = 3
    assert servers.look() == RaiseLevel(2)


def test_a_member_that_has_not_said_what_it_reads_holds_the_level() -> None:
    members = [PeerStatus(id_, "", True, id_ == "a", 0.0, 10, 1) for id_ in "ab"]
    records = {"a": ServerRecord(id="a", feature_level=2)}
    assert Autopilot().next_step(Observation(0.0, members, records, 10, 1, AutopilotConfig())) is None
    records["b"] = ServerRecord(id="b", feature_level=2)
    assert Autopilot().next_step(Observation(0.0, members, records, 10, 1, AutopilotConfig())) == RaiseLevel(
        2
    )


def test_records_of_who_is_no_member_are_forgotten_but_not_while_it_joins() -> None:
    autopilot = Autopilot()

    def look(now_s: float) -> Step | None:
        members = [PeerStatus("a", "", True, True, 0.0, 10, 1)]
        records = {"a": ServerRecord(id="a"), "b": ServerRecord(id="b")}
        return autopilot.next_step(Observation(now_s, members, records, 10, 1, AutopilotConfig()))

    assert look(0) is None and look(59) is None
    assert look(60) == Forget(("b",))


def test_failure_tolerance() -> None:
    for count, dead, expected in (
        (1, 0, 0),
        (2, 0, 0),
        (3, 0, 1),
        (3, 1, 0),
        (4, 1, 0),
        (5, 0, 2),
        (5, 2, 0),
    ):
        servers = Servers(voters(count))
        for name in "gfedcb"[6 - (count - 1) :][:dead]:
            servers.members[name].last_contact_s = 10.0
        servers.look()
        assert failure_tolerance(servers.seen(), servers.autopilot.healthy_since_s) == expected, (count, dead)


def test_times_are_those_of_the_settings() -> None:
    config = AutopilotConfig(server_stabilization_time_ns=3 * NS_PER_S, max_trailing_logs=5)
    servers = Servers({"a": Member(), "b": Member(is_voter=False, lag=5)}, config)
    assert servers.pass_time(4) == [Promote("b")]
