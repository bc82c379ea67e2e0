"""The clock of a node: wall clocks that are set, also while no agent runs, touch nothing that counts elapsed time."""

from daemon.model.tasks import TaskEvent, TaskState
from daemon.node.clock import NodeClock
from daemon.node.runner.records import AllocRecord, TaskRecord

HOUR_NS = 3600 * 10**9


class Time:
    wall_ns = 1000 * HOUR_NS
    mono_ns = 7 * HOUR_NS

    def pass_(self, hours):
        self.wall_ns += hours * HOUR_NS
        self.mono_ns += hours * HOUR_NS

    def clock(self):
        return NodeClock(lambda: self.wall_ns, lambda: self.mono_ns)


def test_it_goes_on_whatever_the_wall_clock_does():
    time = Time()
    clock = time.clock()
    for jump in (2, -5, 240):
        time.wall_ns += jump * HOUR_NS
        time.pass_(1)
    assert clock.now_ns() == 1003 * HOUR_NS


def test_later_agents_go_on_from_it_until_the_machine_is_started_again(tmp_path):
    time, path = Time(), tmp_path / "clock"
    time.clock().keep(path, "boot-1")
    time.pass_(1)
    time.wall_ns += 2 * HOUR_NS
    clock = time.clock()
    clock.keep(path, "boot-1")
    assert clock.now_ns() == 1001 * HOUR_NS
    time.mono_ns = 0
    clock = time.clock()
    clock.keep(path, "boot-2")
    assert clock.now_ns() == time.wall_ns


def test_a_file_that_was_half_written_is_written_anew(tmp_path):
    time, path = Time(), tmp_path / "clock"
    path.write_text("boot-1")
    time.clock().keep(path, "boot-1")
    assert path.read_text().split() == ["boot-1", str(993 * HOUR_NS)]


def test_a_machine_that_has_forgotten_the_time_goes_on_from_what_it_has_stored():
    event = TaskEvent(type="Started", time_ns=1000 * HOUR_NS)
    record = AllocRecord(tasks={"t": TaskRecord(state=TaskState(events=(event,))), "u": TaskRecord()})
    time = Time()
    time.wall_ns = HOUR_NS
    clock = time.clock()
    clock.reach(record.told_ns)
    assert clock.now_ns() == 1000 * HOUR_NS
    clock.reach(AllocRecord().told_ns)
    assert clock.now_ns() == 1000 * HOUR_NS
