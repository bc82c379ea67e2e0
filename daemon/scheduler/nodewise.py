"""Decides for each allocation of a system or sysbatch job whether it stays, stops or is replaced. Pure.

Theory: such a job has one allocation of a group on every node that it targets. The first rule that applies decides: the
node is lost; the node is disconnected or held, and the scheduler waits for it; a stop was requested; the node is
draining, and the allocation stays until the drain asks for its stop; the job does not target the node (or the node
accepts no new work, and the spec has changed); the spec has changed; otherwise the allocation continues. The row of a
node that has its allocation is removed from `missing`. A finished allocation of a sysbatch job counts as long as the
spec is the same. An allocation of the newest spec stays, also while its driver or devices are unhealthy or not
found; an older one is updated when its driver is healthy again. A node with a full disk is judged like a ready one, but
an allocation that must be replaced waits for space.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from daemon.fleet.columns import Mask
from daemon.fleet.deltas import DISK_FULL, STATE_WORDS
from daemon.fleet.fleet import Fleet
from daemon.jobspec.updates import is_destructive
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.scheduling.plan import NodeView
from daemon.model.scheduling.stops import StopReason
from daemon.scheduler.reconcile.classify import Fate, fate, lost_after_ns
from daemon.scheduler.reconcile.decision import GroupDecision, Stop


class Targets(NamedTuple):
    """How the nodes suit one group."""

    #: nodes that can take it.
    feasible: Mask
    #: nodes where an allocation of the newest spec may stay.
    keeping: Mask
    #: nodes on which one of its drivers is unhealthy.
    driver_down: Mask


@dataclass
class Nodewise:
    """The facts that all groups share."""

    job: Job
    versions: dict[int, Job]
    nodes: dict[str, NodeView]
    fleet: Fleet
    now_ns: int
    serves: Callable[[Allocation, TaskGroup], bool]
    begins_anew: Callable[[Allocation], bool]
    eval_id: str

    def judge(
        self,
        group: TaskGroup,
        allocs: list[Allocation],
        targets: Targets,
        missing: Mask,
        decision: GroupDecision,
    ) -> list[Allocation]:
        """Sort a group's allocations into the decision. Returns those that must be replaced, ordered by node."""
        destructive = []
        for alloc in allocs:
            if self._judge_one(group, alloc, targets, missing, decision):
                row = self.fleet.row_of[alloc.node_id]
                if self.fleet.state[row] == DISK_FULL:
                    # its replacement is missing. It must not use up the max_parallel of the other nodes
                    missing[row] = True
                    decision.ignored += 1
                    decision.held += 1
                else:
                    destructive.append(alloc)
        return sorted(destructive, key=lambda alloc: alloc.node_id)

    def _judge_one(
        self, group: TaskGroup, alloc: Allocation, targets: Targets, missing: Mask, decision: GroupDecision
    ) -> bool:
        """True when an allocation of the newest spec must replace it."""
        row = self.fleet.row_of.get(alloc.node_id, -1)
        changed = alloc.job_spec_index != self.job.job_modify_index
        if alloc.terminal:
            if self.job.type == JobType.SYSBATCH and alloc.client_terminal and not changed and row >= 0:
                missing[row] = False
            return False
        what = fate(alloc, self.nodes.get(alloc.node_id), group.disconnect, self.now_ns, self.eval_id)
        if what is Fate.LOST:
            decision.stops.append(Stop(alloc, StopReason.NODE_LOST, ClientStatus.LOST))
            return False
        if what is Fate.DISCONNECTING:
            decision.unknown.append((self.now_ns + lost_after_ns(group.disconnect), alloc))
        if what in (Fate.DISCONNECTING, Fate.HELD) or alloc.client_status == ClientStatus.UNKNOWN:
            decision.ignored += 1
            if row >= 0:
                missing[row] = False
            return False
        if what is Fate.RECONNECTING:
            decision.reconnected.append(alloc)
        if alloc.desired_transition.migrate:
            decision.stops.append(Stop(alloc, StopReason.REQUEST))
            return False
        node = self.nodes.get(alloc.node_id)
        if node is not None and node.draining:
            # it stays until the drain asks for its stop, even if the spec has changed
            decision.ignored += 1
            return False
        if row >= 0 and STATE_WORDS[self.fleet.state[row]] == "restarting":
            # its return brings another evaluation
            missing[row] = False
            decision.ignored += 1
            decision.held += changed
            return False
        ready = row >= 0 and bool(self.fleet.ready[row] or self.fleet.state[row] == DISK_FULL)
        if ready and changed and targets.keeping[row] and targets.driver_down[row]:
            # nothing could replace it. The driver's recovery brings another evaluation
            missing[row] = False
            decision.ignored += 1
            return False
        targeted = targets.feasible if changed else targets.keeping
        if row < 0 or (not ready and changed) or (ready and not targeted[row]):
            decision.stops.append(Stop(alloc, StopReason.NODE_NOT_TARGETED))
            return False
        missing[row] = False
        if ready and self.begins_anew(alloc):
            return True
        if not ready or not changed:
            decision.ignored += 1
            return False
        old = self.versions.get(alloc.job_version)
        if is_destructive(old, self.job, group.name) or not self.serves(alloc, group):
            return True
        decision.in_place.append(alloc)
        return False
