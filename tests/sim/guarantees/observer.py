"""Samples the simulated world for the checkers: which instances respond, and which machines have a fault.

Theory: no orchestrator knows of an event at once, and a fault can hide one for as long as it lasts. So checkers allow
NOTICE_S, and hold encamp to its deadlines only while the cluster is *calm*: without a fault for SETTLE_S. A node that
stays without power disturbs that only when it fails and when it returns.
"""

from collections import defaultdict

from tests.sim.guarantees.records import Records
from tests.sim.guarantees.timeline import Timeline
from tests.support.known_failures import Violation

SAMPLE_S = 0.5
#: for a check to fail, for its result to reach the servers, and for their decision to reach the nodes.
NOTICE_S = 10.0
#: for an election, for agents to reconnect, and for a dead node to miss its heartbeats.
SETTLE_S = 30.0
#: the subject under which the timeline has the faults of all machines.
MACHINES = "machines"
#: an agent that is not running before this time is not a fault.
_BOOTED_S = 4.0


class Observer:
    """`services`: the ids of the jobs that the guarantees are checked for."""

    def __init__(self, cluster, services):
        self.cluster = cluster
        self.world = cluster.world
        self.services = services
        self.records = Records(self.world)
        self.timeline = Timeline(self.world)
        #: the functions that are called after each sample.
        self.on_sample = []
        #: job -> count -> when the job last had that count.
        self.counts = defaultdict(dict)
        self.last_fault_s = 0.0
        self.last_calm_s = 0.0
        self._without_power = []
        self._reported = set()
        self.world.at(_BOOTED_S, self._sample)

    @property
    def now_s(self):
        return self.world.loop.time()

    @property
    def is_calm(self):
        return self.now_s - self.last_fault_s >= SETTLE_S

    def has_fault(self, machine_name):
        return any(name == machine_name for _, name in self._faults())

    def instances(self, job_id):
        """The processes of the job's main task, including those that have ended; the oldest first."""
        return [task for task in self.world.started[job_id] if not task.is_prestart]

    def running(self, job_id):
        return [task for task in self.world.running(job_id) if not task.is_prestart]

    def serving(self, job_id):
        """The instances that would respond now, without canaries."""
        return [task for task in self.running(job_id) if task.responds and not self.records.is_canary(task)]

    def missing(self, job_id):
        """How many more instances should be serving."""
        group = self.records.group(job_id)
        if group is None:
            return 0
        return max(0, group.count - len(self.serving(job_id)))

    def symptoms(self, job_id):
        """What is wrong with the job now. This tells known failures apart."""
        symptoms = set()
        for task in self.world.running(job_id):
            if self.records.is_dismissed(task) or self.records.is_withdrawn(task):
                symptoms.add("instance-leaves")
            elif task.is_prestart:
                symptoms.add("instance-in-prestart")
            elif task.hangs:
                symptoms.add("instance-hangs")
            elif task.is_broken:
                symptoms.add("instance-broken")
            elif not task.responds and task.signalled_s is None:
                symptoms.add("instance-starts")
        if any(map(self.records.is_ready, self._without_power)):
            symptoms.add("dead-node-is-ready")
        return symptoms

    def report(self, guarantee, check, subject, message, *, since_s, during):
        """Record a violation once, however many samples show it. The run continues."""
        if (check, subject, since_s) in self._reported:
            return
        self._reported.add((check, subject, since_s))
        self.world.note("VIOLATION", check, subject, message)
        violation = Violation(guarantee, check, subject, frozenset(during), since_s, message)
        self.world.broken_guarantees.append(violation)

    def _sample(self):
        self.world.later(SAMPLE_S, self._sample)
        for fault, machine in self._faults():
            self.timeline.mark(fault, machine)
            self.timeline.mark(fault, MACHINES)
            if fault != "power-loss":
                self.last_fault_s = self.now_s
        self.note_power()
        if self.is_calm:
            self.last_calm_s = self.now_s
        for check in self.on_sample:
            check()

    def note_power(self):
        """A node that has lost or regained its power ends the calm."""
        without_power = [node for node in self.cluster.nodes if not node.has_power]
        if without_power != self._without_power:
            self._without_power = without_power
            self.last_fault_s = self.now_s

    def _faults(self):
        """The present faults, each with the name of its machine."""
        for server in self.cluster.servers:
            if not server.machine.is_active:
                yield "silent-server", server.name
        for node in self.cluster.nodes:
            if not node.has_power:
                yield "power-loss", node.name
            elif not node.machine.is_active:
                yield "silent-agent", node.name
        for name, machine in self.world.machines.items():
            if machine.disk_is_full:
                yield "full-disk", name
            if machine.supervisor_is_away:
                yield "no-supervisor", name
            if machine.disk_slow_s or name in self.world.network.slow_s:
                yield "slow-machine", name
        for sender, receiver in self.world.network.cut:
            yield "partition", sender
            yield "partition", receiver
