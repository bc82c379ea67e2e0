"""What holds during every release of a project, judged by its Compose file and by its processes alone."""

from tests.sim.compose.project import HOST, NAME, release_of
from tests.sim.guarantees.observer import NOTICE_S

#: the activities after which the cluster may stop and start any container.
_UPHEAVALS = {"power-loss", "drain"}


class ReleaseChecker:
    """`project`: it has the settings that all releases share."""

    def __init__(self, observer, project):
        self._observer = observer
        self._world = observer.world
        self._project = project
        self._running = []
        #: whether the routed service must respond at all times.
        self.must_serve = False
        observer.on_sample.append(self._sample)
        observer.world.on_stop_signal.append(self._check_signal)

    @property
    def had_upheaval(self):
        return bool(self._observer.timeline.since(0, NAME) & _UPHEAVALS)

    def reached(self):
        """The responding containers to which an ingress node sends requests."""
        node = next(node for node in self._observer.cluster.nodes if node.has_power)
        return [task for task in node.proxy.targets(HOST, "/") if task.responds]

    def _sample(self):
        before, self._running = self._running, self._world.running(NAME)
        for task in self._running:
            if task not in before:
                self._check_start(task)
            self._check_overdue(task)
        for task in before:
            if not task.is_running:
                self._check_end(task)
        if self.must_serve and not self.had_upheaval and not self.reached():
            self._world.violated(f"{HOST} has no instance, although the release should start first")

    def _check_start(self, task):
        if task.config.task in ("web", "worker") and not self._is_migrated(release_of(task)):
            self._world.violated(f"{task} starts before the migration of its release has completed")
        migrations = [other for other in self._running if other.config.task == "migrate"]
        if len(migrations) > 1 and not self.had_upheaval:
            self._world.violated(f"{migrations[0]} and {migrations[1]} run at the same time")

    def _is_migrated(self, release):
        ended = (task for task in self._world.started[NAME] if not task.is_running)
        migrations = (task for task in ended if task.config.task == "migrate" and release_of(task) == release)
        return any(task.result.successful for task in migrations)

    def _check_signal(self, task):
        if task.config.task in ("db", "migrate") and not self.had_upheaval:
            self._world.violated(f"{task} is stopped by a release, which must leave it alone")

    def _check_overdue(self, task):
        """An agent that has restarted begins the grace period again."""
        if task.signalled_s is None:
            return
        grace_s = self._project.grace_s(task.config.task)
        latest_s = self._observer.now_s - grace_s - NOTICE_S
        if task.signalled_s < latest_s and not self._observer.timeline.since(latest_s, task.machine.name):
            self._world.violated(f"{task} still runs after its stop_grace_period of {grace_s} s")

    def _check_end(self, task):
        if task.ended_s >= task.works_until_s or task.machine.was_rebooted:
            return
        grace_s = self._project.grace_s(task.config.task)
        # the grace period begins a moment before the signal arrives
        if task.signalled_s is None or task.ended_s < task.signalled_s + grace_s - 1:
            self._world.violated(f"{task} is killed at work, within its stop_grace_period of {grace_s} s")
