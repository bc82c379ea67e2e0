"""The unit tests of raft prove themselves: each of these fails when the rule that it tests is removed."""

from unittest import mock

import pytest

from daemon.consensus.raft import core as core_module
from daemon.consensus.raft.changing import Changing
from daemon.consensus.raft.context import Context
from daemon.consensus.raft.elections import Elections
from daemon.consensus.raft.following import Following
from daemon.consensus.raft.leading import Leading
from daemon.consensus.raft.progress import Progress, ProgressState
from tests.unit.consensus.raft import test_core, test_traps


def _asks_change_the_timer(self, message):
    self._context.rearm()
    self._context.leader_idle_ticks = 0
    return _on_request(self, message)


def _tell_at_once(self):
    if self.successor and not self._is_told:
        self._is_told = True
        self._tell(self.successor)


_on_request = Elections.on_request

#: rules whose loss costs liveness or tells later; each has a unit test that sees it.
LOSSES = {
    "no check of the quorum": (
        Leading, "_has_quorum", lambda self: True, test_core.test_a_leader_without_a_quorum_steps_down,
    ),
    "votes while a leader lives": (
        Context, "hears_leader", lambda self, asker: False, test_core.test_votes_are_not_given_while_a_leader_lives,
    ),
    "a question resets the timer": (
        Elections, "on_request", _asks_change_the_timer, test_traps.test_a_question_changes_nothing_for_the_asked,
    ),
    "non-voters vote": (
        Elections, "_may_vote", lambda self, message: True,
        test_traps.test_a_non_voter_never_votes_and_a_promoted_one_does,
    ),
    "the removed are not told": (
        Elections, "_knows_removed", lambda self, message: False,
        test_traps.test_a_server_removed_while_it_was_cut_off_is_told_so_and_disturbs_nobody,
    ),
    "a removed leader stays": (
        Changing, "leave_if_removed", lambda self: None,
        test_core.test_a_leader_removes_itself_and_transfers_leadership,
    ),
    "promotion of one that lags": (
        Changing, "_check_caught_up", lambda self, server_id: None,
        test_core.test_a_member_joins_without_a_vote_catches_up_and_is_promoted,
    ),
    "a successor is told too early": (
        Changing, "flush", _tell_at_once,
        test_core.test_leadership_is_handed_over_when_the_successor_has_everything,
    ),
    "a window without end": (
        Progress, "has_room", property(lambda self: self.state is not ProgressState.SNAPSHOT and not self.is_paused),
        test_core.test_appends_are_pipelined_within_the_window,
    ),
    "what is lost is not missed": (
        Leading, "_send_empty", lambda self, peer: None, test_core.test_a_lost_append_is_found_and_sent_again,
    ),
    "everything is acknowledged": (
        Following, "_acknowledge",
        lambda self, leader, index: _acknowledge(self, leader, self._context.log.last_index),
        test_traps.test_the_log_is_cut_only_where_it_differs,
    ),
    "nobody validates": (
        core_module, "validate", lambda *arguments: None,
        test_core.test_messages_that_cannot_be_are_refused_and_change_nothing,
    ),
}  # fmt: skip
_acknowledge = Following._acknowledge


@pytest.mark.parametrize("loss", LOSSES)
def test_the_loss_of_a_rule_is_seen(loss):
    owner, name, value, test = LOSSES[loss]
    test()
    with mock.patch.object(owner, name, value), pytest.raises((Exception, pytest.fail.Exception)):
        test()
