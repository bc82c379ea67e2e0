"""Compares one group of a job with its allocations: what stops, what is updated, what is placed. Pure.

Theory: the order of the steps is fixed: sort into sets; split the failed ones; stop the surplus; compare with the
newest spec; add canaries; fill up to the count; let the deployment say how many updates may begin. The deployment
limits the rate of destructive updates and of changed checks, not of placements. Canaries do not count towards the
group's count until they are promoted, and until then the other allocations stay as they are.
"""

from collections.abc import Container, Iterable

from msgspec.structs import replace

from daemon.jobspec.updates import is_destructive
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.scheduling.disruption import Disruption
from daemon.model.scheduling.stops import StopReason
from daemon.scheduler.reconcile import canaries, once, overlap
from daemon.scheduler.reconcile.away import set_apart
from daemon.scheduler.reconcile.classify import Sets, classify, stuck_on_lost_nodes
from daemon.scheduler.reconcile.decision import GroupDecision, Replace, Stop
from daemon.scheduler.reconcile.facts import GroupFacts, JobFacts
from daemon.scheduler.reconcile.failures import Ended
from daemon.scheduler.reconcile.fatal import hold_back
from daemon.scheduler.reconcile.handover import Handover
from daemon.scheduler.reconcile.reconnect import settle
from daemon.scheduler.reconcile.surplus import stop_surplus
from daemon.state.job_versions import newest_stable


class GroupPass(GroupFacts):
    """The steps, in order."""

    def __init__(self, job: JobFacts, group: TaskGroup, allocs: list[Allocation]) -> None:
        super().__init__(job, group, job.deployments.group(group), Sets(), GroupDecision(group.name))
        self.allocs = allocs
        self.ended = Ended()
        self.handover = Handover(job)

    def run(self) -> GroupDecision:
        """What must change in the group."""
        if self.allocs or self.finished or self.deployment.is_scaled:
            self._compared()
        else:
            self._first()
        if self.group.name in self.job.input.holds:
            self.decision.gate()
        return self.decision

    def _first(self) -> None:
        """A shortcut for a group without allocations, with the same result as `_compared`."""
        if self.deployment.open:
            self.decision.held = self._awaiting_database()
            self.decision.fresh = list(range(self.group.count - self.decision.held))
        else:
            self.decision.held = self.group.count
            self._canaries([], [])
        self.job.deployments.begin(
            self.group.name, self.deployment, self.group.count, ran=False, changing=False
        )

    def _awaiting_database(self) -> int:
        """How many instances cannot start yet, because they would be standbys of nothing."""
        is_unfounded = self.group.postgres is not None and self.group.name not in self.job.input.founded
        return max(0, self.group.count - 1) if is_unfounded else 0

    def _compared(self) -> None:
        job, group, deployment, decision = self.job, self.group, self.deployment, self.decision
        stuck = stuck_on_lost_nodes(self.allocs, job.nodes)
        decision.stops.extend(Stop(alloc, StopReason.NODE_LOST, ClientStatus.LOST) for alloc in stuck)
        if job.batch:
            self.allocs = [alloc for alloc in self.allocs if not (alloc.terminal and job.outdated(alloc))]
        elif group.once:
            self.allocs = once.that_count(self, self.allocs)
        self.allocs, waiting = overlap.resolve(self, self.allocs)
        sets = self.sets = classify(
            self.allocs,
            job.nodes,
            batch=job.batch,
            once=group.once,
            disconnect=group.disconnect,
            now_ns=job.input.now_ns,
            eval_id=job.input.evaluation.id,
        )
        held_back = hold_back(self)
        self._settle()
        canaries.stop_stale(self)
        away = set_apart(self)
        decision.stops.extend(Stop(alloc, StopReason.NODE_LOST, ClientStatus.LOST) for alloc in sets.lost)
        sets.lost = canaries.forget_marked([*sets.lost, *away.unreplaced])
        renewing = self._may_renew()
        ended = self.ended = job.failures.split(group, deployment, sets.untainted, renewing=renewing)
        held, sets.untainted = canaries.set_aside(ended.kept, deployment)
        again, ended.now = canaries.set_aside(ended.now, deployment)
        stop_surplus(self, ended)
        if not (renewing or held) and self._may_renew():
            # canaries would have come first because of running allocations, but these were surplus.
            sets.untainted = job.failures.renew_late(ended, sets.untainted)
        decision.later, decision.unasked = [*ended.later, *held_back], ended.unasked
        destructive = self._compare()
        decision.ignored += len(held)
        self._canaries([*held, *again], destructive)
        decision.replacements.extend(_rescheduled(alloc, alloc.index, canary=True) for alloc in again)
        self._migrations()
        added = self._fill(hold=away.hold)
        decision.in_place += job.deployments.adopted(group, sets.untainted)
        if not (added or destructive or decision.in_place):
            decision.in_place = job.deployments.healthy_too_late(group.name, sets.untainted)
        total = added + len(decision.in_place) + len(destructive)
        changing = bool(destructive or decision.in_place)
        self._roll(destructive, waiting)
        self._rebalance()
        overlap.start_first(self, waiting)
        ran = any(not job.outdated(alloc) for alloc in self.allocs)
        job.deployments.begin(group.name, deployment, total, ran=ran, changing=changing)
        decision.judging = job.deployments.waits_for_health(self.allocs)
        self._keep_versions()
        decision.stops = [self._as_lost(stop) for stop in decision.stops]
        # surplus allocations are stopped, so nothing waits for them to come back.
        over = {stop.alloc.id for stop in decision.stops}
        decision.unknown = [(due, alloc) for due, alloc in decision.unknown if alloc.id not in over]

    def _as_lost(self, stop: Stop) -> Stop:
        """A node that is lost or disconnected cannot report the end of what stops there: it is lost at once."""
        ended = stop.client_status is not None or stop.alloc.client_terminal
        if ended or not self.job.on_lost_node(stop.alloc):
            return stop
        return replace(stop, client_status=ClientStatus.LOST)

    def _settle(self) -> None:
        """Keep either an allocation that is back or its replacement, and stop the other."""
        sets, decision = self.sets, self.decision
        if not sets.reconnecting:
            return
        settled = settle(self.group, self.job.job, sets.reconnecting, self.allocs, batch=self.job.batch)
        decision.stops.extend(Stop(alloc, why) for alloc, why in settled.stops)
        gone = {alloc.id for alloc, _ in settled.stops}
        for pool in (sets.untainted, sets.migrate, sets.lost, sets.disconnecting):
            pool[:] = [alloc for alloc in pool if alloc.id not in gone]
        sets.untainted.extend(settled.kept)
        decision.reconnected = settled.kept

    def _may_renew(self) -> bool:
        """True when failures under an older spec may start again; not while canaries must come first."""
        deployment = self.deployment
        first = (
            deployment.strategy is not None and deployment.strategy.canary > 0 and deployment.state is None
        )
        waits = first and any(self.job.changed(alloc) for alloc in self.sets.untainted if not alloc.terminal)
        return deployment.open and not waits

    def _keep_versions(self) -> None:
        """A drain or a failure must not roll out a version that is not promoted, or whose deployment has failed."""
        job, requests = self.job, self.decision.replacements
        if self.deployment.canarying:
            base = self._base()
            requests[:] = [each if each.canary else replace(each, version=base) for each in requests]
        else:
            requests[:] = [
                replace(each, version=job.versions.get(each.previous.job_version))
                if self._keeps_version(each)
                else each
                for each in requests
            ]

    def _keeps_version(self, request: Replace) -> bool:
        old = request.previous
        if self.deployment.failed and (self.job.changed(old) or self.job.gets_new_checks(old)):
            return True
        if self._returns_unchanged(old):
            return True
        is_ordered = request.reason is StopReason.UPDATE or old.desired_transition.by_user
        return not is_ordered and self.handover.lacking(old) > 0

    def _base(self) -> Job | None:
        """The newest older version that was accepted: it has allocations that are not canaries.

        None means the newest version. That is also the result if the older version's allocations can be updated in
        place.
        """
        older = [alloc for alloc in canaries.forget_marked(self.allocs) if self.job.outdated(alloc)]
        # what was lost long ago may be of a version that has failed since
        older = [alloc for alloc in older if not alloc.awaits_replacement] or older
        version = max((alloc.job_version for alloc in older), default=None)
        base = None if version is None else self.job.versions.get(version)
        return base if base is not None and is_destructive(base, self.job.job, self.group.name) else None

    def _compare(self) -> list[Allocation]:
        """Sort the untainted by what the newest spec means for them. Returns the destructive updates, by number."""
        job, decision = self.job, self.decision
        destructive: list[Allocation] = []
        for alloc in self.sets.untainted:
            if alloc.terminal or not job.outdated(alloc):
                decision.ignored += 1
            elif job.on_lost_node(alloc) or alloc.client_status == ClientStatus.UNKNOWN:
                # its node cannot be told now; it is compared again when the node is back.
                decision.ignored += 1
                decision.held += 1
            elif job.changed(alloc) or not (self.group.once or job.serves(alloc, self.group)):
                destructive.append(alloc)
            else:
                decision.in_place.append(alloc)
        return sorted(destructive, key=lambda alloc: alloc.index)

    def _canaries(self, existing: list[Allocation], destructive: list[Allocation]) -> None:
        deployment = self.deployment
        wanted = deployment.canaries_wanted(len(destructive), len(existing))
        if deployment.state is None:
            deployment.first_canaries = wanted
        self.decision.canaries = canaries.numbers(
            wanted,
            (alloc.index for alloc in existing),
            (alloc.index for alloc in destructive),
            self.group.count,
        )

    def _migrations(self) -> None:
        decision = self.decision
        drained = []
        for alloc in sorted(self.sets.migrate, key=lambda alloc: alloc.index):
            node = self.job.nodes.get(alloc.node_id)
            is_drain_over = node is None or not (node.draining or node.ready)
            must_leave = is_drain_over or alloc.desired_transition.stops_now
            is_rescheduled = self.job.batch and alloc.desired_transition.reschedule
            decision.migrated += 1
            if alloc.desired_transition.migrate_disable_placement:
                decision.stops.append(Stop(alloc, StopReason.MIGRATION))
            elif is_rescheduled and (alloc.desired_transition.by_user or not must_leave):
                decision.replacements.append(
                    Replace(alloc.index, alloc, tied=True, reschedule=True, reason=StopReason.REQUEST)
                )
            elif must_leave:
                decision.stops.append(Stop(alloc, StopReason.MIGRATION))
                decision.replacements.append(
                    Replace(alloc.index, alloc, tied=False, reschedule=is_rescheduled)
                )
            elif alloc.desired_transition.by_user:
                if self.pacing.may_reschedule(alloc):
                    decision.replacements.append(_migrated(alloc))
            else:
                drained.append(alloc)
        moving = self.pacing.moves(drained)
        decision.replacements.extend(map(_migrated, moving))
        if len(moving) < len(drained):
            self.pacing.hold(Disruption.DRAIN)

    def _rebalance(self) -> None:
        """Move what a rebalance has marked, unless the group has anything else to do."""
        if not self.decision.settled or self.group.name in self.job.input.holds:
            return
        marked = [
            alloc
            for alloc in self.sets.untainted
            if alloc.desired_transition.to_node and not (alloc.terminal or self.job.on_lost_node(alloc))
        ]
        self.decision.replacements = [
            Replace(
                alloc.index,
                alloc,
                tied=True,
                reason=StopReason.REBALANCE,
                to_node=alloc.desired_transition.to_node,
            )
            for alloc in self.pacing.moves(marked)
        ]

    def _fill(self, *, hold: bool) -> int:
        """Fill up to the count. Returns how many are missing; a deployment may hold some of them back."""
        deployment, sets, ended, decision = self.deployment, self.sets, self.ended, self.decision
        staying = (*sets.untainted, *sets.migrate)
        names = NameIndex(self.group.count, {alloc.index for alloc in staying}, self.finished)
        vacant = missing = max(0, self.group.count - len(staying) - self.finished.bit_count())
        if hold:
            decision.held += vacant
            return missing
        standbys = min(vacant, self._awaiting_database())
        decision.held += standbys
        vacant -= standbys
        for alloc in _first(ended.now, vacant):
            vacant -= 1
            forced = alloc.desired_transition.force_reschedule
            if deployment.failed and alloc.deployment_id == deployment.deployment_id and not forced:
                decision.held += 1
            else:
                decision.replacements.append(_rescheduled(alloc, names.claim(alloc.index)))
        for alloc in _first(ended.renew, vacant):
            decision.replacements.append(
                Replace(names.claim(alloc.index), alloc, tied=True, reason=StopReason.UPDATE)
            )
            vacant -= 1
        for alloc in _first(ended.repair, vacant):
            decision.replacements.append(
                Replace(
                    names.claim(alloc.index),
                    alloc,
                    tied=True,
                    reason=StopReason.REPAIR,
                    version=self._stable_version(),
                )
            )
            vacant -= 1
        for alloc in _first(sets.lost, vacant):
            decision.replacements.append(Replace(names.claim(alloc.index), alloc, tied=False))
            vacant -= 1
        for alloc in _first(self._ended_earlier(), vacant):
            index = names.claim(alloc.index)
            decision.replacements.append(
                Replace(index, alloc, tied=False, reschedule=self._was_cut_off(alloc))
            )
            vacant -= 1
        decision.fresh_version = self._stable_version() if vacant else None
        if deployment.open or decision.fresh_version is not None:
            decision.fresh.extend(names.take(vacant))
        else:
            decision.held += vacant
        return missing

    def _stable_version(self) -> Job | None:
        """The version with which a group grows that was scaled during its deployment, or after that has failed."""
        if not self.deployment.is_scaled:
            return None
        stable = newest_stable(self.job.input.old_jobs)
        if stable is None or stable.group(self.group.name) is None:
            return None
        if self.deployment.open and not is_destructive(stable, self.job.job, self.group.name):
            return None
        return stable

    def _ended_earlier(self) -> list[Allocation]:
        """Allocations that could not be replaced when they ended; one for each number that is still vacant.

        Drained and preempted ones, and lost ones of older versions, count only while the deployment allows no fresh
        placements, or if their replacement inherits their disk or their attempts.
        """
        needs_predecessor = not self.deployment.open or self.group.ephemeral_disk.is_inherited
        sets, ended = self.sets, self.ended
        found = {
            alloc.index: alloc
            for alloc in sorted(canaries.forget_marked(sets.ignored), key=lambda each: each.create_index)
            if alloc.awaits_volume
            or (alloc.awaits_replacement and self._returns_unchanged(alloc))
            or (alloc.awaits_replacement and (needs_predecessor or self._was_cut_off(alloc)))
            or (alloc.is_lost_without_replacement and not self.job.outdated(alloc))
        }
        pools = (
            (sets.untainted, sets.migrate, sets.lost, ended.now, ended.renew, ended.repair) if found else ()
        )
        used = {alloc.index for pool in pools for alloc in pool}
        used |= {index for index in found if self.finished >> index & 1}
        return [alloc for index, alloc in found.items() if index < self.group.count and index not in used]

    def _returns_unchanged(self, alloc: Allocation) -> bool:
        """Whether a drain, a failure or a lost node ends it while the version being deployed is unproven."""
        deployment = self.job.input.deployment
        if deployment is None or alloc.desired_transition.by_user or not self.job.has_unproven_update(alloc):
            return False
        is_broken = alloc.client_status == ClientStatus.FAILED or self.job.on_lost_node(alloc)
        # a deployment that began after its end may be meant to make it fit again
        has_ended_before = alloc.server_terminal and alloc.alloc_modify_index < deployment.create_index
        return (alloc.desired_transition.migrate or is_broken) and not has_ended_before

    def _was_cut_off(self, alloc: Allocation) -> bool:
        return self.job.batch and alloc.desired_transition.is_cut_off

    def _roll(self, destructive: list[Allocation], overlapping: Container[str]) -> None:
        """Begin as many updates as the deployment permits. `overlapping`: those whose predecessor still runs."""
        deployment, decision = self.deployment, self.decision
        budget = spare = 0
        if deployment.open:
            budget = deployment.budget(self.sets.untainted, self.job.job.job_modify_index, len(destructive))
            if deployment.strategy is not None:
                # allocations that a drain moves are also missing for a while
                budget = max(0, budget - len(decision.replacements))
                spare = min(budget, len(decision.fresh))
        staying = self.handover.staying(self, [*destructive, *decision.in_place])
        candidates = [alloc for alloc in destructive if alloc.id not in staying]
        updates = [
            Replace(each.index, each, tied=True, reason=StopReason.UPDATE)
            for each in self.pacing.updates(candidates, budget)
        ]
        unused = budget - len(updates)
        budget -= spare
        decision.destructive.extend(updates[:budget])
        decision.destructive += overlap.ahead(
            self, [each for each in candidates if each.id not in overlapping]
        )
        decision.spare = updates[budget:]
        decision.waiting = len(destructive) - len(decision.destructive)
        decision.ignored += decision.waiting
        decision.postpone_in_place(staying)
        self.pacing.limit_in_place(list(filter(self.job.gets_new_checks, decision.in_place)), unused)


def _first(allocs: list[Allocation], many: int) -> list[Allocation]:
    return sorted(allocs, key=lambda alloc: alloc.index)[: max(0, many)]


def _migrated(alloc: Allocation) -> Replace:
    """A move that is not urgent: the allocation stops when there is room for its replacement."""
    return Replace(alloc.index, alloc, tied=True, reason=StopReason.MIGRATION)


def _rescheduled(alloc: Allocation, index: int, *, canary: bool = False) -> Replace:
    return Replace(index, alloc, tied=True, reschedule=True, reason=StopReason.RESCHEDULE, canary=canary)


class NameIndex:
    """Numbers in use in one group. `take` gives the lowest free ones below the count, then duplicates from 0 on."""

    def __init__(self, count: int, used: Iterable[int] = (), finished: int = 0) -> None:
        """`finished`: a bit for each further number in use."""
        self.count = count
        self._used = set(used)
        self._finished = finished
        lowest_unset_bit = ~finished & (finished + 1)
        #: all numbers below it are in use.
        self._next = lowest_unset_bit.bit_length() - 1
        #: no number from here on is in `_used` or `_finished`.
        self._end = max(finished.bit_length(), max(self._used, default=-1) + 1)

    def _is_used(self, index: int) -> bool:
        return index < self._next or index in self._used or bool(self._finished >> index & 1)

    def claim(self, index: int) -> int:
        """Keep a predecessor's number if it is free, else take the next free one."""
        if self._is_used(index):
            return self.take(1)[0]
        self._used.add(index)
        self._end = max(self._end, index + 1)
        return index

    def take(self, many: int) -> list[int]:
        """`many` numbers, lowest first."""
        taken: list[int] = []
        while len(taken) < many and self._next < min(self._end, self.count):
            if not self._is_used(self._next):
                taken.append(self._next)
            self._next += 1
        # in one step, because each evaluation of a batch job names all inputs that still wait
        rest = range(self._next, min(self.count, self._next + many - len(taken)))
        self._next += len(rest)
        taken += rest
        return [*taken, *range(many - len(taken))]
