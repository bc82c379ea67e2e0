"""What must always hold: looked at after every entry that any server applies, and after every start of a task.

Theory: `State.apply` is the only writer, so whoever hears of each call sees everything; nothing in production has to
know that it is watched. Entries are the same on all servers, and what was acknowledged is among them: the checkers
hold one list of what was applied at each index.
"""

import contextlib
from collections import Counter
from zlib import crc32

from daemon.model.base import encode
from daemon.model.enums import ClientStatus, JobType, Trigger
from daemon.model.errors import EncampError
from daemon.state.commands import JobRegister
from daemon.state.state import State
from daemon.state.write_table import Repeated, WriteTable
from tests.sim.catalog import Catalog
from tests.sim.csi import Storage
from tests.sim.dependencies import DependencyRules
from tests.sim.multiregion import RolloutRules
from tests.sim.process import CURRENT
from tests.sim.quotas import QuotaRules
from tests.sim.rebalancing import check_moves
from tests.sim.restarts import RestartRules
from tests.sim.sizes import size_of
from tests.sim.tell import tell

#: after each start of a whole cluster it may count up to two minutes that nobody has seen.
AHEAD_S = 600.0
#: the work of so many nodes may be given up within a minute, in a cluster of few nodes.
GIVEN_UP_MAX = 3


class Checkers:
    """The invariants of one world."""

    def __init__(self, world):
        self.world = world
        #: index -> checksum of the command that was applied there, by whoever came first.
        self.applied = {}
        self.entries = 0
        #: the state of the server that was the first to apply the newest entry.
        self.newest_state = None
        #: of all that users have submitted.
        self.marks = set()
        #: jobs that other regions have stored.
        self.abroad = set()
        #: lost node -> when its work was given up.
        self.given_up = {}
        #: set by scenarios that harm only servers.
        self.nodes_are_healthy = False
        self.catalog = Catalog(world)
        self.dependencies = DependencyRules(world)
        self.rollouts = RolloutRules(world)
        self.quotas = QuotaRules(world)
        self.storage = Storage(world)
        self.restarts = RestartRules(world)

    @contextlib.contextmanager
    def watching(self):
        """Hear of every entry that simulated servers apply."""
        real = State.apply

        def apply(state, index, command):
            changes = real(state, index, command)
            process = CURRENT.get()
            if process is not None:
                self._applied(process, state, command, changes)
            return changes

        real_fault = WriteTable.fault

        def fault(table, write_id):
            found = real_fault(table, write_id)
            if isinstance(found, Repeated) and CURRENT.get() is not None:
                self.world.saw("a copy of a write was known")
            return found

        State.apply, WriteTable.fault = apply, fault
        try:
            yield
        finally:
            State.apply, WriteTable.fault = real, real_fault

    def _applied(self, process, state, command, changes):
        index, checksum = changes.index, crc32(encode(command))
        applied = self.applied if process.machine.region == "global" else {}
        is_first = index not in applied
        known = applied.setdefault(index, checksum)
        result = changes.result if isinstance(changes.result, EncampError) else ""
        kind = type(command).__name__
        self.world.note(process.name, "applies", index, kind, checksum, result)
        self.entries += 1
        self._check_region(process.machine.region, command)
        self.rollouts.check(process.machine.region, state, changes)
        if process.machine.region != "global":
            return
        if known != checksum:
            self.world.violated(
                f"entry {index} is {kind} on {process.name}, and was something else when it was applied first"
            )
        if is_first and self.world.story is not None:
            self.world.story += [f"    {index} {line}" for line in tell(changes)]
        if is_first and kind == "Noop" and index > 10:
            self.world.saw("another term has begun")
        if is_first and kind == "PeriodicLaunch" and not result:
            self.world.saw("a periodic job was launched")
        if is_first and changes.dropped and kind in ("PlanApply", "PlansApply"):
            self.world.saw("apply left out a part of a plan")
        if is_first:
            self.newest_state = state
            self._check_time(changes)
            self._check_names(state, changes)
            self._check_nodes(state, changes)
            self._check_writes(command, changes)
            self._check_healthy(changes)
            self._check_losses(changes)
            self._check_held(state, changes)
            self.catalog.check(state, changes)
            self.dependencies.check(state, changes)
            self.quotas.check(state, command, changes)
            check_moves(self.world, state, changes)
            self.storage.check(changes)
            self.restarts.check(state, changes)

    def _check_region(self, region, command):
        """What is meant for one region is never written in another; such jobs end with its name."""
        if not isinstance(command, JobRegister):
            return
        job = command.job.id
        if region != "global":
            self.abroad.add(job)
        if ("@" in job) != (region != "global") or ("@" in job and not job.endswith(f"@{region}")):
            self.world.violated(f"job {job} was written in region {region}")

    def _check_writes(self, command, changes):
        """What a user submitted takes effect once, so that it never undoes a later write."""
        if not isinstance(command, JobRegister) or command.job.reverts_to >= 0:
            return
        mark = command.job.meta.get("mark", "")
        if mark and not isinstance(changes.result, EncampError):
            if mark in self.marks:
                self.world.violated(
                    f"entry {changes.index}: write {mark} of job {command.job.id} took effect twice"
                )
            self.marks.add(mark)

    def _check_healthy(self, changes):
        """A node that can reach every working server is never given up, whatever happens to the servers."""
        for _, after in changes.nodes if self.nodes_are_healthy else ():
            if after is not None and after.lost:
                self.world.violated(f"{after.name} is healthy, and was taken for {after.status}")

    def _check_losses(self, changes):
        """When many nodes vanish at once, their work is given up little by little."""
        for before, after in changes.nodes:
            if after is None or not after.lost:
                self.given_up.pop((after or before).id, None)
                if after is not None and before is not None and before.held:
                    self.world.saw("a held node came back")
            elif after.held:
                self.world.saw("a node was held")
            elif before is None or before.held or not before.lost:
                self.given_up[after.id] = changes.time_ns
                if before is not None and before.held:
                    self.world.saw("the work of a held node was released")
        recent = [at for at in self.given_up.values() if changes.time_ns - at < 60 * 10**9]
        if len(recent) > GIVEN_UP_MAX:
            self.world.violated(
                f"entry {changes.index}: the work of {len(recent)} lost nodes is given up within a minute"
            )

    def _check_held(self, state, changes):
        """What runs on a held node is replaced only when a user asks for it."""
        lost = {
            new.id: new
            for old, new in changes.allocs
            if old is not None
            and new is not None
            and new.client_status == ClientStatus.LOST != old.client_status
        }
        for old, new in changes.allocs if lost else ():
            previous = lost.get(new.previous_allocation) if old is None and new is not None else None
            node = state.node(previous.node_id) if previous is not None else None
            if node is not None and node.held:
                evaluation = state.eval(new.eval_id)
                if evaluation is not None and evaluation.triggered_by != Trigger.JOB_REGISTER:
                    self.world.violated(
                        f"entry {changes.index}: {new.name} is replaced before the turn of its node {node.name}"
                    )

    def _check_time(self, changes):
        """Deadlines count by the entries' times: whatever clocks show, these never run ahead of what has passed."""
        ahead_s = (changes.time_ns - self.world.wall_ns(0.0)) / 1e9
        if ahead_s > AHEAD_S:
            self.world.violated(
                f"entry {changes.index}: the cluster's time is {ahead_s:.0f} s ahead of what has passed"
            )

    def _check_names(self, state, changes):
        """Never two wanted allocations under one name, but for canaries, start-first and what is out of sight."""
        jobs = {(block.namespace, block.job_id): None for block in changes.blocks}
        jobs.update({(new.namespace, new.job_id): None for old, new in changes.allocs if _begins(old, new)})
        for key in jobs:
            job = state.job(*key)
            if job is None or job.type in (JobType.SYSTEM, JobType.SYSBATCH):
                continue
            live = [alloc for alloc in state.allocs_by_job(*key) if not alloc.terminal]
            overlapped = {alloc.overlaps for alloc in live}
            names = Counter(
                alloc.name
                for alloc in live
                if alloc.id not in overlapped and not _is_canary(alloc) and not _may_be_double(state, alloc)
            )
            double = [name for name, count in names.items() if count > 1]
            if double:
                self.world.violated(
                    f"entry {changes.index}: {double[0]} is wanted running {names[double[0]]} times"
                )

    def _check_nodes(self, state, changes):
        """What is wanted on a node fits into it, and no two hold one port."""
        nodes = {node_id: None for block in changes.blocks for node_id in block.nodes}
        nodes.update({new.node_id: None for old, new in changes.allocs if _begins(old, new)})
        for node_id in nodes:
            node = state.node(node_id)
            live = [alloc for alloc in state.allocs_by_node(node_id) if not alloc.terminal]
            cpu = sum(size_of(alloc)["cpu"] for alloc in live)
            memory_mb = sum(size_of(alloc)["memory"] for alloc in live)
            room = node.node_resources
            # a block may name nodes whose rows were left out
            new = (alloc for alloc in live if alloc.create_index == changes.index)
            if not all(_takes_work(node) or _stays_with_data(state, node, alloc) for alloc in new):
                self.world.violated(
                    f"entry {changes.index}: new work for node {node.name}, which is not ready"
                )
            if cpu > room.cpu_shares or memory_mb > room.memory_mb:
                self.world.violated(
                    f"entry {changes.index}: node {node.name} has {room.cpu_shares} MHz and {room.memory_mb} MB, "
                    f"and {cpu} MHz and {memory_mb} MB are promised"
                )
            ports = Counter(port.value for alloc in live for port in alloc.allocated_resources.shared.ports)
            double = [port for port, count in ports.items() if count > 1]
            if double:
                self.world.violated(
                    f"entry {changes.index}: port {double[0]} of node {node.name} is given twice"
                )

    def task_started(self, task):
        """A task starts only when what it conflicts with on its machine has ended."""
        config = task.config
        self.world.note(task.machine.name, "task starts", config.id, config.alloc_name)
        self.storage.task_started(task)
        ports = {port.value for port in config.ports}
        for other in task.machine.tasks.values():
            if other is task or other.result is not None:
                continue
            if (other.config.alloc_id, other.config.task) == (config.alloc_id, config.task):
                self.world.violated(f"{config.id} starts on {task.machine.name} while {other.config.id} runs")
            shared = ports & {port.value for port in other.config.ports}
            if shared and other.config.alloc_id != config.alloc_id:
                self.world.violated(
                    f"{config.id} starts on {task.machine.name} and wants port {min(shared)}, "
                    f"which {other.config.id} holds"
                )


def _takes_work(node):
    if node.status != "ready" or node.scheduling_eligibility != "eligible":
        return False
    return not (node.restart or node.drain_strategy or node.quarantined or node.disk_problem)


def _stays_with_data(state, node, alloc):
    """An operator has closed the node, but the job has run there, and has data there."""
    if node.status != "ready" or node.restart or node.quarantined or node.disk_problem:
        return False
    job = state.job(alloc.namespace, alloc.job_id)
    places = (*state.volumes.bindings(*job.key), *state.volumes.of_job(job))
    earlier = (each for each in state.allocs_by_job(*job.key) if each.create_index < alloc.create_index)
    return all(any(each.node_id == node.id for each in found) for found in (places, earlier))


def _begins(old, new):
    """It is placed, or revived."""
    return new is not None and (old is None or (old.terminal and not new.terminal))


def _may_be_double(state, alloc):
    """Until the next look a replacement may stand beside what has come back into sight, or a canary just promoted."""
    group = state.job(alloc.namespace, alloc.job_id).group(alloc.task_group)
    if group is None or alloc.client_status == ClientStatus.UNKNOWN:
        return True
    # a newer version without canaries may have been registered since the promotion
    deployment = state.deployment(alloc.deployment_id) if alloc.deployment_id else None
    if deployment and any(alloc.id in each.placed_canaries for each in deployment.task_groups.values()):
        return True
    return group.disconnect is not None or (group.update is not None and group.update.canary > 0)


def _is_canary(alloc):
    return alloc.deployment_status is not None and alloc.deployment_status.canary
