"""Guarantee 2: missing instances are reported, and so is their return; nothing is reported without a cause."""

from collections import Counter, defaultdict

from daemon.model.policies import SECOND
from tests.sim.guarantees.observer import MACHINES, NOTICE_S, SETTLE_S
from tests.sim.guarantees.outages import Outages
from tests.sim.guarantees.timeline import CLUSTER

#: the `after` of the notifier.
AFTER_S = 15.0
#: as docs/manual/alerts.md says: how long a message may wait for further news, and how long a condition must be
#: absent before it is resolved. Each of two relapses quadruples the latter.
_GATHER_S = 60.0
_CLEAR_S = 15.0
_REPORT_S = NOTICE_S + AFTER_S + _GATHER_S
#: such alerts outlast their causes: until the next version, and until the next backup.
_DEPLOYMENT = "deployment/"
_FAILED_BACKUP = "cluster/backup/"

#: what justifies an alert about a job even if enough instances respond: something fails, or work cannot proceed.
_JOB_CAUSES = {
    "hang",
    "crash",
    "hang-prestart",
    "purge-variable",
    "failing-version",
    "fail-canary",
    "competing-job",
    "quota",
    "overdue-drain",
    "overdue-start",
    "dependency-down",
    "unplaced",
}


class ReportingChecker:
    """Compares the outages with what the notifier's receiver gets, and with what `job status` shows."""

    def __init__(self, observer, receiver):
        self._observer = observer
        self._receiver = receiver
        self._outages = Outages(observer)
        self._node_names = {node.identity.node_id: node.name for node in observer.cluster.nodes}
        #: job -> the health that `job status` has last shown.
        self._shown = {}
        #: (job, beginning of an outage) -> health -> for how many samples it was shown without an alert.
        self._shown_in_outage = defaultdict(Counter)
        #: open alert -> when it last had a cause.
        self._justified_s = {}
        self._successful_deployments = set()
        observer.on_sample.append(self._sample)
        observer.on_sample.append(self._check_deployments)
        receiver.on_alert.append(self._check_cause)

    @property
    def has_outage(self):
        return bool(self._outages.began_s)

    def status_shown(self, job_id, health):
        """A user has run `job status`."""
        self._shown[job_id] = health
        # a node may have booted since the last sample
        self._observer.note_power()
        if health == "healthy" and self._is_noticeable(job_id) and self._has_lasted(job_id, NOTICE_S):
            self._report_outage("healthy-in-outage", job_id, "it is shown as healthy", health)

    def _is_noticeable(self, job_id):
        """One instance may begin to hang just before another recovers, and no check can have seen that yet."""
        observer = self._observer
        hanging = (task for task in observer.running(job_id) if task.hangs)
        just_now = sum(task.responded_until_s > observer.now_s - NOTICE_S for task in hanging)
        return observer.missing(job_id) > just_now

    def awaited_recoveries(self):
        """The open alerts that a run should wait for. After several relapses, the wait would be too long."""
        open_ids = [id_ for id_ in self._receiver.firing if not id_.startswith((_FAILED_BACKUP, _DEPLOYMENT))]
        return [id_ for id_ in open_ids if self._receiver.relapses(id_) < 2]

    def _sample(self):
        self._note_obstacles()
        # a failed deployment says nothing about the instances
        alerts = [alert for alert in self._receiver.firing.values() if alert["kind"] != "deployment"]
        reported = {self._subject(alert) for alert in alerts}
        for subject, began_s in self._outages.began_s.items():
            shown = self._shown_in_outage[subject, began_s]
            shown[self._shown.get(subject)] += 1
            if subject in reported:
                shown.clear()
            elif self._has_lasted(subject, _REPORT_S):
                usual_health = max(shown, key=shown.get)
                self._report_outage("unreported-outage", subject, "nobody was told", usual_health)
        for alert in alerts:
            self._check_recovery(alert)

    def _check_deployments(self):
        """None succeeds while one of its instances has been hanging for long enough to be noticed."""
        observer = self._observer
        records = observer.records
        for job_id in observer.services:
            deployment_id = records.successful_deployment(job_id)
            if deployment_id is None or deployment_id in self._successful_deployments:
                continue
            self._successful_deployments.add(deployment_id)
            for task in observer.running(job_id):
                is_counted = records.deployment_of(task) == deployment_id and records.is_wanted(task)
                is_noticeable = task.hangs and task.responded_until_s < observer.now_s - NOTICE_S
                if is_counted and is_noticeable and observer.is_calm and not records.is_withdrawn(task):
                    message = f"its deployment succeeds although {task} hangs"
                    observer.report(2, "false-success", job_id, message, since_s=observer.now_s, during=())

    def _note_obstacles(self):
        observer = self._observer
        for job_id in observer.services:
            group = observer.records.group(job_id)
            if group is None:
                continue
            if any(observer.missing(dependency.job) for dependency in group.depends_on):
                observer.timeline.mark("dependency-down", job_id)
            if self._outages.unplaced_for_s(job_id) > NOTICE_S:
                observer.timeline.mark("unplaced", job_id)
            # operations that follow each other before the instance serves share one deadline
            if self._outages.short_for_s(job_id) > group.update.healthy_deadline_ns / SECOND:
                observer.timeline.mark("overdue-start", job_id)
            for task in observer.running(job_id):
                if task.is_broken:
                    observer.timeline.mark("failing-version", job_id)
                if observer.records.is_canary(task):
                    observer.timeline.mark("canary", job_id)
                if observer.timeline.is_in_progress("overdue-drain", task.machine.name):
                    observer.timeline.mark("overdue-drain", job_id)

    def _subject(self, alert):
        return alert["job"] or self._node_names.get(alert["node"], CLUSTER)

    def _has_lasted(self, subject, limit_s):
        """Whether the subject has had an outage for that long, in a calm cluster."""
        if subject not in self._outages.began_s:
            return False
        since_s = max(self._outages.began_s[subject], self._observer.last_fault_s + SETTLE_S)
        return self._observer.now_s - since_s > limit_s

    def _report_outage(self, check, subject, problem, health):
        observer = self._observer
        began_s = self._outages.began_s[subject]
        message = f"its outage has lasted {observer.now_s - began_s:.0f} s, and {problem}"
        if subject in observer.services:
            message += f" ({len(observer.serving(subject))} serving, {observer.missing(subject)} missing)"
        during = self._during(subject, began_s, health)
        observer.report(2, check, subject, message, since_s=began_s, during=during)

    def _during(self, subject, since_s, health):
        during = self._observer.timeline.since(since_s, subject, CLUSTER) | self._observer.symptoms(subject)
        if health is not None:
            during.add(f"shown-{health}")
        return during

    def _had_cause(self, alert, since_s):
        timeline = self._observer.timeline
        subject = self._subject(alert)
        if alert["node"]:
            servers = [server.name for server in self._observer.cluster.servers]
            return bool(timeline.since(since_s, subject, *servers) - {"drain", "drain-deadline"})
        if alert["id"].startswith(_FAILED_BACKUP):
            return bool(timeline.since(0.0, MACHINES))
        if timeline.since(since_s, MACHINES):
            return True
        if not alert["job"]:
            return False
        if self._outages.last_seen_s[subject] >= since_s:
            return True
        # a failed deployment, whose own alert needs a cause, leaves its job degraded
        deployment = self._receiver.firing.get(f"{_DEPLOYMENT}default/{subject}")
        if alert["kind"] == "job" and deployment and "reverted" not in deployment["summary"]:
            return True
        return bool(timeline.since(since_s, subject, CLUSTER) & _JOB_CAUSES)

    def _check_cause(self, alert):
        observer = self._observer
        self._justified_s[alert["id"]] = observer.now_s
        since_s = observer.now_s - _REPORT_S - SETTLE_S
        if alert["status"] == "resolved" or self._had_cause(alert, since_s):
            return
        subject = self._subject(alert)
        during = self._during(subject, observer.now_s - SETTLE_S, self._shown.get(subject))
        if self._outages.last_short_s[subject] > observer.now_s - NOTICE_S:
            during.add("planned-start")
        message = f'"{alert["summary"]}" was sent, although nothing has failed or is overdue'
        observer.report(2, "false-alarm", subject, message, since_s=observer.now_s, during=during)

    def _check_recovery(self, alert):
        observer = self._observer
        id_ = alert["id"]
        subject = self._subject(alert)
        recently_s = observer.now_s - SETTLE_S
        if self._had_cause(alert, recently_s) or self._outages.last_short_s[subject] > recently_s:
            self._justified_s[id_] = observer.now_s
        since_s = self._justified_s[id_]
        if observer.now_s - since_s > _CLEAR_S * 4 ** min(2, self._receiver.relapses(id_)) + _GATHER_S:
            message = f'"{alert["summary"]}" is not resolved, although its cause has ended'
            during = self._during(subject, since_s, self._shown.get(subject))
            observer.report(2, "unreported-recovery", subject, message, since_s=since_s, during=during)
