"""Guarantees 1 and 3: routes lead to the instances that respond, and to no others.

Together with the disruption budget, this means that planned work fails no request to a replicated service.
"""

from tests.sim.guarantees.observer import MACHINES, NOTICE_S
from tests.sim.guarantees.timeline import CLUSTER

#: how long a route may lack an instance that responds: a restart takes it out for its `shutdown_delay` first.
_UPDATE_S = 5.0


def _is_only_suspected(task):
    """It does not respond, but the cluster cannot know that it is dead."""
    return not task.responds and task.signalled_s is None and (task.hangs or task.machine.was_rebooted)


class TrafficChecker:
    """At each sample, looks where each ingress node would send a request. `urls`: (job, host, path)."""

    def __init__(self, observer, urls):
        self._observer = observer
        self._urls = urls
        #: URL -> since when an ingress node has refused its requests without a reason.
        self._refused_since_s = {}
        #: (ingress node, volume) -> the newest instance with that volume that the node has sent requests to.
        self._newest = {}
        #: instances whose agent has fallen silent between their withdrawal and their signal.
        self._interrupted = set()
        observer.on_sample.append(self._sample)
        observer.world.on_stop_signal.append(self._check_withdrawn)

    def _check_withdrawn(self, task):
        """An instance leaves its routes and ends its requests before its signal. A sample could miss the gap."""
        observer = self._observer
        if not task.responds or not observer.is_calm:
            return
        during = {f"stopped-by-{observer.records.stop_reason(task)}"}
        if task.has_open_request:
            message = f"{task} is stopped during a request"
            observer.report(
                1, "cut-request", task.config.job_id, message, since_s=observer.now_s, during=during
            )
        for job_id, host, path in self._urls:
            if any(task in proxy.targets(host, path) for proxy in self._proxies()):
                message = f"{host}{path} leads to {task}, which is being stopped"
                observer.report(
                    1, "route-to-dead-instance", job_id, message, since_s=observer.now_s, during=during
                )

    def _proxies(self):
        return [node.proxy for node in self._observer.cluster.nodes if node.has_power]

    def _sample(self):
        proxies = self._proxies()
        for job_id, host, path in self._urls:
            url = host + path
            refusing = []
            for proxy in proxies:
                targets = proxy.targets(host, path)
                # trying suspects for want of any other instance is no worse than refusing, and has the same limit
                is_last_resort = self._observer.is_calm and all(map(_is_only_suspected, targets))
                for task in targets:
                    task.accept_request()
                    if not is_last_resort:
                        self._check_target(job_id, url, task)
                    self._check_not_replaced(job_id, f"the ingress of {proxy.name}", task)
                for task in proxy.mesh_targets(job_id):
                    self._check_not_replaced(job_id, f"the mesh of {proxy.name}", task)
                if not targets or is_last_resort:
                    refusing.append(proxy)
            self._check_refusals(job_id, host, url, refusing)

    def _check_target(self, job_id, url, task):
        observer = self._observer
        if task.responds or not observer.is_calm:
            return
        noticed_s = observer.now_s - NOTICE_S
        if task.signalled_s is None and task.responded_until_s > noticed_s:
            return
        if _is_only_suspected(task) and not self._known_instances(job_id):
            return
        during = observer.timeline.since(noticed_s, job_id)
        if task.signalled_s is not None:
            during.add(f"stopped-by-{observer.records.stop_reason(task)}")
        message = f"{url} leads to {task}, which does not respond"
        since_s = max(task.started_s, task.responded_until_s)
        observer.report(1, "route-to-dead-instance", job_id, message, since_s=since_s, during=during)

    def _check_not_replaced(self, job_id, sender, task):
        """Whatever fails, a node that knows the new owner of a volume never sends a request to the old one."""
        observer = self._observer
        for volume in task.volumes:
            newest = self._newest.get((sender, volume), task)
            if task.volumes == newest.volumes or self._first_start_s(task) >= self._first_start_s(newest):
                self._newest[sender, volume] = task
                continue
            since_s = newest.started_s
            during = observer.timeline.since(since_s, job_id, task.machine.name)
            message = f"{sender} sends requests to {task}, although it knows of {newest}"
            observer.report(3, "route-to-superseded-volume", job_id, message, since_s=since_s, during=during)

    def _first_start_s(self, task):
        """That of its allocation: a restart on the superseded copy does not make it the newer owner."""
        runs = self._observer.instances(task.config.job_id)
        return min(run.started_s for run in runs if run.config.alloc_id == task.config.alloc_id)

    def _check_refusals(self, job_id, host, url, proxies):
        observer = self._observer
        # a proxy that has just got its power back may have an old table
        proxies = [proxy for proxy in proxies if observer.is_calm or not self._was_off(proxy)]
        instances = self._known_instances(job_id) if proxies else []
        if not instances:
            self._refused_since_s.pop(url, None)
            return
        since_s = self._refused_since_s.setdefault(url, observer.now_s)
        if observer.now_s - since_s < _UPDATE_S + instances[0].request_s:
            return
        machines = [task.machine.name for task in instances]
        during = observer.timeline.since(since_s - NOTICE_S, job_id, *machines)
        if proxies[0].targets(host, "/"):
            during.add("one-path-only")
        guarantee = 3 if observer.timeline.since(since_s - NOTICE_S, MACHINES) else 1
        message = f"{url} leads nowhere, although {instances[0]} responds"
        observer.report(guarantee, "route-without-instance", job_id, message, since_s=since_s, during=during)

    def _was_off(self, proxy):
        return "power-loss" in self._observer.timeline.since(self._observer.last_calm_s, proxy.name)

    def _is_half_stopped(self, task):
        """Until its agent returns, nobody else can know that it has not got its signal."""
        observer = self._observer
        if "silent-agent" not in observer.timeline.since(observer.now_s, task.machine.name):
            self._interrupted.discard(task)
        elif observer.records.is_stopping_by_grant(task):
            self._interrupted.add(task)
        return task in self._interrupted

    def _has_lost_its_quota(self, task):
        """Its node has returned, but the quota was lowered meanwhile, so the lost allocation cannot continue."""
        observer = self._observer
        if observer.records.is_wanted(task):
            return False
        node = next(node for node in observer.cluster.nodes if node.machine is task.machine)
        return observer.records.is_ready(node) and observer.timeline.is_in_progress("quota", CLUSTER)

    def _known_instances(self, job_id):
        """The serving instances that every ingress node has had the chance to learn of, and that are not leaving."""
        observer = self._observer
        known = []
        for task in observer.serving(job_id):
            is_established = task.responds_from_s < observer.last_calm_s - NOTICE_S
            has_no_future = observer.records.is_lost_for_good(task) or self._has_lost_its_quota(task)
            is_leaving = observer.records.is_dismissed(task) or has_no_future
            # requests may rather wait for a rollback
            has_only_errors = task.config.env.get("FRONT_PAGE") == "500"
            if is_established and not (is_leaving or has_only_errors) and not self._is_half_stopped(task):
                known.append(task)
        return known
