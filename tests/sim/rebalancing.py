"""Rebalances, and groups that start first, among the faults; and the rules that they must keep."""

import contextlib

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.errors import EncampError
from daemon.model.policies import SECOND, START_FIRST
from tests.sim.jobs import make_job
from tests.sim.rpc import sim_client


def rebalancing(cluster):
    """Operators even out, pack and cancel, while jobs that start first are updated, scaled and drained."""
    world, users, random = cluster.world, cluster.users, cluster.world.stream("rebalancing")

    def submit(id_, mark):
        job = make_job(random, id_, mark)
        [group] = job.task_groups
        rules = {name: replace(getattr(group, name), order=START_FIRST) for name in ("update", "migrate")}
        users.submit(api.JobRegisterRequest(job=replace(job, task_groups=(replace(group, **rules),))))

    async def rebalance():
        client = sim_client(users.servers)
        await client.start()
        with contextlib.suppress(EncampError):
            request = api.RebalancePlanRequest(goals=("repair", random.choice(("even", "pack"))))
            plan = (await client.call(api.REBALANCE_PLAN, request)).plan
            await client.call(api.REBALANCE_START, api.RebalanceStartRequest(moves=plan.moves))
        await client.close()

    def sometime(*action):
        world.at(random.uniform(8.0, cluster.plan.virtual_s), *action)

    world.at(3.0, lambda: users.submit(api.JobRegisterRequest(job=make_job(random, "wide-1", "stops"))))
    for shape in ("plain", "wide", "canary", "patient", "flaky"):
        world.at(3.0, submit, f"{shape}-0", shape)
        for number in range(2):
            sometime(submit, f"{shape}-0", f"{shape}{number}")
    for _ in range(12):
        sometime(users._do, rebalance)
    for _ in range(2):
        sometime(users.toggle_drain, users.node_ids[0])
        sometime(users.submit, api.RebalanceAutoRequest(moves_per_hour=5), api.REBALANCE_SET_AUTO)
    sometime(users.submit, api.Write(), api.REBALANCE_CANCEL)
    return ()


def check_moves(world, state, changes):
    """A move leaves enough allocations, and one that has a replacement beside it stops only for a reason."""
    for before, after in changes.allocs:
        if before is None or after is None:
            continue
        if after.desired_transition.to_node and not before.desired_transition.to_node:
            world.saw("a rebalance has moved an allocation")
            group = state.job_version(after.namespace, after.job_id, after.job_version).group(
                after.task_group
            )
            marked = sum(
                bool(each.desired_transition.to_node) and not each.terminal
                for each in state.allocs_by_job(after.namespace, after.job_id)
            )
            if marked > group.migrate.max_parallel:
                world.violated(f"entry {changes.index}: {marked} allocations of {after.job_id} move at once")
        if after.server_terminal and not before.terminal and after.next_allocation:
            new = state.alloc(after.next_allocation)
            if new is not None and new.overlaps == after.id:
                world.saw("a replacement was started first")
                was_healthy = _has_proved_itself(world, state, new)
                if not (was_healthy or after.client_terminal or after.desired_transition.migrate):
                    world.violated(
                        f"entry {changes.index}: {after.name} stops before its replacement is healthy"
                    )


def _has_proved_itself(world, state, alloc):
    """Whether a process of the allocation began to respond at least `min_healthy_time` ago."""
    group = state.job_version(alloc.namespace, alloc.job_id, alloc.job_version).group(alloc.task_group)
    needed_s = min(rules.min_healthy_time_ns for rules in (group.update, group.migrate) if rules) / SECOND
    tasks = [task for task in world.started[alloc.job_id] if task.config.alloc_id == alloc.id]
    return any(task.first_response_s + needed_s <= world.loop.time() for task in tasks)


def unfinished_moves(state):
    """For a cluster at rest."""
    row = state.table("rebalance").get("")
    marked = [each.name for each in state.allocs() if each.desired_transition.to_node] if row else []
    return [f"the rebalance has not ended; marked: {marked}"] if marked or (row and row.moves) else []
