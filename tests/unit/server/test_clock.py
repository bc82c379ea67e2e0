"""The clock of a server: the cluster's time goes on a second a second; the calendar knows the time of day."""

from daemon.api.allocs import AllocResponse
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.job import Job, VersionTag
from daemon.model.tasks import TaskEvent, TaskState
from daemon.server.clock import Clock, resume
from daemon.server.time_of_day import shown
from daemon.state.calendar import STEPS_KEPT, Calendar, Step
from daemon.state.commands.cluster import CalendarStep, FeatureLevelSet, Noop
from daemon.state.state import State

HOUR_S = 3600


class Time:
    wall_s = 1_000_000.0
    mono_s = 5.0

    def pass_(self, seconds: float) -> None:
        self.wall_s += seconds
        self.mono_s += seconds

    def clock(self) -> Clock:
        return Clock(lambda: int(self.wall_s) * NS_PER_S, lambda: self.mono_s)


def test_the_clusters_time_goes_on_whatever_the_wall_clock_does() -> None:
    time = Time()
    clock = time.clock()
    began = clock.now_ns()
    for jump_s in (3 * HOUR_S, -5 * HOUR_S, 240 * HOUR_S):
        time.wall_s += jump_s
        time.pass_(10)
    assert clock.now_ns() == began + 30 * NS_PER_S
    assert clock.wall_ns() == int(time.wall_s) * NS_PER_S


def test_who_follows_takes_the_time_from_the_log_and_who_leads_never_goes_back() -> None:
    time = Time()
    clock = time.clock()
    clock.hear(1000 * NS_PER_S, leads=False)  # its own clock was ahead when it joined
    time.pass_(10)
    assert clock.now_ns() == 1010 * NS_PER_S
    clock.hear(1000 * NS_PER_S, leads=False)  # the entry with which a leader opens its term tells no time
    assert clock.now_ns() == 1010 * NS_PER_S
    clock.hear(1005 * NS_PER_S, leads=True)
    assert clock.now_ns() == 1010 * NS_PER_S
    clock.hear(1020 * NS_PER_S, leads=True)
    assert clock.now_ns() == 1020 * NS_PER_S


def resumed(away_s: float) -> float:
    """Seconds that count of the time between the last entry and the start."""
    time, state = Time(), State()
    state.apply(1, Noop(time_ns=int(time.wall_s) * NS_PER_S))
    clock = time.clock()
    time.wall_s += away_s
    resume(clock, state)
    return (clock.now_ns() - state.time_ns) / NS_PER_S


def test_time_without_servers_does_not_count_but_for_a_short_restart() -> None:
    assert resumed(90) == 90
    assert resumed(8 * HOUR_S) == 0
    assert resumed(-240 * HOUR_S) == 0


def test_a_calendar_reads_each_time_by_the_step_before_it() -> None:
    calendar = Calendar().since(100, 50).since(200, -20).since(300, -20)
    assert calendar.steps == (Step(100, 50), Step(200, -20))
    assert [calendar.day_ns(at) for at in (0, 99, 100, 199, 250)] == [0, 99, 150, 249, 230]
    # one that was noted late takes the place of what came after it
    assert calendar.since(150, 7).steps == (Step(100, 50), Step(150, 7))


def test_a_calendar_forgets_its_oldest_steps() -> None:
    calendar = Calendar()
    for number in range(1, STEPS_KEPT + 10):
        calendar = calendar.since(number * 100, number)
    assert len(calendar.steps) == STEPS_KEPT
    newest = (STEPS_KEPT + 9) * 100
    assert calendar.ahead_ns(newest) == STEPS_KEPT + 9
    assert calendar.ahead_ns(1) == calendar.steps[0].ahead_ns > 0


def test_the_calendar_survives_a_snapshot() -> None:
    state = State()
    state.apply(1, FeatureLevelSet(time_ns=10, level=2))
    state.apply(2, CalendarStep(time_ns=20, from_ns=15, ahead_ns=100))
    state.apply(3, Noop(time_ns=30))
    again = State.restore(state.snapshot().pieces())
    assert again.calendar == state.calendar == Calendar((Step(15, 100),))
    assert again.calendar.day_ns(again.time_ns) == 130


def test_people_are_shown_the_time_of_day() -> None:
    calendar = Calendar((Step(100, 1000),))
    task = TaskState(started_at_ns=110, events=(TaskEvent(type="Started", time_ns=110),))
    alloc = Allocation(id="a", name="a", job_id="j", task_group="g", node_id="n", create_time_ns=90,
                       modify_time_ns=120, task_states={"t": task})  # fmt: skip
    job = Job(id="j", submit_time_ns=80, version_tag=VersionTag(name="v", tagged_time_ns=130))
    answer = AllocResponse(allocation=alloc, job=job)
    assert shown(answer, Calendar()) is answer
    found = shown(answer, calendar)
    assert (found.allocation.create_time_ns, found.allocation.modify_time_ns) == (90, 1120)
    state = found.allocation.task_states["t"]
    assert (state.started_at_ns, state.finished_at_ns, state.events[0].time_ns) == (1110, 0, 1110)
    assert found.job is not None and found.job.version_tag is not None
    assert (found.job.submit_time_ns, found.job.version_tag.tagged_time_ns) == (80, 1130)
