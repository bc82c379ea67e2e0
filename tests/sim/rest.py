"""Whether a cluster has come to rest: what is asked for runs, nothing else does, and every evaluation has ended."""

import itertools

from daemon.model.enums import ClientStatus, EvalStatus, JobType, NodeStatus
from gossip import Status
from tests.sim.csi import left_over, waiting_for_a_free_volume
from tests.sim.dependencies import waiting_for_nothing
from tests.sim.quotas import waiting_in_vain
from tests.sim.rebalancing import unfinished_moves

#: no policy of the jobs here says that anything waits for longer.
WAIT_MAX_NS = 600 * 10**9


def unrest(state, nodes, day_ns):
    """What is not as it should be, in words; empty at rest. `day_ns`: now, by the leader's clock."""
    found = [
        f"node {node.name} is {node.status}" for node in state.nodes() if node.status != NodeStatus.READY
    ]
    if len(list(state.nodes())) < len(nodes):
        found.append("a node is not registered")
    found += [f"node {node.name} is restarting" for node in state.nodes() if node.restart or node.is_absent]
    for node in nodes:
        known = state.node(node.identity.node_id)
        if known is not None and node.agent.ready.is_set() and known.meta != node.agent.node.meta:
            found.append(f"the servers have an old record of {node.name}")
    waiting = [e for e in state.evals() if e.status == EvalStatus.PENDING and not e.wait_until_ns]
    found += [f"evaluation {e.id} of {e.job_id} ({e.triggered_by}) is pending" for e in waiting]
    found += [
        f"evaluation {e.id} of {e.job_id} waits for {(e.wait_until_ns - state.time_ns) / 1e9:.0f} s"
        for e in state.evals()
        if e.status == EvalStatus.PENDING and e.wait_until_ns - state.time_ns > WAIT_MAX_NS
    ]
    found += _of_times(state, day_ns) + waiting_in_vain(state) + waiting_for_nothing(state)
    found += left_over(state, nodes) + waiting_for_a_free_volume(state) + unfinished_moves(state)
    blocked = {(e.namespace, e.job_id): e for e in state.evals() if e.status == EvalStatus.BLOCKED}
    for job in state.jobs():
        found += _of_job(state, job, blocked.get(job.key))
    return found + _of_services(state) + _of_tasks(state, nodes) + _of_volumes(state, nodes)


def strangers(servers):
    """What the gossip has not got right: each server that runs knows the others, their cluster, and who leads."""
    up = [each for each in servers if each.machine.is_up and each.server is not None]
    found = []
    for one, other in itertools.permutations(up, 2):
        log = other.server._log
        for name, pool in (("LAN", one.server.pool), ("WAN", one.server.wan)):
            if pool is None or log is None or (name == "LAN" and one.region != other.region):
                continue
            said = pool.other(log.server_id)
            if said is None or said.status is not Status.ALIVE:
                found.append(f"{one.name} misses {other.name} in its {name} pool")
            elif (said.cluster_id, said.is_leader) != (log.cluster_id, log.is_leader):
                found.append(f"{one.name} has old tags of {other.name} in its {name} pool")
    return found


def _of_volumes(state, nodes):
    """Each volume is ready and exists on its node, and nodes have no others."""
    rows = state.volumes.all()
    listed = {(each.node_id, each.storage_id) for each in rows}
    made = {(node.identity.node_id, id_) for node in nodes for id_ in node.volumes.made}
    return [
        *(f"volume {each.name} is {each.state}" for each in rows if each.state != "ready"),
        *(f"volume {each.name} is at the step {each.step}" for each in rows if each.step),
        *(f"volume {id_} is only listed, or only on its node" for _, id_ in sorted(listed ^ made)),
    ]


def _of_times(state, day_ns):
    """People read true times, and cron goes by the clock."""
    wrong_s = (state.calendar.day_ns(state.time_ns) - day_ns) / 1e9
    found = [f"people read a time that is {wrong_s:+.0f} s off"] if abs(wrong_s) > 65 else []
    for job in state.jobs():
        row = state.launches(*job.key) if job.periodic is not None else None
        if row is not None and abs(row.next_ns - day_ns) > 15 * 10**9:
            found.append(f"{job.id} is due every 10 s, and next in {(row.next_ns - day_ns) / 1e9:.0f} s")
    return found


def overdue(state, since_ns):
    """Evaluations that a leader had every chance to look at since then, and that nobody has looked at."""
    return [
        f"evaluation {e.id} of {e.job_id} ({e.triggered_by}) has been pending for too long"
        for e in state.evals()
        if e.status == EvalStatus.PENDING and not e.wait_until_ns and e.create_time_ns < since_ns
    ]


def _of_job(state, job, blocked):
    live = [alloc for alloc in state.allocs_by_job(*job.key) if not alloc.terminal]
    wanted = 0 if job.stop else sum(group.count for group in job.task_groups if not group.once)
    if job.type == JobType.SYSTEM and wanted:
        wanted = len(list(state.nodes()))
    if blocked is not None and not (blocked.failed_tg_allocs or blocked.status_description):
        return [f"evaluation {blocked.id} of {job.id} is blocked without a reason"]
    if job.type == JobType.BATCH:
        return [f"{job.id} is stopped and runs"] if job.stop and live else []
    if len(live) > wanted or (len(live) < wanted and blocked is None and not _may_lack(state, job)):
        return [f"{job.id} has {len(live)} allocations, {wanted} are wanted"]
    old = [alloc for alloc in live if alloc.client_status != ClientStatus.RUNNING]
    return [f"{alloc.name} is {alloc.client_status}" for alloc in old]


def _may_lack(state, job):
    """A replacement is due later; or the rollout of this version failed, and replaces only what is lost."""
    rollout = state.latest_deployment(*job.key)
    failed = rollout is not None and rollout.status == "failed" and rollout.job_version == job.version
    allocs = list(state.allocs_by_job(*job.key))
    used = {each.name for each in allocs if not each.server_terminal}
    is_owed = job.type == JobType.SERVICE and any(
        each.client_status == ClientStatus.LOST
        and not each.next_allocation
        and each.name not in used
        and each.index < job.task_groups[0].count
        for each in allocs
        if not (each.deployment_status and each.deployment_status.canary)
    )
    return (failed and not is_owed) or any(
        e.status == EvalStatus.PENDING and e.wait_until_ns for e in state.evals_by_job(*job.key)
    )


def _of_services(state):
    """Whoever asks for a service finds each allocation that runs, and none that has ended."""
    found = []
    for key in state.services.names():
        for each in state.services.named(*key):
            alloc = state.alloc(each.alloc_id)
            if alloc is None or alloc.terminal:
                found.append(f"service {each.service_name} leads to {each.alloc_id}, which has ended")
            elif each.status not in ("", "passing"):
                found.append(f"the checks of {alloc.name} say {each.status}")
    for job in state.jobs():
        for alloc in state.allocs_by_job(*job.key) if job.task_groups[0].services else ():
            if alloc.client_status == ClientStatus.RUNNING and not state.services.of_alloc(alloc.id):
                found.append(f"{alloc.name} runs, and no service leads to it")
    return found


def _of_tasks(state, nodes):
    """Each running allocation has its task, and no task runs without an allocation."""
    found = []
    for node in nodes:
        running = {task.config.alloc_id for task in node.machine.tasks.values() if task.result is None}
        wanted = {
            alloc.id
            for alloc in state.allocs_by_node(node.identity.node_id)
            if not alloc.terminal and alloc.client_status == ClientStatus.RUNNING
        }
        # what fails by itself may be between two starts
        wanted = {id_ for id_ in wanted if id_ in running or not state.alloc(id_).job_id.startswith("flaky")}
        found += [f"a task of {id_} runs on {node.name}, unwanted" for id_ in sorted(running - wanted)]
        found += [f"{id_} has no task on {node.name}" for id_ in sorted(wanted - running)]
    return found
