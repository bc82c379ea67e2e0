"""Guarantee 3: a node starts a task again after a crash or a power loss, whether or not there is a quorum."""

from tests.sim.guarantees.observer import MACHINES

#: for the restart delay, a prestart task, and an agent's attempts to reach the servers after a boot.
_RESTART_S = 25.0


class AutonomyChecker:
    def __init__(self, observer):
        self._observer = observer
        #: task that has died -> since when its node has been able to start it again.
        self._possible_since_s = {}
        observer.on_sample.append(self._sample)

    def _sample(self):
        observer = self._observer
        servers = observer.cluster.servers
        has_server = any(not observer.has_fault(server.name) for server in servers)
        for job_id in observer.services:
            newest = {task.config.alloc_id: task for task in observer.instances(job_id)}
            for task in newest.values():
                if self._can_restart(task, has_server=has_server):
                    self._check(task)
                else:
                    self._possible_since_s.pop(task, None)

    def _can_restart(self, task, *, has_server):
        observer = self._observer
        if task.is_running or task.signalled_s is not None or not observer.records.is_wanted(task):
            return False
        if observer.has_fault(task.machine.name):
            return False
        job_id = task.config.job_id
        # it may have died before the signal of a pause, which only a leader can end
        is_moving = observer.timeline.since(observer.now_s, job_id) & {"move", "restore"}
        if is_moving and observer.records.is_stopping_by_grant(task):
            return False
        if "power-loss" not in observer.timeline.since(task.ended_s, task.machine.name):
            return True
        # after a boot, prestart tasks run again, and variables must come from a server
        if observer.timeline.since(task.ended_s, job_id) & {"hang-prestart", "purge-variable"}:
            return False
        gets_variables = has_server and (observer.is_calm or observer.records.is_known_to_have_run(task))
        return gets_variables or not any(spec.templates for spec in observer.records.group(job_id).tasks)

    def _check(self, task):
        observer = self._observer
        since_s = self._possible_since_s.setdefault(task, observer.now_s)
        if observer.now_s - since_s > _RESTART_S:
            job_id = task.config.job_id
            during = observer.timeline.since(task.ended_s - _RESTART_S, job_id, task.machine.name)
            during |= observer.timeline.since(since_s, MACHINES)
            message = f"{task} has died, and is not started again"
            observer.report(3, "no-restart", job_id, message, since_s=since_s, during=during)
