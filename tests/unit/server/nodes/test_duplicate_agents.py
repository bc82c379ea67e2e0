"""Who speaks for a node when its data_dir was copied. Restarts, late copies and older agents are not taken for that."""

from daemon.model.write import WriteId
from daemon.rpc.timeouts import BEAT_S
from daemon.server.nodes.duplicate_agents import DuplicateAgents, takeover_after_s


class Ears:
    """Beats by writers A, B, ... with numbers of their own, and a clock."""

    def __init__(self) -> None:
        self.twins = DuplicateAgents()
        self.now_s = 100.0
        self.numbers: dict[str, int] = {}

    def beat(self, writer: str, *, copy: bool = False) -> bool:
        self.numbers[writer] = self.numbers.get(writer, 0) + (not copy)
        return self.twins.is_current("n", WriteId(writer=writer, number=self.numbers[writer]), self.now_s)


def test_of_two_that_live_the_later_one_is_refused_until_the_first_is_silent():
    ears = Ears()
    assert ears.beat("A") and ears.beat("B"), "B might be A, started again"
    assert ears.beat("A") and not ears.beat("B")
    ears.now_s += 3
    assert ears.beat("A") and not ears.beat("B")
    ears.now_s += takeover_after_s(BEAT_S) + 1
    assert ears.beat("B"), "A is gone"
    assert ears.beat("B")


def test_a_restarted_agent_is_heard_at_once():
    ears = Ears()
    assert all(ears.beat(writer) for writer in "AAABBCCCDE")


def test_a_late_copy_of_an_earlier_life_refuses_nobody():
    ears = Ears()
    assert ears.beat("A") and ears.beat("B")
    assert ears.beat("A", copy=True)
    assert ears.beat("B")


def test_agents_that_do_not_sign_are_never_refused():
    twins = DuplicateAgents()
    assert all(twins.is_current("n", None, 1.0) for _ in range(3))
    # a server that passes their writes on signs each with a name of its own
    writes = [WriteId(writer=f"{n}", number=1, since=5) for n in (1, 2, 1, 3, 2, 4)]
    assert all(twins.is_current("n", write, 1.0) for write in writes)


def test_a_node_that_is_gone_is_forgotten():
    ears = Ears()
    assert ears.beat("A") and ears.beat("B") and ears.beat("A") and not ears.beat("B")
    ears.twins.forget("n")
    assert ears.beat("B")
