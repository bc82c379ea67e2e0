"""Slow restarts of agents, nodes that return late, and restored backups; and the rules that they must keep."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.model.errors import EncampError
from daemon.model.policies import Constraint
from daemon.state.commands.cluster import RestoreEnd, RestorePart
from tests.sim.jobs import make_job

_WAITED, _REVIVED, _RESTORED = (
    "a stopped agent was waited for",
    "a lost allocation was revived",
    "a backup was restored",
)


def slow_restarts(cluster):
    """Agents stop for up to 70 s, or are killed and start at once. Their engines hang meanwhile. No node is lost."""
    world, random = cluster.world, cluster.world.stream("scenario")
    world.checkers.nodes_are_healthy = True
    world.checkers.restarts.kept = ("pinned", "pair", "system", "wide")
    _submit_jobs(cluster, random)
    for node in cluster.nodes:
        at = random.uniform(15.0, 30.0)
        for is_orderly in (True, False):
            world.at(at, node.machine.terminate if is_orderly else node.machine.kill)
            at += random.uniform(15.0, 70.0) if is_orderly else random.uniform(0.2, 1.0)
            world.at(at, _boot_slowly, cluster, node)
            at += random.uniform(35.0, 40.0)
    for turn in range(6):
        job = _job(random, "plain-1", f"m{turn}", count=random.randrange(1, 5))
        world.at(random.uniform(20.0, 150.0), cluster.users.submit, api.JobRegisterRequest(job=job))
    return (_WAITED,)


def late_returns(cluster):
    """Nodes stay away for longer than they may, while room for replacements comes and goes. Backups are restored."""
    world, random = cluster.world, cluster.world.stream("scenario")
    _submit_jobs(cluster, random)
    for number, node in enumerate(cluster.nodes):
        at, away_s = 15.0 + 35.0 * number + random.random(), random.uniform(11.0, 30.0)
        other = cluster.nodes[number - 1].identity.node_id
        # the only other node of a job takes new work again at about the moment of the return
        world.at(at, _set_eligibility, cluster, other, "ineligible")
        world.at(at + away_s + random.uniform(-0.2, 1.0), _set_eligibility, cluster, other, "eligible")
        if random.random() < 0.5:
            world.at(at, cluster.faults.lose_nodes, [node], [away_s])
        else:
            world.at(at, node.machine.kill)
            world.at(at + away_s, cluster.faults.boot, node)
    slow = cluster.nodes[0]
    world.at(115.0, slow.machine.terminate)
    world.at(115.0 + random.uniform(60.0, 110.0), _boot_slowly, cluster, slow)
    backups = []
    saved_s = random.uniform(10.0, 130.0)
    world.at(saved_s, _save, cluster, backups)
    world.at(saved_s + 5.0, _change_meta, cluster)
    world.at(random.uniform(140.0, 200.0), _restore, cluster, backups)
    # a version that is submitted during the loss replaces the allocation without a link to it
    for at, mark, node in (6.0, "first", cluster.nodes[1]), (68.0, "second", cluster.nodes[2]):
        job = _job(random, "moved-0", mark, nodes=[node.name])
        world.at(at, cluster.users.submit, api.JobRegisterRequest(job=job))
    return (_REVIVED, _RESTORED)


def _job(random, id_, mark="first", *, count=1, nodes=()):
    job = make_job(random, id_, mark)
    [group] = job.task_groups
    only = (Constraint(l_target="${node.unique.name}", operand="regexp", r_target="|".join(nodes)),)
    return replace(
        job, meta={}, constraints=only if nodes else (), task_groups=(replace(group, count=count),)
    )


def _submit_jobs(cluster, random):
    names = [node.name for node in cluster.nodes]
    jobs = [_job(random, "system-0"), _job(random, "patient-0", count=2), _job(random, "wide-0", count=4)]
    for number, name in enumerate(names):
        jobs.append(_job(random, f"pinned-{number}", nodes=[name]))
        jobs.append(_job(random, f"pair-{number}", count=2, nodes=[name, names[number - 1]]))
    for job in jobs:
        cluster.world.at(6.0, cluster.users.submit, api.JobRegisterRequest(job=job))


def _boot_slowly(cluster, node):
    node.machine.engine_hangs = True
    cluster.world.later(25.0, setattr, node.machine, "engine_hangs", False)
    cluster.faults.boot(node)


def _set_eligibility(cluster, node_id, eligibility):
    cluster.users.submit(
        api.NodeEligibilityRequest(node_id=node_id, eligibility=eligibility), api.NODE_ELIGIBILITY
    )


def _save(cluster, backups):
    if cluster.leader is None:
        cluster.world.later(1.0, _save, cluster, backups)
    else:
        backups.append(b"".join(cluster.leader.state.snapshot().pieces()))


def _change_meta(cluster):
    async def change(agent):
        try:
            await agent._meta.apply({"rack": "new"})
        except EncampError:
            pass  # its disk is full

    for node in cluster.nodes:
        if node.machine.is_up and node.agent.ready.is_set():
            _on(cluster.world, node, lambda node=node: change(node.agent))


def _restore(cluster, backups):
    """As Operator.SnapshotRestore, for which the simulated network has no streams. It is repeated until it succeeds."""
    world, leader = cluster.world, cluster.leader
    if _RESTORED in world.seen:
        for node in cluster.nodes:
            _set_eligibility(cluster, node.identity.node_id, "eligible")
        return
    world.later(5.0, _restore, cluster, backups)

    async def restore():
        context = leader.server.context
        whose = {"time_ns": context.clock.now_ns(), "restore_id": context.ids.new()}
        try:
            await context.propose(RestorePart(offset=0, data=backups[0], **whose))
            await leader.server.without_services(
                lambda: context.propose(RestoreEnd(is_complete=True, **whose))
            )
        except EncampError as error:
            world.note("the restore has failed", error)

    if leader is not None and backups:
        _on(world, leader, restore)


def _on(world, one, work):
    world.into(one.machine.process, lambda: world.loop.create_task(work()))()


class RestartRules:
    """Looks at each entry once."""

    def __init__(self, world):
        self.world = world
        #: allocations of services that were revived, and that nobody has wanted stopped since.
        self._revived = set()
        #: allocations that the servers have stopped, and those of them whose stop a restore has undone.
        self._stopped, self._stop_undone = set(), set()
        #: how the ids of jobs begin whose allocations nothing may stop.
        self.kept = ()

    def check(self, state, changes):
        """A restart is waited for; what nothing can replace is revived; what is revived stays."""
        if changes.reset and state.restored_index == changes.index:
            self.world.saw(_RESTORED)
            self._revived.clear()
            self._stop_undone = {
                id_ for id_ in self._stopped if (alloc := state.alloc(id_)) and not alloc.terminal
            }
        for before, after in changes.nodes:
            if before is not None and after is not None:
                self._check_node(state, before, after, changes)
        for before, after in changes.allocs:
            if before is not None and after is not None:
                self._check_alloc(before, after, changes)

    def _check_node(self, state, before, after, changes):
        restart = before.restart
        if restart is not None and after.lost and changes.time_ns < restart.due_ns:
            self.world.violated(f"entry {changes.index}: {after.name} is given up while its agent restarts")
        if restart is not None and after.restart is None and changes.time_ns - restart.since_ns > 12 * 10**9:
            self.world.saw(_WAITED)
        for alloc in state.allocs_by_node(after.id) if before.lost and not after.lost else ():
            is_recent = (
                alloc.away_since_ns >= before.absent_since_ns and alloc.modify_index > state.restored_index
            )
            if alloc.job_id.startswith("pinned") and alloc.client_status == ClientStatus.LOST and is_recent:
                self.world.violated(
                    f"entry {changes.index}: {alloc.name} stays lost, though nothing replaces it"
                )

    def _check_alloc(self, before, after, changes):
        lasts = after.job_id.startswith(("pinned", "pair", "system", "wide", "plain"))
        if before.terminal and not after.terminal:
            self.world.saw(_REVIVED)
            # the node may have carried out a stop that the backup does not know
            if lasts and after.id not in self._stop_undone:
                self._revived.add(after.id)
        elif after.server_terminal:
            self._stopped.add(after.id)
            self._revived.discard(after.id)
        elif after.client_status == ClientStatus.COMPLETE and after.id in self._revived:
            self.world.violated(
                f"entry {changes.index}: {after.name} was revived, and its node has stopped it"
            )
        if after.terminal and after.job_id.startswith(self.kept):
            self.world.violated(f"entry {changes.index}: {after.name} is healthy, and is stopped")
